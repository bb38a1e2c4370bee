//! Compares [`Leader`] with a simple model that has no queues. After each random input, both must have the same
//! offsets, answers and woken fetches.
//!
//! *Invariants* checked: the order of the offsets; the high watermark never falls; each ticket is answered once; a
//! produce is answered as soon as its acks have arrived and not before, whatever other produces wait for; while too few
//! replicas are in sync, no produce waits for acks=-1.
//! *Not here*: replicas that lag, join and leave on their own (`cluster`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::epochs::EpochCache;
use model::injected::InjectedFaults;
use model::replication::{ReplicaAck, SessionAnswer, SessionRequest};
use model::{BrokerEpoch, BrokerId, LeaderEpoch, Monotonic, PartitionEpoch, PartitionId, TopicId};
use proptest::prelude::*;

use crate::WatchTicket;
use crate::isr::{AssignedReplica, Assignment};
use crate::leader::Leadership;
use crate::offsets::{FlushedEndOffset, HighWatermark, LogEndOffset, LogStartOffset, ReplicaOffsets};
use crate::produce_waiters::Waiter;
use crate::replica::LagLimits;
use crate::*;

const BROKER_EPOCH: BrokerEpoch = BrokerEpoch(7);
const REPLICAS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
/// For how long a log may flush nothing before its waiters expire.
const FLUSH_PATIENCE: u64 = 40;

#[derive(Clone, Debug)]
enum Input {
    Produce { acks: Acks, records: i64, patience: u64 },
    Again { acks: Acks, pick: usize, patience: u64 },
    Flush { some: i64 },
    Ack { other: usize, some: i64 },
    Isr { others: [bool; 2] },
    MinInsync(usize),
    Trim { some: i64 },
    Time(u64),
    Resign,
    Park,
    Leave { pick: usize },
}

fn acks() -> impl Strategy<Value = Acks> {
    prop_oneof![1 => Just(Acks::None), 3 => Just(Acks::Leader), 5 => Just(Acks::All)]
}

fn input() -> impl Strategy<Value = Input> {
    prop_oneof![
        6 => (acks(), 1..4i64, 0..60u64).prop_map(|(acks, records, patience)| Input::Produce { acks, records, patience }),
        2 => (acks(), 0..99usize, 0..60u64).prop_map(|(acks, pick, patience)| Input::Again { acks, pick, patience }),
        5 => (0..9i64).prop_map(|some| Input::Flush { some }),
        8 => (0..2usize, -4..9i64).prop_map(|(other, some)| Input::Ack { other, some }),
        2 => any::<[bool; 2]>().prop_map(|others| Input::Isr { others }),
        1 => (1..5usize).prop_map(Input::MinInsync),
        1 => (0..9i64).prop_map(|some| Input::Trim { some }),
        3 => (0..30u64).prop_map(Input::Time),
        1 => Just(Input::Resign),
        2 => Just(Input::Park),
        1 => (0..99usize).prop_map(|pick| Input::Leave { pick }),
    ]
}

/// The expected state of the leader.
struct Model {
    start: i64,
    high: i64,
    flushed: i64,
    end: i64,
    acked: [i64; 2],
    in_sync: [bool; 2],
    min: usize,
    now: u64,
    /// Since when the log awaits its next flush. `None` from a flush until the next tick.
    stalled_since: Option<u64>,
    batches: Vec<(i64, i64)>,
    waiting: BTreeMap<u64, (Acks, i64, i64, u64)>,
    parked: BTreeSet<u64>,
}

/// Answers by ticket, and the fetches that are woken.
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    answers: BTreeMap<u64, Result<i64, AckError>>,
    wakes: BTreeSet<u64>,
}

impl Model {
    /// Replicas outside the ISR are fenced, so that they never join it.
    fn assignment(&self, partition_epoch: i32) -> Assignment {
        let in_sync = [true, self.in_sync[0], self.in_sync[1]];
        let replicas = REPLICAS.into_iter().zip(in_sync).map(|(broker, in_sync)| {
            let live_as = in_sync.then_some(BROKER_EPOCH);
            AssignedReplica {
                mode: crate::replica::Mode::Local,
                broker,
                in_sync,
                is_eligible_leader: false,
                is_adding: false,
                fails_with_leader: false,
                is_in_other_site: false,
                is_removing: false,
                live_as,
            }
        });
        Assignment {
            partition_epoch: PartitionEpoch(partition_epoch),
            reassigned_epoch: PartitionEpoch(0),
            wants_standby: false,
            replicas: replicas.collect(),
        }
    }

    fn is_enough(&self) -> bool {
        1 + self.in_sync.iter().filter(|is| **is).count() >= self.min.min(REPLICAS.len())
    }

