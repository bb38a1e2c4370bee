//! The producer ids that this shard gives out. The controller allocates them in blocks, so that no two shards, and no
//! two starts of a broker, give out the same id.
//!
//! *Invariants*: at most one request for a block is under way; the reserve is empty when the request begins.
//! *Why* a reserve: the current block may run out while a new controller is elected, and some clients never repeat a
//! failed InitProducerId. With several sites it is always kept, because a site may be without the controller for hours.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use metadata::image::Image;
use metadata::request::AllocateProducerIds;
use model::ProducerId;
use runtime::local::Pulse;

use crate::broker::Broker;

/// The next block is fetched when fewer than this many ids are left. This is a tenth of a block, as in Kafka.
const LEFT_MIN: i64 = 100;

/// Timeout for requesting a block. By then a new controller may have been elected, which gets the next request. A block
/// that was allocated but never arrived is lost, which is harmless. If no ids are left, clients wait up to this long
/// too. This delays nothing else, because a new producer has no other request on its connection.
const BLOCK_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct ProducerIds {
    current: RefCell<Range<i64>>,
    reserve: RefCell<Range<i64>>,
    is_fetching: Cell<bool>,
    /// Signalled when a request for a block finishes, successfully or not.
    fetched: Pulse,
}

impl ProducerIds {
    /// Returns an id that was never given out before. `None`: no id is left, and the controller does not answer.
    pub(crate) async fn next(&self, broker: &Rc<Broker>) -> Option<ProducerId> {
        let id = self.take();
        if self.left() < LEFT_MIN {
            self.begin_fetch(broker);
        }
        if id.is_some() {
            return id;
        }
        self.fetched.next().await;
        self.take()
    }

    /// Fills the reserve ahead of any producer, as soon as another broker may be in another site. Runs for ever.
    pub(crate) async fn keep_stock(broker: Rc<Broker>) {
        let (ids, me) = (&broker.producer_ids, broker.shard.cx.me);
        let is_due = |image: &Image| {
            let own = image.brokers().get(&me).filter(|own| own.is_live() && image.controller().is_some())?;
            (ids.reserve.borrow().is_empty() && image.brokers().values().any(|it| it.site() != own.site()))
                .then_some(())
        };
        loop {
            let until = broker.rt.now().after(limits::HOUSEKEEPING_INTERVAL);
            if broker.shard.cx.view.await_metadata(until, is_due).await.is_some() {
                ids.begin_fetch(&broker);
                broker.rt.sleep(limits::HOUSEKEEPING_INTERVAL).await;
            }
        }
    }

    fn begin_fetch(&self, broker: &Rc<Broker>) {
        if !self.is_fetching.replace(true) {
            let broker = broker.clone();
            broker.rt.clone().spawn(async move { broker.producer_ids.fetch(&broker).await });
        }
    }

    fn take(&self) -> Option<ProducerId> {
        let mut current = self.current.borrow_mut();
        if current.is_empty() {
            *current = self.reserve.take();
        }
        current.next().map(ProducerId)
    }

    fn left(&self) -> i64 {
        let count = |block: &RefCell<Range<i64>>| block.borrow().end - block.borrow().start;
        count(&self.current) + count(&self.reserve)
    }

    async fn fetch(&self, broker: &Broker) {
        match allocate(broker).await {
            Ok(block) => {
                self.reserve.replace(block);
            }
            Err(reason) => {
                tracing::warn!("cannot get producer ids from the controller; retrying when they are needed: {reason}")
            }
        }
        self.is_fetching.set(false);
        self.fetched.beat();
    }
}

async fn allocate(broker: &Broker) -> Result<Range<i64>, String> {
    let me = broker.shard.cx.me;
    let registered = broker.image().brokers().get(&me).map(|registered| registered.epoch);
    let epoch = registered.ok_or("this broker is not registered")?;
    let asked = broker.change_metadata_within(AllocateProducerIds { broker: me, epoch }, BLOCK_WAIT);
    let reply = asked.await.ok_or("it does not answer")?.map_err(|error| error.to_string())?;
    let block = reply.map_err(|error| error.to_string())?;
    Ok(block.first.0..block.first.0 + block.count)
}
