//! One run: builds the world of a mix, and takes it through the phases of [`Phase`].
//!
//! *Invariants*: a run ends at its first breach. Once the faults stop, no phase may stall for [`PHASE_NS_MAX`].
//! *Not here*: what a run contains (`mix`), what must hold (`check`).

use std::any::Any;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use net::stream::sim::SimNetOptions;

use crate::audit::Audit;
use crate::check::history::Topic;
use crate::check::{Breach, Checker};
use crate::client::Clients;
use crate::injected::InjectedFaults;
use crate::mix::{Feature, Mix};
use crate::nemesis::{Nemesis, Restored};
use crate::operator;
use crate::process::{Broker, KAFKA_PORT};
use crate::status::{Phase, Status};
use crate::world::{Crash, MS, MachineId, SECOND, Stopped, World, WorldOptions};

const PHASE_NS_MAX: u64 = 60 * SECOND;
const SETTLE_NS_MAX: u64 = 300 * SECOND;
/// How long all brokers run together after a hidden restore.
const FORKED_NS: u64 = 8 * SECOND;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub verdict: Result<(), Breach>,
    /// Hash of everything that happened.
    pub digest: u64,
    pub steps: u64,
}

/// Why a run has ended before its last phase did.
pub(crate) enum Ended {
    Breach(Breach),
    /// The run has taken as many steps as it may.
    Steps,
}

impl From<Breach> for Ended {
    fn from(breach: Breach) -> Ended {
        Ended::Breach(breach)
    }
}

pub(crate) struct Run {
    pub world: World,
    pub mix: Rc<Mix>,
    /// In the order of their node ids, like their `machines`.
    pub brokers: Vec<Broker>,
    pub machines: Vec<MachineId>,
    pub clients: MachineId,
    pub status: Status,
    pub audit: Audit,
}