    /// Advances the high watermark, and adds the answers and fetch wake-ups that the current state implies.
    fn reevaluate(&mut self, outcome: &mut Outcome) {
        if self.is_enough() {
            let members = self.acked.iter().zip(self.in_sync).filter(|(_, is)| *is).map(|(end, _)| *end);
            let high = members.fold(self.flushed, i64::min).max(self.high);
            if high > self.high {
                outcome.wakes.extend(&self.parked);
            }
            self.high = high;
        }
        let (high, flushed, is_enough) = (self.high, self.flushed, self.is_enough());
        self.waiting.retain(|ticket, (acks, base, end, _)| {
            let (reached, is_lost) = match acks {
                Acks::None | Acks::Leader => (flushed, false),
                Acks::All => (high, !is_enough),
            };
            if *end <= reached {
                outcome.answers.insert(*ticket, Ok(*base));
            } else if is_lost {
                outcome.answers.insert(*ticket, Err(AckError::NotEnoughReplicasAfterAppend));
            }
            *end > reached && !is_lost
        });
    }
}

/// The answer to a produce whose wait has failed.
fn given_up(acks: Acks, base_offset: i64, error: AckError) -> Result<i64, AckError> {
    if acks == Acks::None { Ok(base_offset) } else { Err(error) }
}

struct Run {
    leader: Leader,
    model: Model,
    partition_epoch: i32,
    next_ticket: u64,
    answered: BTreeSet<u64>,
}

impl Run {
    fn new() -> Run {
        let offsets = ReplicaOffsets::new(LogStartOffset(0), HighWatermark(0), FlushedEndOffset(0), LogEndOffset(0));
        let model = Model {
            start: 0,
            high: 0,
            flushed: 0,
            end: 0,
            stalled_since: Some(0),
            acked: [0; 2],
            in_sync: [true; 2],
            min: 2,
            now: 0,
            batches: Vec::new(),
            waiting: BTreeMap::new(),
            parked: BTreeSet::new(),
        };
        let leadership = Leadership {
            partition: PartitionId { topic_id: TopicId(uuid::Uuid::nil()), partition: 0 },
            broker: REPLICAS[0],
            leader_epoch: LeaderEpoch(0),
            lag_limits: LagLimits { time: Duration::MAX, records: None, slow: None },
            probation: None,
            injected: InjectedFaults::default(),
        };
        let mut leader = Leader::new(leadership, offsets, &model.assignment(0), 2, Monotonic(0));
        for other in &REPLICAS[1..] {
            let leader_epoch = LeaderEpoch(0);
            let request = SessionRequest {
                leader_epoch,
                session: 1,
                end_offset: 0,
                last_epoch: None,
                objects: false,
                reassigned_epoch: PartitionEpoch(0),
            };
            let begin = leader.first_needed(&request).unwrap_or(0);
            let (follower, epochs) = ((*other, BROKER_EPOCH), EpochCache::default());
            let answer = leader.on_session_request(follower, &request, &epochs, begin, &mut Vec::new());
            assert_eq!(answer, SessionAnswer::Agreed);
        }
        Run { leader, model, partition_epoch: 0, next_ticket: 0, answered: BTreeSet::new() }
    }

