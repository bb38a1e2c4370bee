//! Sends every new image, with its delta, to every subscriber. A subscriber acknowledges each version once it has
//! applied it.
//!
//! *Which core*: metadata; a subscriber is a task on this core that forwards publications to a shard.
//! *Invariants*: a subscriber sees ascending versions and misses no change. Each subscriber has at most one pending
//! publication, into which newer ones are merged, so a slow subscriber needs no extra memory and does not delay
//! publications to the others.
//! *Not here*: the queue to the other core (mesh).
//! *Why* acknowledgements: a request to create a topic is answered only when every shard of this broker knows the
//! topic, because the client's next request may reach any shard.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use metadata::image::{Delta, Image};
use runtime::local::Pulse;

/// An image, and what changed since the subscriber's previous publication.
#[derive(Clone, Debug)]
pub struct Publication {
    pub image: Arc<Image>,
    /// In a subscriber's first publication, everything in the image counts as changed.
    pub delta: Arc<Delta>,
}

pub(crate) struct Publisher {
    slots: RefCell<Vec<Rc<Slot>>>,
    progress: Rc<Pulse>,
}

/// A subscriber's handle. Dropping it unsubscribes, so that requests no longer wait for this subscriber.
pub struct Subscription {
    slot: Rc<Slot>,
    progress: Rc<Pulse>,
}

struct Slot {
    pending: RefCell<Option<Publication>>,
    acknowledged: Cell<u64>,
    closed: Cell<bool>,
    arrived: Pulse,
}

impl Publisher {
    /// A publisher without subscribers. It raises `progress` whenever [`Publisher::acknowledged`] may have risen.
    pub(crate) fn new(progress: Rc<Pulse>) -> Publisher {
        Publisher { slots: RefCell::default(), progress }
    }

    /// Adds a subscriber. In its first publication everything in `image` is new.
    pub(crate) fn subscribe(&self, image: Arc<Image>) -> Subscription {
        let delta = Delta { controller: true, ..Delta::between(&Image::empty("", []), &image) };
        let first = Publication { image, delta: Arc::new(delta) };
        let slot = Rc::new(Slot {
            pending: RefCell::new(Some(first)),
            acknowledged: Cell::new(0),
            closed: Cell::new(false),
            arrived: Pulse::default(),
        });
        self.slots.borrow_mut().push(slot.clone());
        Subscription { slot, progress: self.progress.clone() }
    }

    /// Sends a publication to every subscriber.
    pub(crate) fn publish(&self, publication: &Publication) {
        for slot in self.open() {
            let earlier = slot.pending.take();
            slot.pending.replace(Some(join(earlier, publication.clone())));
            slot.arrived.beat();
        }
    }

    /// The newest version that every subscriber has acknowledged; `u64::MAX` if there are no subscribers.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.open().iter().map(|slot| slot.acknowledged.get()).min().unwrap_or(u64::MAX)
    }

    /// Closes all subscriptions. Subscribers still receive their pending publications.
    pub(crate) fn close(&self) {
        for slot in self.open() {
            slot.closed.set(true);
            slot.arrived.beat();
        }
    }

    fn open(&self) -> Vec<Rc<Slot>> {
        let mut slots = self.slots.borrow_mut();
        slots.retain(|slot| !slot.closed.get());
        slots.clone()
    }
}

fn join(earlier: Option<Publication>, later: Publication) -> Publication {
    let Some(earlier) = earlier else { return later };
    let mut delta = Arc::unwrap_or_clone(earlier.delta);
    delta.join(Arc::unwrap_or_clone(later.delta));
    Publication { image: later.image, delta: Arc::new(delta) }
}

impl Subscription {
    /// The next publication; `None` when the node has stopped.
    pub async fn next(&self) -> Option<Publication> {
        let taken = || match self.slot.pending.take() {
            None if self.slot.closed.get() => Some(None),
            None => None,
            publication => Some(publication),
        };
        self.slot.arrived.until(taken).await
    }

    /// Reports that the subscriber has applied all versions up to and including `version`.
    pub fn acknowledge(&self, version: u64) {
        if version > self.slot.acknowledged.get() {
            self.slot.acknowledged.set(version);
            self.progress.beat();
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.slot.closed.set(true);
        self.progress.beat();
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;
    use metadata::change::{Action, Change, CreateTopics, DeleteTopics, PartitionRecord, TopicRecord};
    use model::Id;

    fn create(image: &Image, low: u64) -> Publication {
        let partition =
            PartitionRecord { partition: 0, replicas: vec![1], isr: vec![1], leader: 1, ..PartitionRecord::default() };
        let topic = TopicRecord {
            id: Id { high: 0, low },
            name: format!("t{low}"),
            partitions: vec![partition],
            configs: Default::default(),
            ..Default::default()
        };
        step(image, Action::CreateTopics(CreateTopics { topics: vec![topic] }))
    }

    fn step(image: &Image, action: Action) -> Publication {
        let (image, delta) = image.apply(image.version() + 1, &Change::new(action)).unwrap();
        Publication { image: Arc::new(image), delta: Arc::new(delta) }
    }

    #[test]
    fn a_slow_subscriber_gets_all_changes_in_one_publication() {
        let publisher = Publisher::new(Rc::default());
        let start = create(&Image::empty("c", []), 1);
        let (quick, slow) = (publisher.subscribe(start.image.clone()), publisher.subscribe(start.image.clone()));
        assert_eq!(block_on(quick.next()).unwrap().delta.topics_created.len(), 1);
        assert_eq!(block_on(slow.next()).unwrap().delta.topics_created.len(), 1);
        let mut latest = start;
        for low in 2..=10 {
            latest = create(&latest.image, low);
            publisher.publish(&latest);
            assert_eq!(block_on(quick.next()).unwrap().delta.topics_created.len(), 1);
        }
        latest =
            step(&latest.image, Action::DeleteTopics(DeleteTopics { ids: vec![Id { high: 0, low: 5 }], at_ms: 0 }));
        publisher.publish(&latest);
        let joined = block_on(slow.next()).unwrap();
        assert_eq!(joined.image.version(), latest.image.version());
        assert_eq!((joined.delta.topics_created.len(), joined.delta.topics_deleted.len()), (8, 0));
        assert!(block_on(poll_once(slow.next())).is_none(), "one publication, not nine");
    }

    #[test]
    fn a_version_counts_once_every_open_subscriber_has_acknowledged_it() {
        let publisher = Publisher::new(Rc::default());
        assert_eq!(publisher.acknowledged(), u64::MAX);
        let image = Arc::new(Image::empty("c", []));
        let (one, two) = (publisher.subscribe(image.clone()), publisher.subscribe(image));
        one.acknowledge(7);
        assert_eq!(publisher.acknowledged(), 0);
        two.acknowledge(5);
        two.acknowledge(3);
        assert_eq!(publisher.acknowledged(), 5);
        drop(two);
        assert_eq!(publisher.acknowledged(), 7);
    }

    #[test]
    fn closing_ends_subscriptions_after_what_is_pending() {
        let publisher = Publisher::new(Rc::default());
        let subscription = publisher.subscribe(Arc::new(Image::empty("c", [])));
        publisher.close();
        assert!(block_on(subscription.next()).is_some());
        assert!(block_on(subscription.next()).is_none());
    }
}
