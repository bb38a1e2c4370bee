//! One standing for each broker: whether its disk works, which followers it cannot reach, and how often it has failed.
//!
//! *Which core*: metadata. Pure: the time is passed in.
//! *Invariants*: what a broker reports counts only while it repeats the report. A hold only delays the return of
//! leaderships, so a held broker still leads where no other can. While most brokers would be held, none is.
//! *Why* every member counts the failures that it finds in the log: the sick broker may be the controller, and its
//! successor must know them.
//! *Not here*: moving leaderships away (`hand_over`), silent brokers (`liveness`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::injected::Fault;
use model::standing::{Failure, Standing};
use model::{BrokerId, Monotonic, PartitionId};

use super::{Admission, DiskAdvice, DiskPace, Rules};
use crate::change::{Action, Change, PartitionChange, Reason};
use crate::image::Image;

/// How long a report counts. This spans several heartbeats.
const REPORT_COUNTS: Duration = Duration::from_secs(1);
/// A leader must report a stall for this long. After a gap in the whole network, its streams are back sooner.
const STALL_CONFIRMED_AFTER: Duration = Duration::from_secs(3);
/// Reports of a stall may be this far apart. The fault that stalls a leader's streams may break its heartbeats too.
const STALL_REPORTS_APART_MAX: Duration = Duration::from_secs(5);
/// One failure often takes several changes of the metadata. Those within this time count once.
const SAME_FAILURE_WITHIN: Duration = Duration::from_secs(5);
/// A leader that was cut off has all records of its successor, and so looks caught up until the first write. If it joined
/// the ISR at once, that write would wait for it once more.
const REJOINS_AFTER: Duration = Duration::from_secs(10);

/// Holds are multiples of `leader.imbalance.check.interval.seconds`, or of this time if that is longer.
const ROUND_MAX: Duration = Duration::from_secs(10);
const FIRST_HOLD_ROUNDS: u32 = 3;
const HOLD_ROUNDS_MAX: u32 = 30;
/// A broker that has been sound for this many rounds loses its record.
const FORGOTTEN_AFTER_ROUNDS: u32 = 60;

#[derive(Clone, Debug)]
pub struct Standings {
    round: Duration,
    forgets_failures: Fault,
    ignores_warnings: Fault,
    brokers: BTreeMap<BrokerId, Evidence>,
}

#[derive(Clone, Debug, Default)]
struct Evidence {
    /// From the broker's latest heartbeat.
    pace: DiskPace,
    /// When `pace` last became [`DiskPace::Stalled`].
    stall_began: Option<Monotonic>,
    /// When `pace` last stopped warning. After a shared pause, the other brokers' reports may still be on their way.
    warning_ended: Option<Monotonic>,
    /// When the broker last reported that its disk does not work.
    disk_reported: Option<Monotonic>,
    /// The same for the replicas of single data directories.
    replicas_reported: BTreeMap<PartitionId, Monotonic>,
    /// For each follower that the broker cannot replicate to: the first and the latest report of that stall.
    stalls: BTreeMap<BrokerId, (Monotonic, Monotonic)>,
    record: Option<Record>,
}

/// A broker's recent failures.
#[derive(Clone, Copy, Debug)]
struct Record {
    failures: u32,
    latest: Failure,
    counted_at: Monotonic,
    /// When the latest failure ended; `None` while the broker is down.
    sound_since: Option<Monotonic>,
}

impl Record {
    /// One failure is no pattern, and costs nothing. But if a leader was cut off, its followers may have been the sick
    /// ones, and its partitions must not go back and forth.
    fn hold_rounds(&self) -> u32 {
        let free = u32::from(self.latest != Failure::CutOff);
        let doublings = self.failures.checked_sub(free + 1);
        doublings.map_or(0, |count| FIRST_HOLD_ROUNDS.saturating_mul(2u32.saturating_pow(count)).min(HOLD_ROUNDS_MAX))
    }
}

fn counts(reported: Monotonic, now: Monotonic) -> bool {
    now.since(reported) < REPORT_COUNTS
}

impl Standings {
    pub fn new(rules: &Rules) -> Standings {
        let round = rules.balance_interval.map_or(ROUND_MAX, |interval| interval.min(ROUND_MAX));
        let (forgets_failures, ignores_warnings) = (rules.injected.forget_failures, rules.injected.hand_over_blindly);
        Standings { round, forgets_failures, ignores_warnings, brokers: BTreeMap::new() }
    }

    pub fn on_disk_pace(&mut self, broker: BrokerId, pace: DiskPace, now: Monotonic) {
        let evidence = self.brokers.entry(broker).or_default();
        let before = std::mem::replace(&mut evidence.pace, pace);
        if pace == DiskPace::Stalled && before != pace {
            evidence.stall_began = Some(now);
        }
        if before.warns() && !pace.warns() {
            evidence.warning_ended = Some(now);
        }
    }

    /// The broker's disk does not work. It repeats the report with each heartbeat.
    pub fn on_disk_reported(&mut self, broker: BrokerId, now: Monotonic) {
        let evidence = self.brokers.entry(broker).or_default();
        evidence.disk_reported = Some(now);
        if let Some(Record { latest: Failure::Disk, sound_since, .. }) = &mut evidence.record {
            *sound_since = Some(now);
        }
    }

