//! Asks the controller to purge deleted (hidden) topics: when the time for undoing the deletion is over, or when a disk
//! needs space and they take enough to be of help.
//!
//! *Invariants*: the wall clock counts only for the time before this broker started, so a clock that jumps, or another
//! broker's that is wrong, purges nothing early.
//! *Why* every broker keeps the time, although only the controller's acts on it: a new controller need not begin anew.

use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::quorum::Control;
use config::running::Running;
use extensions::deleted::fit;
use mesh::Mesh;
use metadata::image::Image;
use metadata::request::PurgeTopics;
use model::TopicId;

use super::limit::Usage;
use super::sizes::TopicSizes;
use super::{Directories, Directory};

/// Keeps a request small, however many topics are due.
const TOPICS_PER_REQUEST_MAX: usize = 1000;

/// When each hidden topic was deleted, in ms since this broker started. A topic may be deleted more than once.
struct Deletions(BTreeMap<Deletion, i64>);

/// A topic's id, and the time of its deletion in the metadata.
type Deletion = (TopicId, i64);

fn deletions(image: &Image) -> impl Iterator<Item = Deletion> {
    image.hidden_topics().filter_map(|topic| Some((topic.id, topic.deleted_at_ms?)))
}

impl Deletions {
    fn at_start(found: impl Iterator<Item = Deletion>, wall_ms: i64) -> Deletions {
        Deletions(found.map(|deletion| (deletion, deletion.1.saturating_sub(wall_ms).min(0))).collect())
    }

    fn update(&mut self, found: impl Iterator<Item = Deletion>, now_ms: i64) {
        self.0 = found.map(|deletion| (deletion, self.0.get(&deletion).copied().unwrap_or(now_ms))).collect();
    }

    fn older_than(&self, age_ms: i64, now_ms: i64) -> impl Iterator<Item = TopicId> {
        self.0.iter().filter(move |(_, at_ms)| now_ms.saturating_sub(**at_ms) >= age_ms).map(|((id, _), _)| *id)
    }
}

impl Directories {
    pub(crate) async fn purge_regularly(self: Rc<Self>, mesh: Mesh, control: Rc<Control>) {
        let (rt, me) = (&self.world.rt, self.setup.config.process.node_id);
        let (started, mut known) = (rt.now(), Deletions::at_start(deletions(&self.node.image()), self.wall_ms()));
        while !self.setup.stop.is_raised() {
            rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            let (image, now_ms) = (self.node.image(), i64::try_from(rt.now().since(started).as_millis()).unwrap_or(0));
            known.update(deletions(&image), now_ms);
            if known.0.is_empty() {
                continue;
            }
            let mut ids = self.in_the_way(&mesh, &image).await;
            if image.controller() == Some(me) {
                let undo_ms = Running::of(&self.setup.config, &image, me).broker().delete_topic_undo_ms;
                ids.extend(known.older_than(undo_ms, now_ms));
            }
            ids.truncate(TOPICS_PER_REQUEST_MAX);
            if !ids.is_empty()
                && let Err(error) = control.ask(PurgeTopics { ids }).await
            {
                tracing::debug!(%error, "cannot purge deleted topics yet");
            }
        }
    }

    /// The hidden topics with a replica on a disk that needs their space.
    async fn in_the_way(&self, mesh: &Mesh, image: &Image) -> Vec<TopicId> {
        let mut ids = Vec::new();
        for dir in self.all.iter().filter(|dir| dir.needs_space()) {
            let before = ids.len();
            ids.extend(self.hidden_in(mesh, dir, image).await.unwrap_or_default().in_the_way);
            if ids.len() > before && image.controller().is_some() {
                let (path, count) = (dir.path.display(), ids.len() - before);
                tracing::warn!("the disk of {path} is nearly full: purging {count} deleted topic(s) before their time");
            }
        }
        ids
    }

    pub(super) async fn hidden_in(&self, mesh: &Mesh, dir: &Directory, image: &Image) -> Option<Hidden> {
        let sizes = self.sizes_in(mesh, dir, image.hidden_topics().map(|topic| &**topic)).await?;
        Some(Hidden::of(sizes, dir.free_bytes.get()))
    }
}

/// The hidden topics with a replica in a directory that needs space.
#[derive(Default)]
pub(super) struct Hidden {
    pub(super) in_the_way: Vec<TopicId>,
    /// The disk space taken by the deleted topics that need not be purged yet. `None` if that is unknown.
    pub(super) unpurged_bytes: Option<u64>,
}

impl Hidden {
    /// Decides which deleted topics must be purged for space. It keeps the smallest ones, and counts only the space
    /// that a topic is known to take.
    fn of(mut sizes: TopicSizes, free_bytes: u64) -> Hidden {
        let mut in_the_way = Vec::new();
        let mut unpurged_bytes = 0;
        sizes.bytes_and_topics.sort_unstable();
        for (bytes, id) in sizes.bytes_and_topics {
            match fit(unpurged_bytes + bytes, free_bytes) {
                true => unpurged_bytes += bytes,
                false => in_the_way.push(id),
            }
        }
        Hidden { in_the_way, unpurged_bytes: (!sizes.has_unmeasured_replica).then_some(unpurged_bytes) }
    }
}

impl Directory {
    /// Whether the disk lacked space at the last check. A refilling disk does not count: it may be the wrong one, and
    /// must not cause purges on other brokers.
    pub(super) fn needs_space(&self) -> bool {
        self.working().is_some()
            && !self.is_refilling.get()
            && (self.is_nearly_full.get() || self.usage.get() > Usage::Low)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_smallest_topics_stay_while_their_purge_would_be_no_help() {
        let sizes = || [6, 5, 0].into_iter().zip((0..).map(|it| TopicId(Uuid::from_u128(it))));
        let purged = |free_bytes| {
            let hidden = Hidden::of(
                TopicSizes { bytes_and_topics: sizes().collect(), has_unmeasured_replica: false },
                free_bytes,
            );
            Vec::from_iter(hidden.in_the_way.iter().map(|id| id.0.as_u128()))
        };
        assert_eq!([1200, 1000, 0].map(purged), [&[][..], &[0], &[2, 1, 0]]);
    }

    #[test]
    fn a_deletion_ages_across_restarts_and_no_wrong_clock_hastens_it() {
        let id = |number| TopicId(Uuid::from_u128(number));
        let (before_the_start, from_the_future, from_a_slow_clock) = ((id(1), 400), (id(2), 9_000_000), (id(3), 0));
        let mut known = Deletions::at_start([before_the_start, from_the_future].into_iter(), 1000);
        known.update([before_the_start, from_the_future, from_a_slow_clock].into_iter(), 100);
        let due = |known: &Deletions, now_ms| Vec::from_iter(known.older_than(1000, now_ms));
        assert_eq!([399, 400, 1000].map(|now_ms| due(&known, now_ms)), [vec![], vec![id(1)], vec![id(1), id(2)]]);
        known.update([(id(1), 2050), from_a_slow_clock].into_iter(), 1050);
        assert_eq!(due(&known, 1100), [id(3)], "the second deletion of a topic begins anew");
    }
}
