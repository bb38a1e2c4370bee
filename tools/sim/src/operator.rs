//! The careless operator. Once the faults have aged the cluster, the operator makes a few slips while the clients work.
//!
//! *Invariants*: a slip begins in a whole cluster, and never takes away the last copy of a record or of an entry of the
//! metadata: it is given up if it would. So a slip may cost time, but the clients' checkers hold throughout. Of the
//! checkers of the disks, only `one-history` and `nothing-lost` run until the cluster is whole again. A hidden restore
//! is the exception, and is the last slip of its run (`audit::fork`).
//! *Why* the faults have ended by then: together with a slip, a fault can take the last copy away.

mod busy;
mod disks;
pub(crate) mod failover;
mod firewall;
mod full_disks;
mod handover;
mod lossy_queue;
mod one_machine;
mod own_topic;
mod rehearsal;
mod sick;
mod stale_leader;
mod topics;
mod voters;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use kafka_protocol::protocol::Request;
use metadata::image::{Image, Partition};
use model::BrokerId;
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::console::{Console, Pending};
use crate::mix::{Feature, OTHER_SETTINGS};
use crate::run::{Ended, Run};
use crate::world::{Crash, MS, MachineId, SECOND};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Slip {
    /// A voter gets an older copy of its disks, and starts together with voters that have been down since the copy.
    RestoredVoter,
    /// A copy of a running broker starts on another machine, and then the original restarts.
    ClonedBroker,
    /// A broker runs without its second disk for a while.
    MissingDisk,
    /// Two brokers start with each other's disks.
    SwappedDisks,
    /// A site, or as many brokers as possible, are lost for good. The metadata is recovered if it must be, and the
    /// partitions get unclean elections.
    Failover,
    /// One broker after the other gets empty disks.
    AllReplaced,
    /// A topic is deleted while it is in use, and undeleted.
    DeletedTopic,
    /// An unclean election gives a tiered topic a leader that lacks uploaded records.
    StaleLeader,
    /// The disks of a voter are rolled back unannounced, and it takes new records while the intact replicas are down.
    HiddenRestore,
    /// Disks stay full, across restarts, until a topic is deleted.
    FullDisks,
    /// A copy of the cluster runs beside it on the same store, and then a third cluster restores a topic from there.
    Rehearsal,
    /// A share group's topic gets another partition, and then loses records in unclean elections.
    LossyQueue,
    /// A leader loses the controller, but still reaches a share group's members and coordinator.
    Firewall,
    /// A minority of the brokers keep a fault of their network.
    SickBrokers,
    /// A broker loses its network again and again.
    FlappingLink,
    /// The whole network is away for some seconds.
    NetworkGap,
    /// All disks are slow, and get a flood.
    Overload,
    /// All disks complete nothing for some seconds.
    DiskPause,
    /// A broker restarts with a clock that is days ahead or behind.
    WrongClock,
    /// A broker with the only replica of a partition starts without its drives.
    EmptyMount,
    /// A leader loses all other brokers, and its producer asks only for its own acknowledgement.
    CutOffLeader,
    /// A leadership is moved again and again under a producer without idempotence.
    PlannedMoves,
}

impl Slip {
    /// These need no careless operator, so other runs of a cluster have them too.
    pub(crate) const ORDINARY: [Slip; 9] = [
        Slip::SickBrokers,
        Slip::FlappingLink,
        Slip::NetworkGap,
        Slip::Overload,
        Slip::DiskPause,
        Slip::WrongClock,
        Slip::EmptyMount,
        Slip::CutOffLeader,
        Slip::PlannedMoves,
    ];

    pub(crate) fn needs(self) -> Option<Feature> {
        match self {
            Slip::StaleLeader | Slip::Rehearsal => Some(Feature::Tiering),
            Slip::LossyQueue | Slip::Firewall => Some(Feature::Queues),
            _ => None,
        }
    }
}

impl fmt::Display for Slip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no slip is hidden").get_name())
    }
}

/// How long the operator waits for a whole cluster before giving up all further slips.
const PATIENCE_NS: u64 = 30 * SECOND;
const POLL_NS: u64 = 100 * MS;
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// `Err` ends the run.
type Step<T = ()> = Result<T, Ended>;