    /// As [`Standings::on_disk_reported`], for the replicas of one data directory.
    pub fn on_replicas_reported(&mut self, broker: BrokerId, partitions: &[PartitionId], now: Monotonic) {
        self.brokers.entry(broker).or_default().replicas_reported.extend(partitions.iter().map(|id| (*id, now)));
    }

    /// A heartbeat of `leader` has named the followers that it cannot replicate to. A follower that waits for its own
    /// disk is no evidence against the leader.
    pub fn on_stalls_reported(&mut self, leader: BrokerId, followers: &[BrokerId], now: Monotonic) {
        let is_quick = |follower: &&BrokerId| self.brokers.get(*follower).is_none_or(|it| it.pace == DiskPace::Quick);
        let followers = Vec::from_iter(followers.iter().filter(is_quick).copied());
        let stalls = &mut self.brokers.entry(leader).or_default().stalls;
        let first = |follower| stalls.get(follower).map_or(now, |(first, _)| *first);
        *stalls = followers.iter().map(|follower| (*follower, (first(follower), now))).collect();
    }

    /// The controller hears no majority, or its term has just begun. The whole network may have been away.
    pub fn forget_stalls(&mut self) {
        self.brokers.values_mut().for_each(|evidence| evidence.stalls.clear());
    }

    /// Counts the failures that a committed change shows. `before` is the image without it.
    pub fn on_committed(&mut self, before: &Image, change: &Change, now: Monotonic) {
        match &change.action {
            Some(Action::RegisterBroker(it)) => self.on_gone(before, BrokerId(it.broker), now),
            Some(Action::FenceBrokers(it)) if it.fenced => {
                it.brokers.iter().for_each(|broker| self.on_gone(before, BrokerId(*broker), now));
            }
            Some(Action::FenceBrokers(it)) => it.brokers.iter().for_each(|broker| self.on_back(BrokerId(*broker), now)),
            Some(Action::ChangePartitions(it)) => {
                let failure = match it.reason() {
                    Reason::DiskFails => Failure::Disk,
                    Reason::CutOff => Failure::CutOff,
                    _ => return,
                };
                let deposed = BTreeSet::from_iter(it.partitions.iter().filter_map(|it| deposed_by(before, it)));
                deposed.into_iter().for_each(|broker| self.on_failed(broker, failure, now));
            }
            _ => {}
        }
    }

    /// A broker that has announced its stop is no longer live when it goes.
    fn on_gone(&mut self, before: &Image, broker: BrokerId, now: Monotonic) {
        if before.lives(broker) {
            self.on_failed(broker, Failure::Down, now);
        }
    }

    fn on_back(&mut self, broker: BrokerId, now: Monotonic) {
        if let Some(record) = self.brokers.get_mut(&broker).and_then(|it| it.record.as_mut()) {
            record.sound_since.get_or_insert(now);
        }
    }

    fn on_failed(&mut self, broker: BrokerId, latest: Failure, now: Monotonic) {
        if self.forgets_failures.is_on() {
            return;
        }
        let record = &mut self.brokers.entry(broker).or_default().record;
        let (failures, counted_at) = match *record {
            Some(known) if now.since(known.counted_at) < SAME_FAILURE_WITHIN => (known.failures, known.counted_at),
            Some(known) => (known.failures.saturating_add(1), now),
            None => (1, now),
        };
        *record = Some(Record { failures, latest, counted_at, sound_since: (latest != Failure::Down).then_some(now) });
    }

    /// Drops what no longer counts. Call this regularly.
    pub fn expire(&mut self, image: &Image, now: Monotonic) {
        self.brokers.retain(|broker, _| image.brokers().contains_key(broker));
        for (broker, evidence) in &mut self.brokers {
            evidence.replicas_reported.retain(|_, at| counts(*at, now));
            evidence
                .stalls
                .retain(|_, (_, latest)| image.lives(*broker) && now.since(*latest) < STALL_REPORTS_APART_MAX);
            // A member that has installed a snapshot has not seen the broker return.
            if let Some(record) = evidence.record.as_mut().filter(|_| image.lives(*broker)) {
                record.sound_since.get_or_insert(now);
            }
            let is_old = |since| now.since(since) >= self.round * FORGOTTEN_AFTER_ROUNDS;
            evidence.record.take_if(|record| record.sound_since.is_some_and(is_old));
        }
    }

    /// False while the broker reports a failing disk. Its replicas may look caught up nevertheless, as long as there is
    /// nothing to write.
    pub(super) fn has_disk(&self, broker: BrokerId, now: Monotonic) -> bool {
        !self.brokers.get(&broker).and_then(|it| it.disk_reported).is_some_and(|at| counts(at, now))
    }

