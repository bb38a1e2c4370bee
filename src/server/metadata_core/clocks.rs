//! Compares this broker's clock with those of other brokers.
//!
//! *Which core*: metadata.
//! *Not here*: what follows from the readings (`mesh::cluster_clock`).
//! *Why* not through the controller: a broker without one still applies retention.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::node::Node;
use cluster::quorum::{Control, Unanswered};
use futures_lite::future::or;
use futures_util::future::join_all;
use metadata::image::Broker;
use metadata::request::TellTime;
use model::{BrokerId, Monotonic};
use runtime::Rt;
use runtime::local::Notify;

use crate::server::Setup;

const INTERVAL: Duration = Duration::from_secs(5);
/// With the broker's own, these clocks outvote three wrong ones.
const OTHERS_MAX: usize = 6;
/// A broker that starts waits no longer for further clocks, if it knows one. One is enough to stop an early expiry.
const FIRST_ROUND_MAX: Duration = Duration::from_millis(500);
/// It waits this long for the first one, because it may be unable to reach brokers that reach it.
const FIRST_READING_MAX: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(100);
/// A slower answer says little about the time at which the clock was read.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);

struct Clocks {
    rt: Rt,
    setup: Setup,
    node: Rc<Node>,
    control: Rc<Control>,
    /// The time of each other broker in ms, and when it arrived. It still counts while its broker is down.
    readings: RefCell<BTreeMap<BrokerId, (i64, Monotonic)>>,
    /// Whether a live broker has not answered in the last round.
    is_any_silent: Cell<bool>,
    round_ended: Notify,
}

pub(super) fn serve(rt: &Rt, control: &Control) {
    let rt = rt.clone();
    _ = control.questions.time.set(Box::new(move |()| Box::pin(std::future::ready(rt.wall_ms()))));
}

/// Compares the clocks for as long as the broker runs. Returns once the broker may let things expire.
pub(super) async fn begin_comparing(rt: &Rt, setup: &Setup, node: &Rc<Node>, control: &Rc<Control>) {
    let (rt, setup, node, control) = (rt.clone(), setup.clone(), node.clone(), control.clone());
    let (readings, round_ended) = Default::default();
    let clocks = Rc::new(Clocks { rt, setup, node, control, readings, is_any_silent: Cell::new(true), round_ended });
    clocks.rt.spawn(clocks.clone().run());
    let deadline = clocks.rt.now().after(FIRST_READING_MAX);
    or(clocks.round_ended.notified(), clocks.rt.sleep(FIRST_ROUND_MAX)).await;
    while clocks.awaits_first_reading() && clocks.rt.now() < deadline {
        clocks.rt.sleep(RETRY).await;
    }
}

impl Clocks {
    async fn run(self: Rc<Self>) {
        loop {
            let (image, me) = (self.node.image(), self.setup.config.process.node_id);
            let mut others = Vec::from_iter(image.brokers().values().filter(|broker| broker.id != me));
            others.sort_by_key(|broker| (broker.fenced, image.voter(broker.id).is_none()));
            self.readings.borrow_mut().retain(|broker, _| image.brokers().contains_key(broker));
            let silent = join_all(others.iter().take(OTHERS_MAX).map(|broker| self.read(broker))).await;
            self.is_any_silent.set(silent.contains(&true));
            self.compare();
            self.round_ended.notify();
            self.rt.sleep(if self.awaits_first_reading() { RETRY } else { INTERVAL }).await;
        }
    }

    fn awaits_first_reading(&self) -> bool {
        self.is_any_silent.get() && self.readings.borrow().is_empty()
    }

    /// Returns whether the broker is silent although it should be able to answer.
    async fn read(&self, broker: &Broker) -> bool {
        let asked = self.rt.now();
        match self.control.ask_broker(broker.id, TellTime {}).await {
            Ok(Some(wall_ms)) if self.rt.now().since(asked) <= ROUND_TRIP_MAX => {
                self.readings.borrow_mut().insert(broker.id, (wall_ms, self.rt.now()));
                self.compare();
                false
            }
            Err(Unanswered::EarlierBuild) => false,
            Ok(_) | Err(Unanswered::Silent) => !broker.fenced,
        }
    }

    fn compare(&self) {
        if self.setup.config.injected.trust_own_clock.is_on() {
            return;
        }
        let (own_ms, now, clock) = (self.rt.wall_ms(), self.rt.now(), &self.setup.cluster_clock);
        clock.compare(self.readings.borrow().values().copied().chain([(own_ms, now)]));
        self.setup.metrics.metadata.clock_error.set(clock.error_ms(now, own_ms) / 1000);
    }
}