    fn ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket
    }

    fn wait(&mut self, acks: Acks, (base_offset, end_offset): (i64, i64), patience: u64, fx: &mut Effects) {
        let (ticket, deadline) = (self.ticket(), self.model.now + 1 + patience);
        let waiter = Waiter {
            ticket: ProduceTicket(ticket),
            base_offset,
            end_offset,
            log_append_time_ms: None,
            deadline: Monotonic(deadline),
            flush_patience: Duration::from_nanos(FLUSH_PATIENCE),
        };
        self.leader.on_waiter(acks, waiter, fx);
        self.model.waiting.insert(ticket, (acks, base_offset, end_offset, deadline));
    }

    fn perform(&mut self, input: Input) {
        let (mut fx, mut expected) = (Effects::new(), Outcome::default());
        let high_before = self.model.high;
        match input {
            Input::Produce { acks, .. } | Input::Again { acks, .. } if self.leader.admit(acks).is_err() => {
                assert!(acks == Acks::All && !self.model.is_enough());
            }
            Input::Produce { acks, records, patience } => {
                assert!(acks != Acks::All || self.model.is_enough());
                let batch = (self.model.end, self.model.end + records);
                if self.model.flushed == self.model.end {
                    self.model.stalled_since = Some(self.model.now);
                }
                self.model.end = batch.1;
                self.model.batches.push(batch);
                self.leader.on_appended(LogEndOffset(batch.1), Monotonic(self.model.now));
                self.wait(acks, batch, patience, &mut fx);
            }
            Input::Again { acks, pick, patience } => {
                if let Some(batch) = self.model.batches.get(pick % self.model.batches.len().max(1)).copied() {
                    self.wait(acks, batch, patience, &mut fx);
                }
            }
            Input::Flush { some } => {
                let flushed = (self.model.flushed + some).min(self.model.end);
                if std::mem::replace(&mut self.model.flushed, flushed) != flushed {
                    self.model.stalled_since = None;
                }
                self.leader.on_flushed(FlushedEndOffset(self.model.flushed), &mut fx);
            }
            Input::Ack { other, some } => {
                let end = (self.model.acked[other] + some).clamp(0, self.model.end);
                self.model.acked[other] = self.model.acked[other].max(end);
                let ack = ReplicaAck { leader_epoch: LeaderEpoch(0), session: 1, flushed_end_offset: end };
                let (broker, now) = (REPLICAS[other + 1], Monotonic(self.model.now));
                self.leader.on_replica_ack(broker, BROKER_EPOCH, &ack, now, &mut fx).expect("it is within the log");
            }
            Input::Isr { others } => {
                let has_all = self.model.acked.map(|end| end >= self.model.high);
                self.model.in_sync = [others[0] && has_all[0], others[1] && has_all[1]];
                self.partition_epoch += 1;
                let assignment = self.model.assignment(self.partition_epoch);
                self.leader.on_assignment(&assignment, Monotonic(self.model.now), &mut fx);
            }
            Input::MinInsync(count) => {
                self.model.min = count;
                self.leader.on_min_insync_replicas(count, &mut fx);
            }
            Input::Trim { some } => {
                self.model.start = (self.model.start + some).min(self.model.high);
                expected.wakes.extend(self.model.parked.iter());
                self.leader.on_trimmed(LogStartOffset(self.model.start), &mut fx);
            }
            Input::Time(passed) => {
                self.model.now += passed;
                let (now, flushed) = (self.model.now, self.model.flushed);
                let has_stalled = *self.model.stalled_since.get_or_insert(now) + FLUSH_PATIENCE <= now;
                self.model.waiting.retain(|ticket, (acks, base, end_offset, deadline)| {
                    let is_late = *deadline <= now && (*end_offset <= flushed || has_stalled);
                    if is_late {
                        expected.answers.insert(*ticket, given_up(*acks, *base, AckError::TimedOut));
                    }
                    !is_late
                });
                self.leader.on_tick(Monotonic(now), &mut fx);
            }
            Input::Resign => {
                for (ticket, (acks, base, ..)) in std::mem::take(&mut self.model.waiting) {
                    expected.answers.insert(ticket, given_up(acks, base, AckError::NotLeader));
                }
                expected.wakes.extend(self.model.parked.iter());
                self.leader.on_resigned(AckError::NotLeader, &mut fx);
            }
            Input::Park => {
                let ticket = self.ticket();
                self.model.parked.insert(ticket);
                self.leader.on_watch_begun(WatchTicket(ticket));
            }
            Input::Leave { pick } => {
                if let Some(ticket) = self.model.parked.iter().nth(pick % self.model.parked.len().max(1)).copied() {
                    self.model.parked.remove(&ticket);
                    self.leader.on_watch_ended(WatchTicket(ticket));
                }
            }
        }
        self.model.reevaluate(&mut expected);
        assert_eq!(self.outcome(&fx), expected);
        assert!(self.model.high >= high_before);
        let offsets = self.leader.offsets();
        let is = (offsets.log_start().0, offsets.high_watermark().0, offsets.flushed_end().0, offsets.log_end().0);
        assert_eq!(is, (self.model.start, self.model.high, self.model.flushed, self.model.end));
        assert!(self.leader.needs_tick() || self.model.waiting.is_empty());
    }

    /// Collects the leader's effects, and checks that each is allowed.
    fn outcome(&mut self, fx: &Effects) -> Outcome {
        let mut outcome = Outcome::default();
        for effect in fx {
            match effect.clone() {
                Effect::Answer { ticket: ProduceTicket(ticket), outcome: answer } => {
                    assert!(self.answered.insert(ticket), "ticket {ticket} is answered twice");
                    outcome.answers.insert(ticket, answer.map(|acknowledged| acknowledged.base_offset));
                }
                Effect::Wake(WatchTicket(ticket)) => {
                    outcome.wakes.insert(ticket);
                }
                Effect::ProposeIsr(proposal) => panic!("nobody lags, nobody may join: {proposal:?}"),
                Effect::ReportLost(lost) => panic!("nobody loses records: {lost:?}"),
                Effect::BeginServing(_) | Effect::StepDown(_) => panic!("the leader is not on probation"),
            }
        }
        outcome
    }
}

proptest! {
    #[test]
    fn a_leader_does_as_its_model(inputs in prop::collection::vec(input(), 1..120)) {
        let mut run = Run::new();
        inputs.into_iter().for_each(|input| run.perform(input));
        run.perform(Input::Resign);
    }
}