    /// Whether the broker has lately neither reported a failing disk nor warned of a stall.
    pub fn has_sound_disk(&self, broker: BrokerId, now: Monotonic) -> bool {
        let has_warned = |it: &Evidence| it.pace.warns() || it.warning_ended.is_some_and(|at| counts(at, now));
        self.ignores_warnings.is_on()
            || self.has_disk(broker, now) && !self.brokers.get(&broker).is_some_and(has_warned)
    }

    /// Whether a replica is better off than one on a broker that asks for a hand-over.
    pub(super) fn has_sound_disk_for(&self, broker: BrokerId, id: PartitionId, now: Monotonic) -> bool {
        self.ignores_warnings.is_on() || self.has_sound_disk(broker, now) && self.has_disk_for(broker, id, now)
    }

    /// What the reply to a heartbeat of `broker` says about the other brokers' disks.
    pub fn disk_advice(&self, image: &Image, broker: BrokerId, now: Monotonic) -> DiskAdvice {
        let others = || image.live_brokers().map(|it| it.id).filter(|other| *other != broker);
        let stall_began = |other| self.brokers.get(&other)?.stall_began;
        let stalls = self.brokers.get(&broker).is_some_and(|it| it.pace == DiskPace::Stalled);
        DiskAdvice {
            must_probe: !stalls && others().filter_map(stall_began).any(|at| counts(at, now)),
            is_stall_shared: stalls && !others().any(|other| self.has_sound_disk(other, now)),
        }
    }

    /// Whether a replica that has caught up may join the ISR.
    pub fn admission(&self, broker: BrokerId, id: PartitionId, now: Monotonic) -> Admission {
        let record = self.brokers.get(&broker).and_then(|it| it.record);
        match record.filter(|it| it.latest == Failure::CutOff).and_then(|it| it.sound_since) {
            _ if !self.has_disk_for(broker, id, now) => Admission::Refused,
            Some(cut_off_at) if now.since(cut_off_at) < REJOINS_AFTER => Admission::IfNeeded,
            Some(_) | None => Admission::Granted,
        }
    }

    /// Whether the disk of one replica works.
    pub(super) fn has_disk_for(&self, broker: BrokerId, id: PartitionId, now: Monotonic) -> bool {
        let reported = self.brokers.get(&broker).and_then(|it| it.replicas_reported.get(&id));
        self.has_disk(broker, now) && !reported.is_some_and(|at| counts(*at, now))
    }

    /// The followers that each leader has not reached for some seconds.
    pub(super) fn confirmed_stalls(&self, now: Monotonic) -> BTreeMap<BrokerId, BTreeSet<BrokerId>> {
        let mut confirmed = BTreeMap::<_, BTreeSet<_>>::new();
        for (leader, evidence) in &self.brokers {
            for (follower, (first, latest)) in &evidence.stalls {
                if counts(*latest, now) && latest.since(*first) >= STALL_CONFIRMED_AFTER {
                    confirmed.entry(*leader).or_default().insert(*follower);
                }
            }
        }
        confirmed
    }

    /// Whether either broker reports a stall of its replication to the other, however new.
    pub(super) fn is_stalled_between(&self, one: BrokerId, other: BrokerId) -> bool {
        let reports = |leader, follower| self.brokers.get(&leader).is_some_and(|it| it.stalls.contains_key(&follower));
        reports(one, other) || reports(other, one)
    }

    /// Whether the broker still waits, after it was cut off from its followers. The other brokers' standings do not matter.
    pub(super) fn was_cut_off(&self, broker: BrokerId, now: Monotonic) -> bool {
        let record = self.brokers.get(&broker).and_then(|it| it.record);
        record.is_some_and(|it| it.latest == Failure::CutOff && self.hold_left(&it, now).is_some())
    }

    fn hold_left(&self, record: &Record, now: Monotonic) -> Option<Duration> {
        let left = (self.round * record.hold_rounds()).saturating_sub(now.since(record.sound_since?));
        (!left.is_zero()).then_some(left)
    }

    /// The brokers that have failed lately.
    pub fn describe(&self, image: &Image, now: Monotonic) -> Vec<Standing> {
        let describe = |(broker, evidence): (&BrokerId, &Evidence)| {
            let record @ Record { failures, latest, .. } = evidence.record?;
            Some(Standing { broker: *broker, failures, latest, held_for: self.hold_left(&record, now) })
        };
        let mut all = Vec::from_iter(self.brokers.iter().filter_map(describe));
        if 2 * all.iter().filter(|it| it.held_for.is_some()).count() > image.brokers().len() {
            all.iter_mut().for_each(|it| it.held_for = None);
        }
        all
    }

    /// The brokers that get no leaderships back for now.
    pub fn held(&self, image: &Image, now: Monotonic) -> BTreeSet<BrokerId> {
        self.describe(image, now).iter().filter(|it| it.held_for.is_some()).map(|it| it.broker).collect()
    }
}

/// The broker from which this update takes the leadership.
fn deposed_by(before: &Image, change: &PartitionChange) -> Option<BrokerId> {
    let id = PartitionId { topic_id: change.topic_id.into(), partition: change.partition.partition };
    before.partition(id)?.leader.filter(|leader| leader.0 != change.partition.leader)
}

#[cfg(test)]
mod tests;