/// Brokers are named by their node ids.
struct Operator<'a> {
    run: &'a mut Run,
    console: Console,
    next_audit_ns: u64,
}

/// Gives the odd broker its other settings, for its next start. That waits until the cluster knows those of other
/// brokers: a new cluster's metadata level is too low for them.
pub(crate) fn edit_settings_if_due(run: &Run) {
    let Some(odd) = run.mix.odd_broker else { return };
    // The first three brokers are never removed.
    let knows_others = |image: Arc<Image>| {
        (1..=3).filter(|other| *other != odd as i32).all(|other| image.declared_settings(BrokerId(other)).is_some())
    };
    if run.brokers.iter().filter_map(|broker| broker.running.image()).any(knows_others) {
        run.brokers[odd - 1].edited_settings.set(OTHER_SETTINGS);
    }
}

/// Makes the slips of the run's mix. Afterwards all brokers run, with their own disks.
pub(crate) fn make_slips(run: &mut Run) -> Step {
    let (console, slips) = (Console::new(&mut run.world, ANSWER_TIME), run.mix.slips.clone());
    let mut operator = Operator { run, console, next_audit_ns: 0 };
    for slip in slips {
        if !operator.until_whole()? {
            return Ok(());
        }
        operator.run.audit.check(&operator.run.world)?;
        for broker in &operator.run.brokers {
            broker.only_joins.set(true);
            broker.replaces.set(false);
        }
        operator.log(format_args!("begins {slip}"));
        match slip {
            Slip::RestoredVoter => operator.restore_voter()?,
            Slip::ClonedBroker => operator.clone_broker()?,
            Slip::MissingDisk => operator.forget_disk()?,
            Slip::SwappedDisks => operator.swap_disks()?,
            Slip::Failover => operator.fail_over()?,
            Slip::AllReplaced => operator.replace_all()?,
            Slip::DeletedTopic => operator.delete_topic()?,
            Slip::StaleLeader => operator.elect_stale_leader()?,
            Slip::HiddenRestore => operator.hide_restore()?,
            Slip::Rehearsal => operator.rehearse()?,
            Slip::LossyQueue => operator.lose_queued_records()?,
            Slip::Firewall => operator.block_controller()?,
            Slip::FullDisks => operator.let_disks_fill()?,
            Slip::SickBrokers => operator.keep_brokers_sick()?,
            Slip::FlappingLink => operator.flap_a_link()?,
            Slip::NetworkGap => operator.blink()?,
            Slip::Overload => operator.overload_disks()?,
            Slip::DiskPause => operator.pause_disks()?,
            Slip::WrongClock => operator.set_wrong_clock()?,
            Slip::EmptyMount => operator.start_without_drives()?,
            Slip::CutOffLeader => operator.cut_off_leader()?,
            Slip::PlannedMoves => operator.move_leader()?,
        }
        if operator.run.audit.is_forked() {
            return Ok(());
        }
    }
    operator.until_whole().map(drop)
}

fn partitions(image: &Image) -> impl Iterator<Item = &Partition> {
    image.topics().flat_map(|topic| topic.partitions.values()).map(|partition| &**partition)
}