/// Runs one seed, for at most `steps_max` steps of virtual time.
pub(crate) fn run(seed: u64, mix: Mix, injected: InjectedFaults, steps_max: Option<u64>) -> Report {
    // A new thread, because the broker numbers its files with a counter of the thread: no run may depend on earlier ones.
    std::thread::scope(|scope| scope.spawn(|| run_here(seed, mix, injected, steps_max)).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn run_here(seed: u64, mix: Mix, injected: InjectedFaults, steps_max: Option<u64>) -> Report {
    let mut run = Run::new(seed, mix, injected, steps_max);
    let verdict = match catch_unwind(AssertUnwindSafe(|| run.all_phases())) {
        Ok(Ok(()) | Err(Ended::Steps)) => Ok(()),
        Ok(Err(Ended::Breach(breach))) => Err(breach),
        Err(panic) => Err(Checker::of_panic(message_of(&*panic))),
    };
    Report { verdict, digest: run.world.digest(), steps: run.world.steps() }
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a message")
}

impl Run {
    fn new(seed: u64, mix: Mix, injected: InjectedFaults, steps_max: Option<u64>) -> Run {
        let (mix, status) = (Rc::new(mix), Status::default());
        let (disk, net) = (injected.of_disk(mix.disk.clone()), injected.of_net(SimNetOptions::default()));
        let mut world = World::new(seed, WorldOptions { net, disk, steps_max, reuses_removed: mix.removes_brokers() });
        let broker = |number| Broker {
            number,
            count: mix.brokers,
            latecomers: mix.brokers - mix.founders(),
            rack: mix.rack(number),
            uses_dns: mix.has(Feature::Dns),
            is_secure: mix.has(Feature::Security),
            settings: mix.settings.clone(),
            injected,
            first_producer_epoch: mix.first_producer_epoch,
            producer_bytes_max: mix.producer_bytes_max,
            fetched_bytes_max: mix.fetched_bytes_max,
            window_bytes_max: mix.window_bytes_max,
            heavy_traffic_min: mix.heavy_traffic_min,
            has_tiny_log_limits: mix.has_tiny_log_limits,
            ..Broker::default()
        };
        let brokers = Vec::from_iter((1..=mix.brokers).map(broker));
        let add = |broker: &Broker| world.add_machine(&format!("broker {}", broker.number), broker.clone().boot());
        let machines = Vec::from_iter(brokers.iter().map(add));
        let started_ns = brokers.iter().map(|broker| broker.started_ns.clone()).collect();
        let running = Vec::from_iter(brokers.iter().map(|broker| broker.running.clone()));
        let topics: Vec<Rc<Topic>> = mix.topics().map(Topic::new).collect();
        let addresses = machines.iter().map(|id| SocketAddr::new(world.ip(*id), KAFKA_PORT)).collect();
        let clients = Clients {
            mix: mix.clone(),
            topics: topics.clone(),
            addresses,
            started_ns,
            running: running.clone(),
            status: status.clone(),
            injected: injected.import,
        };
        let clients = world.add_machine("clients", clients.boot(world.trace.clone()));
        let audit = Audit::new(mix.clone(), machines.clone(), running, topics);
        Run { world, mix, brokers, machines, clients, status, audit }
    }

    fn all_phases(&mut self) -> Result<(), Ended> {
        self.inject_faults()?;
        if !self.mix.slips.is_empty() && !self.audit.is_forked() {
            self.enter(Phase::Slips);
            operator::make_slips(self)?;
        }
        self.enter(Phase::Calm);
        if self.audit.is_forked() {
            // Only an operator can choose between two histories, so the cluster need not settle.
            self.advance(self.world.now_ns() + FORKED_NS, |_| false)?;
            return Ok(self.audit.check(&self.world)?);
        }
        self.await_clients()?;
        self.enter(Phase::Idle);
        if self.mix.has(Feature::FinalRestart) {
            self.restart_all();
        }
        self.await_settled()?;
        self.enter(Phase::LastRead);
        self.await_clients()?;
        Ok(self.audit.check_at_end(&self.world)?)
    }

    fn enter(&self, phase: Phase) {
        self.world.log("world", format_args!("enters the phase {phase:?}"));
        self.status.enter(phase);
    }

    fn inject_faults(&mut self) -> Result<(), Ended> {
        let running = self.brokers.iter().map(|broker| broker.running.clone()).collect();
        let mut nemesis = Nemesis::new(&mut self.world, &self.mix, &self.machines, running, self.clients);
        self.world.start(self.clients, 1);
        let audit_pause_ns = self.mix.audit_pause_ms * MS;
        let mut next_audit_ns = audit_pause_ns;
        while self.world.now_ns() < self.mix.faults_ms * MS {
            self.advance(nemesis.next_ns().min(next_audit_ns), |_| false)?;
            if self.world.now_ns() >= next_audit_ns {
                next_audit_ns += audit_pause_ns;
                self.audit.check(&self.world)?;
                if self.mix.has(Feature::LoneFault) {
                    self.audit.check_availability(&self.world)?;
                }
            }
            operator::edit_settings_if_due(self);
            match nemesis.act(&mut self.world) {
                Some(Restored::Safely(broker)) => self.audit.on_restored(&self.world, broker)?,
                Some(Restored::Unsafely) => self.audit.on_fork(&mut self.world),
                None => {}
            }
            self.status.set_stalled_brokers(nemesis.stalled_machines().map(|id| self.world.ip(id)).collect());
        }
        nemesis.relent(&mut self.world);
        self.status.set_stalled_brokers(Vec::new());
        Ok(())
    }

    /// Runs until the clients have finished what they must in this phase.
    fn await_clients(&mut self) -> Result<(), Ended> {
        self.advance(self.world.now_ns() + PHASE_NS_MAX, |status| status.unfinished().is_none())?;
        let Some(client) = self.status.unfinished() else { return Ok(()) };
        // The disks may show why.
        self.audit.check(&self.world)?;
        Err(Checker::Progress.breach(format_args!("nothing breaks any more, but {client} does not finish")).into())
    }

    fn restart_all(&mut self) {
        for broker in &self.machines {
            let crash = if self.world.chance(2) { Crash::Kill } else { Crash::Power };
            self.world.crash(*broker, crash);
            self.world.start(*broker, 1 + self.mix.shards.end());
        }
    }

    /// Runs until replicas have caught up and compactions have ended. With slow disks and hundreds of segments that
    /// takes long, so the time limit begins again whenever the disks show progress, up to [`SETTLE_NS_MAX`].
    /// That limit, too, begins again while compaction removes records: with little memory for keys it needs dozens of
    /// passes, and it cannot remove records forever.
    fn await_settled(&mut self) -> Result<(), Ended> {
        let (mut last_ns, mut fewest_records) = (self.world.now_ns() + SETTLE_NS_MAX, usize::MAX);
        let (mut unsettled, mut deadline_ns, mut pause_ns) = (None, last_ns, SECOND / 2);
        loop {
            self.advance(deadline_ns.min(self.world.now_ns() + pause_ns), |_| false)?;
            pause_ns = (pause_ns + pause_ns / 2).min(10 * SECOND);
            let Some(breach) = self.audit.unsettled(&self.world)? else { return Ok(()) };
            if breach.checker == Checker::CompactionEnds && self.audit.record_count < fewest_records {
                (last_ns, fewest_records) = (self.world.now_ns() + SETTLE_NS_MAX, self.audit.record_count);
            }
            if unsettled.replace(breach.clone()).is_none_or(|before| before != breach) {
                deadline_ns = last_ns.min(self.world.now_ns() + PHASE_NS_MAX);
            }
            if self.world.now_ns() >= deadline_ns {
                return Err(breach.into());
            }
        }
    }

    /// Runs until `until_ns` or until `is_done`, whichever is first.
    pub(crate) fn advance(&mut self, until_ns: u64, is_done: impl Fn(&Status) -> bool) -> Result<(), Ended> {
        let status = &self.status;
        // After a fork, clients rightly see two records at one offset.
        let verdict = || if self.audit.is_forked() { Ok(()) } else { status.verdict() };
        let stopped = self.world.run_until(until_ns, || verdict().is_err() || is_done(status));
        verdict()?;
        match stopped {
            Stopped::Condition | Stopped::Time | Stopped::Quiet => Ok(()),
            Stopped::Steps => Err(Ended::Steps),
            Stopped::Died => Err(Checker::NoCrash.breach(self.world.last_exit()).into()),
        }
    }
}

#[cfg(test)]
mod tests;
