//! Share groups. This file has the requests of the group "g", as its members, leaders and operators send them.

mod members;
mod progress;
mod starts;

use groups::{ConsumerBeat, Error, Groups, Settings, ShareHeartbeat};
use model::share::{
    FirstOffset, LoadProgress, Loaded, Progress, ProgressError, ShareConfig, Starts, StoreProgress, Unfinished,
};
use model::{LeaderEpoch, PartitionId};

use crate::broker::{Broker, replayed};
use crate::catalog::id_of;
use crate::random::Random;

const CONFIG: ShareConfig = ShareConfig {
    session_timeout_ms: 45_000,
    heartbeat_interval_ms: 5_000,
    lock_duration_ms: 30_000,
    delivery_limit: 5,
    locks_max: 2_000,
    first_offset: FirstOffset::Earliest,
    reads_committed: false,
    allows_renewal: true,
};

/// A broker with the topic "t".
fn with_topic(partitions: i32) -> Broker {
    let mut broker = Broker::new(Settings::default());
    broker.set_topic("t", partitions);
    broker
}

/// Of the topic "t".
fn partition(partition: i32) -> PartitionId {
    PartitionId { topic_id: id_of("t", 0), partition }
}

/// A join subscribes to "t".
fn heartbeat(member_id: &str, member_epoch: i32) -> ShareHeartbeat<'_> {
    let topics = (member_epoch == 0).then(|| vec!["t"]);
    ShareHeartbeat {
        group_id: "g",
        member_id,
        member_epoch,
        rack_id: None,
        client_id: "c",
        client_host: "/h",
        topics,
        starts: Starts::new(),
        are_starts_confirmed: true,
    }
}

fn load(index: i32, leader_epoch: i32) -> LoadProgress {
    LoadProgress { group_id: "g".into(), partition: partition(index), leader_epoch: LeaderEpoch(leader_epoch) }
}

fn with_ranges(ranges: usize) -> Progress {
    let unfinished =
        (0..ranges as i64).map(|at| Unfinished { offsets: 7 + 2 * at..8 + 2 * at, deliveries: 3 }).collect();
    Progress { start_offset: 7, unfinished, ..Progress::reset_to(1 << 40, LeaderEpoch(0)) }
}

fn assigned(beat: &ConsumerBeat) -> Vec<i32> {
    beat.assignment.as_ref().unwrap().values().flatten().copied().collect()
}

/// The contents of a response of the given kind.
macro_rules! contents {
    ($kind:ident, $response:expr) => {
        match $response {
            groups::Response::$kind(contents) => contents,
            other => panic!("{other:?}"),
        }
    };
}
use contents;

impl Broker {
    fn set_topic(&mut self, name: &str, partitions: i32) {
        self.topics.set(self.id_of(name), partitions);
    }

    fn send(&mut self, request: &ShareHeartbeat<'_>) -> Result<ConsumerBeat, Error> {
        let topics = self.topics.clone();
        let response = self.ask(|it, now, ticket, fx| it.share_heartbeat(now, ticket, request, &topics, &CONFIG, fx));
        contents!(ShareHeartbeat, response).map(|it| it.beat).map_err(|refusal| refusal.error)
    }

    fn share(&mut self, member_id: &str, member_epoch: i32) -> ConsumerBeat {
        self.send(&heartbeat(member_id, member_epoch)).unwrap()
    }

    fn read(&mut self, index: i32, leader_epoch: i32) -> Result<Loaded, ProgressError> {
        contents!(LoadProgress, self.ask(|it, _, ticket, fx| it.load_progress(ticket, &load(index, leader_epoch), fx)))
    }

    /// Loads a partition, and returns its leader's next write.
    fn lead(&mut self, index: i32, leader_epoch: i32, ranges: usize) -> StoreProgress {
        self.lead_with(load(index, leader_epoch), ranges)
    }

    fn lead_with(&mut self, request: LoadProgress, ranges: usize) -> StoreProgress {
        let response = self.ask(|it, _, ticket, fx| it.load_progress(ticket, &request, fx));
        let Loaded { state_epoch, number, .. } = contents!(LoadProgress, response).unwrap();
        let LoadProgress { group_id, partition, leader_epoch } = request;
        StoreProgress {
            group_id,
            partition,
            leader_epoch,
            state_epoch,
            number: number + 1,
            progress: with_ranges(ranges),
        }
    }

    fn store_all(&mut self, writes: Vec<StoreProgress>) -> Vec<Result<(), ProgressError>> {
        contents!(StoreProgress, self.ask(|it, _, ticket, fx| it.store_progress(ticket, writes, fx)))
    }

    fn store(&mut self, write: &StoreProgress) -> Result<(), ProgressError> {
        self.store_all(vec![write.clone()])[0]
    }

    fn seek(&mut self, index: i32, offset: i64) -> Result<(), Error> {
        let topics = &self.topics.clone();
        let offsets = [(partition(index), offset)];
        let response =
            self.ask(|it, _, ticket, fx| it.alter_share_offsets(ticket, "g", &offsets, &Starts::new(), topics, fx));
        contents!(AlterShareOffsets, response).map_err(|refusal| refusal.error)
    }

    fn forget_topic(&mut self) -> Result<Vec<bool>, Error> {
        let response = self.ask(|it, _, ticket, fx| it.delete_share_offsets(ticket, "g", &[id_of("t", 0)], fx));
        contents!(DeleteShareOffsets, response).map_err(|refusal| refusal.error)
    }

    fn delete_share(&mut self) -> Result<(), Error> {
        contents!(DeleteGroup, self.ask(|it, _, ticket, fx| it.delete_group(ticket, "g", fx)))
    }

    /// -1 where the start is undecided.
    fn starts(&mut self) -> Vec<i64> {
        let response = self.ask(|it, _, ticket, fx| it.describe_share_offsets(ticket, "g", fx));
        let statuses = contents!(DescribeShareOffsets, response).unwrap();
        statuses.into_iter().map(|it| it.progress.map_or(-1, |progress| progress.start_offset)).collect()
    }
}

#[test]
fn any_history_is_restored_from_its_records_in_any_order() {
    for seed in 0..30 {
        let (mut broker, mut random, mut partitions) = (with_topic(1), Random::new(seed), 1);
        for step in 0..100 {
            let (member, index) = (*random.pick(&["a", "b"]), random.below(partitions as u64) as i32);
            match random.below(14) {
                0 | 1 => _ = broker.send(&heartbeat(member, 0)),
                2 | 3 => _ = broker.send(&heartbeat(member, -1)),
                4 => _ = broker.seek(index, step.into()),
                5 => _ = broker.forget_topic(),
                6 => _ = broker.delete_share(),
                7 => broker.advance_to(broker.now_ms + 30_000),
                8 => broker.fail_over(),
                9 => broker.refusals.push_back(groups::WriteError::NotEnoughReplicas),
                10 => {
                    partitions += 1;
                    broker.set_topic("t", partitions);
                }
                _ if broker.read(index, step).is_ok() => {
                    let write = broker.lead(index, step, random.below(40) as usize);
                    _ = broker.store(&write);
                }
                _ => {}
            }
        }
        broker.check_replay();
        let mut shuffled: Vec<_> = broker.groups.records().collect();
        shuffled.sort_by_cached_key(|_| random.below(1_000));
        let contents = |groups: &Groups| (groups.records().collect::<Vec<_>>(), groups.memory());
        assert_eq!(contents(&replayed(&broker, &shuffled)), contents(&broker.groups));
    }
}