impl Operator<'_> {
    fn log(&self, what: fmt::Arguments<'_>) {
        self.run.world.log("operator", what);
    }

    fn all(&self) -> Vec<i32> {
        (1..).take(self.run.brokers.len()).collect()
    }

    fn shuffled(&mut self, mut brokers: Vec<i32>) -> Vec<i32> {
        brokers.shuffle(&mut self.run.world.dice);
        brokers
    }

    fn any(&mut self) -> i32 {
        self.shuffled(self.all())[0]
    }

    fn machine(&self, broker: i32) -> MachineId {
        self.run.machines[broker as usize - 1]
    }

    fn is_up(&self, broker: i32) -> bool {
        self.run.world.is_up(self.machine(broker))
    }

    /// Starts those of the brokers that are down.
    fn start(&mut self, brokers: &[i32]) {
        for broker in brokers {
            if !self.is_up(*broker) {
                let (machine, shards) =
                    (self.machine(*broker), self.run.world.dice.random_range(self.run.mix.shards.clone()));
                self.console.forget(*broker);
                self.run.world.start(machine, 1 + shards);
            }
        }
    }

    fn crash(&mut self, brokers: &[i32], crash: Crash) {
        brokers.iter().for_each(|broker| self.run.world.crash(self.machine(*broker), crash));
    }

    /// The newest metadata that any broker has used.
    fn image(&self) -> Arc<Image> {
        let images = self.run.brokers.iter().filter_map(|broker| broker.running.image());
        images.max_by_key(|image| image.version()).unwrap_or_else(|| Arc::new(Image::empty("", [])))
    }

    /// Whether every partition has an in-sync replica on none of these brokers.
    fn can_spare(&self, brokers: &[i32]) -> bool {
        partitions(&self.image()).all(|it| it.isr.iter().any(|member| !brokers.contains(&member.0)))
    }

    /// Whether all brokers are ready, vote if they should, and are in sync, and nothing else changes the cluster.
    fn is_whole(&self) -> bool {
        let (image, run) = (self.image(), &self.run);
        let is_ready = |broker: i32| {
            let running = &run.brokers[broker as usize - 1].running;
            let is_current = running.image().is_some_and(|it| it.version() == image.version());
            self.is_up(broker) && running.is_ready() && is_current && image.lives(BrokerId(broker))
        };
        let is_in_sync =
            |it: &Partition| it.leader.is_some() && !it.is_moving() && it.established().len() == it.isr.len();
        run.status.unfinished().is_none()
            && self.all().into_iter().all(is_ready)
            && image.seats().iter().all(|seat| image.voter(*seat).is_some())
            && run.mix.topics().all(|topic| image.topic_by_name(topic.name).is_some())
            && partitions(&image).all(is_in_sync)
            && !run.world.rots.iter().any(|rot| rot.is_left(&run.world))
    }

    fn until_whole(&mut self) -> Step<bool> {
        self.until("the cluster is whole", PATIENCE_NS, |it| Ok(it.is_whole()))
    }

    /// Returns whether the condition came true in time.
    fn until(&mut self, what: &str, time_ns: u64, mut holds: impl FnMut(&mut Self) -> Step<bool>) -> Step<bool> {
        let limit_ns = self.run.world.now_ns() + time_ns;
        while !holds(self)? {
            if self.run.world.now_ns() >= limit_ns {
                self.log(format_args!("has waited in vain until {what}"));
                return Ok(false);
            }
            self.pass(POLL_NS)?;
        }
        Ok(true)
    }

    fn pass(&mut self, time_ns: u64) -> Step {
        let until_ns = self.run.world.now_ns() + time_ns;
        while self.run.world.now_ns() < until_ns {
            self.run.advance(until_ns.min(self.next_audit_ns), |_| false)?;
            if self.run.world.now_ns() >= self.next_audit_ns {
                self.audit()?;
            }
        }
        Ok(())
    }

    fn pause(&mut self, ms: Range<u64>) -> Step {
        let time_ns = self.run.world.dice.random_range(ms.start * MS..ms.end * MS);
        self.pass(time_ns)
    }

    fn audit(&mut self) -> Step {
        self.next_audit_ns = self.run.world.now_ns() + self.run.mix.audit_pause_ms * MS;
        Ok(self.run.audit.check_during_slip(&self.run.world)?)
    }

    /// Waits for work of the console; `None`: it takes too long.
    fn finish<T>(&mut self, pending: Pending<T>) -> Step<Option<T>> {
        self.run.advance(self.run.world.now_ns() + PATIENCE_NS, |_| pending.is_done())?;
        Ok(pending.take())
    }

    /// `None`: the broker has not answered.
    fn ask<R: Request + 'static>(&mut self, broker: i32, request: R, version: i16) -> Step<Option<R::Response>> {
        let pending = self.console.begin(async move |console| console.ask(broker, &request, version).await.ok());
        Ok(self.finish(pending)?.flatten())
    }
}
