//! What a run and its clients tell each other: the run's phase, which clients still work, and the first breach.
//!
//! *Invariants*: the first breach of a run is its verdict; later ones do not replace it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use crate::check::Breach;

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    #[default]
    Faults,
    /// All faults are repaired, and the clients that change the cluster finish. Then the operator makes slips.
    Slips,
    /// The clients that write finish their work.
    Calm,
    /// No client sends anything: replicas must catch up, and compactions must end.
    Idle,
    /// The clients that read do so for the last time.
    LastRead,
}

/// Clones are cheap and share the same data.
#[derive(Clone, Default)]
pub(crate) struct Status(Rc<Inner>);

#[derive(Default)]
struct Inner {
    phase: Cell<Phase>,
    /// The clients that still work, each with the phase in which it must finish.
    working: RefCell<BTreeMap<String, Phase>>,
    /// The topics that the operator has deleted, each with the time at which it was back.
    deleted_until_ns: RefCell<BTreeMap<&'static str, u64>>,
    /// The addresses of the brokers that have a stalled disk.
    stalled_brokers: RefCell<Vec<IpAddr>>,
    breach: RefCell<Option<Breach>>,
}

impl Status {
    pub(crate) fn phase(&self) -> Phase {
        self.0.phase.get()
    }

    /// Whether the clients that write must go on.
    pub(crate) fn is_busy(&self) -> bool {
        self.phase() < Phase::Calm
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.0.phase.set(phase);
    }

    pub(crate) fn on_started(&self, client: &str, finishes_in: Phase) {
        self.0.working.borrow_mut().insert(client.to_owned(), finishes_in);
    }

    pub(crate) fn on_finished(&self, client: &str) {
        self.0.working.borrow_mut().remove(client);
    }

    /// The first client that must finish in the current phase, and has not.
    pub(crate) fn unfinished(&self) -> Option<String> {
        self.0.working.borrow().iter().find(|(_, phase)| **phase <= self.phase()).map(|(name, _)| name.clone())
    }

    pub(crate) fn on_deleted(&self, topic: &'static str, until_ns: u64) {
        self.0.deleted_until_ns.borrow_mut().insert(topic, until_ns);
    }

    pub(crate) fn is_listed_since(&self, topic: &str, since_ns: u64) -> bool {
        self.0.deleted_until_ns.borrow().get(topic).is_none_or(|until_ns| *until_ns <= since_ns)
    }

    /// Whether a disk of this broker completes no operation for seconds.
    pub(crate) fn has_stalled_disk(&self, broker: IpAddr) -> bool {
        self.0.stalled_brokers.borrow().contains(&broker)
    }

    pub(crate) fn set_stalled_brokers(&self, brokers: Vec<IpAddr>) {
        self.0.stalled_brokers.replace(brokers);
    }

    pub(crate) fn note(&self, outcome: Result<(), Breach>) {
        if let Err(breach) = outcome {
            self.0.breach.borrow_mut().get_or_insert(breach);
        }
    }

    pub(crate) fn verdict(&self) -> Result<(), Breach> {
        self.0.breach.borrow().clone().map_or(Ok(()), Err)
    }
}
