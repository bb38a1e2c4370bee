//! Simulates consumers on a coordinator whose log sometimes fails.

use std::collections::BTreeMap;

use groups::record::Key;
use groups::{
    CommitOffsets, Error, FetchOffsets, Heartbeat, Join, Joined, Leave, LeavingMember, MemberAssignment,
    OffsetToCommit, Protocol, Response, Settings, Sync, Ticket, TopicOffsets, WriteError,
};

use super::broker::{Broker, Done};
use super::random::Random;

const PARTITIONS: u8 = 8;

/// The state of a consumer.
#[derive(Clone, Debug, PartialEq)]
enum State {
    Outside,
    /// Waits for the response to a join or a sync.
    Waiting(Ticket),
    Joined(Joined),
    Consuming(Vec<u8>),
}

#[derive(Debug)]
struct Consumer {
    client_id: String,
    instance_id: Option<&'static str>,
    /// Version of JoinGroup: 3 joins without a member id at first, 9 supports `skip_assignment`.
    version: u8,
    member_id: String,
    generation: i32,
    state: State,
}

struct World {
    broker: Broker,
    random: Random,
    consumers: Vec<Consumer>,
    joins: u32,
    /// The owner of each partition, by generation.
    owners: BTreeMap<(i32, u8), String>,
    /// The commits of each partition: the record's offset in the log, and the committed offset.
    commits: BTreeMap<i32, Vec<(usize, i64)>>,
}

#[test]
fn consumers_converge_on_an_assignment_after_random_failures() {
    for seed in 0..100 {
        let mut world = World::new(seed);
        for _ in 0..600 {
            world.fail_somehow();
            world.step();
        }
        world.check_convergence(seed);
        world.broker.call(|groups, _, effects| groups.unload(effects));
        assert_eq!(world.broker.unanswered(), [], "seed {seed}");
    }
}

impl World {
    fn new(seed: u64) -> World {
        let consumer = |number: u8| Consumer {
            client_id: format!("c{number}"),
            instance_id: [Some("i"), Some("j"), None, None, None][usize::from(number)],
            version: [3, 9, 3, 5, 9][usize::from(number)],
            member_id: String::new(),
            generation: -1,
            state: State::Outside,
        };
        World {
            broker: Broker::new(Settings::default()),
            random: Random::new(seed),
            consumers: (0..5).map(consumer).collect(),
            joins: 0,
            owners: BTreeMap::new(),
            commits: BTreeMap::new(),
        }
    }

    fn fail_somehow(&mut self) {
        let broker = &mut self.broker;
        match self.random.below(400) {
            0 => broker.fail_over(),
            1 => broker.fail_over_without_unreplicated(),
            2..=5 => broker.refusals.push_back(WriteError::NotEnoughReplicas),
            6..=15 if !broker.in_flight.is_empty() => broker.time_out(),
            16..=40 => broker.replicates = !broker.replicates,
            _ => {}
        }
        let log_end = broker.log.len();
        self.commits.retain(|_, commits| {
            commits.truncate(commits.partition_point(|(log_offset, _)| *log_offset < log_end));
            !commits.is_empty()
        });
        // A client restarts, or goes away for a while.
        if self.random.one_in(100) {
            let number = self.random.below(5) as usize;
            let consumer = &mut self.consumers[number];
            (consumer.member_id, consumer.generation, consumer.state) = (String::new(), -1, State::Outside);
        }
    }

    fn step(&mut self) {
        if !self.broker.in_flight.is_empty() && self.random.one_in(2) {
            self.broker.replicate();
        }
        let elapsed_ms = self.random.below(400);
        self.broker.advance_to(self.broker.now_ms + elapsed_ms);
        self.learn();
        let number = self.random.below(5) as usize;
        self.act(number);
        self.learn();
        self.check_offsets();
    }

    fn act(&mut self, number: usize) {
        match self.consumers[number].state.clone() {
            State::Outside => self.join(number),
            // The client gives up, and tries again.
            State::Waiting(_) if self.random.one_in(200) => self.consumers[number].state = State::Outside,
            State::Waiting(_) => {}
            State::Joined(joined) => self.sync(number, &joined),
            State::Consuming(partitions) if !partitions.is_empty() && self.random.one_in(2) => {
                let partition = *self.random.pick(&partitions);
                self.commit(number, partition.into());
            }
            State::Consuming(_) if self.random.one_in(50) => self.leave(number),
            State::Consuming(_) => self.heartbeat(number),
        }
    }

    fn join(&mut self, number: usize) {
        self.joins += 1;
        let fresh_uuid = self.joins.to_string();
        let consumer = &mut self.consumers[number];
        let request = Join {
            group_id: "g",
            member_id: &consumer.member_id,
            instance_id: consumer.instance_id,
            client_id: &consumer.client_id,
            client_host: "/1.2.3.4",
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 20_000,
            protocol_type: "consumer",
            protocols: vec![Protocol { name: "range", metadata: b"\0\0\0\0\0\x01\0\x01t" }],
            fresh_uuid: &fresh_uuid,
            can_require_member_id: consumer.version >= 4,
            supports_skip_assignment: consumer.version >= 9,
        };
        consumer.state = State::Waiting(
            self.broker.request(|groups, now, ticket, effects| groups.join(now, ticket, &request, effects)),
        );
    }

    /// Sends a SyncGroup. The leader assigns the partitions round-robin.
    fn sync(&mut self, number: usize, joined: &Joined) {
        let is_assigning = joined.leader == joined.member_id && !joined.skip_assignment;
        let members = if is_assigning { &joined.members[..] } else { &[] };
        let mut assignments = vec![Vec::new(); members.len()];
        for (turn, partition) in (0..PARTITIONS).enumerate().filter(|_| is_assigning) {
            assignments[turn % members.len()].push(partition);
        }
        let assignments = members.iter().zip(&assignments);
        let consumer = &mut self.consumers[number];
        let request = Sync {
            group_id: "g",
            member_id: &consumer.member_id,
            instance_id: consumer.instance_id,
            generation: consumer.generation,
            protocol_type: Some(&joined.protocol_type),
            protocol: Some(&joined.protocol),
            must_name_protocol: true,
            assignments: assignments
                .map(|(member, assignment)| MemberAssignment { member_id: &member.member_id, assignment })
                .collect(),
        };
        consumer.state = State::Waiting(
            self.broker.request(|groups, now, ticket, effects| groups.sync(now, ticket, &request, effects)),
        );
    }

    fn heartbeat(&mut self, number: usize) {
        let Consumer { member_id, instance_id, generation, .. } = &self.consumers[number];
        let request = Heartbeat { group_id: "g", member_id, instance_id: *instance_id, generation: *generation };
        let response = self.broker.ask(|groups, now, ticket, effects| groups.heartbeat(now, ticket, &request, effects));
        if let Response::Heartbeat(Err(error)) = response {
            self.consumers[number].give_up(error);
        }
    }

    fn leave(&mut self, number: usize) {
        let consumer = &mut self.consumers[number];
        let member = LeavingMember { member_id: &consumer.member_id, instance_id: None };
        let request = Leave { group_id: "g", members: vec![member] };
        self.broker.request(|groups, now, ticket, effects| groups.leave(now, ticket, &request, effects));
        consumer.give_up(Error::UnknownMemberId);
    }

    fn commit(&mut self, number: usize, partition: i32) {
        let Consumer { member_id, instance_id, generation, .. } = &self.consumers[number];
        let offset = i64::from(self.joins) * 1_000_000 + self.broker.now_ms as i64;
        let log_end = self.broker.log.len();
        let request = CommitOffsets {
            group_id: "g",
            member_id,
            instance_id: *instance_id,
            generation: *generation,
            retention_ms: None,
            understands_group_id_not_found: false,
            topics: vec![TopicOffsets {
                topic: "t",
                topic_id: self.broker.topic_id("t"),
                partitions: vec![OffsetToCommit { partition, offset, leader_epoch: -1, metadata: "" }],
            }],
        };
        self.broker.request(|groups, now, ticket, effects| groups.commit_offsets(now, ticket, &request, effects));
        if self.broker.log.len() > log_end {
            self.commits.entry(partition).or_default().push((log_end, offset));
        }
    }

    /// Hands the responses to the consumers.
    fn learn(&mut self) {
        for done in std::mem::take(&mut self.broker.done) {
            match done {
                Done::Answered(ticket, response) => {
                    let waits = |consumer: &&mut Consumer| consumer.state == State::Waiting(ticket);
                    let Some(consumer) = self.consumers.iter_mut().find(waits) else { continue };
                    consumer.learn(response);
                    if let State::Consuming(partitions) = &consumer.state {
                        let name = consumer.instance_id.unwrap_or(&consumer.member_id);
                        for partition in partitions {
                            let owner = self.owners.entry((consumer.generation, *partition)).or_insert(name.into());
                            assert_eq!(owner, name, "partition {partition} in generation {}", consumer.generation);
                        }
                    }
                }
                // A new group with the same id begins with generation 1.
                Done::Wrote(_, records) => {
                    if records.iter().any(|record| {
                        record.value.is_none() && matches!(Key::read(&record.key), Ok(Some(Key::Group { .. })))
                    }) {
                        self.owners.clear();
                    }
                }
                Done::Refused(..) | Done::NeverSent(_) | Done::Reported(..) | Done::OverBudget(_) => {}
            }
        }
    }

    fn check_offsets(&mut self) {
        let mut effects = groups::Effects::new();
        self.broker.groups.on_high_watermark(self.broker.high_watermark);
        self.broker.groups.fetch_offsets(Ticket(0), &FetchOffsets { group_id: "g", topics: None }, &mut effects);
        let Some(groups::Effect::Answer { response: Response::FetchOffsets(Ok(topics)), after, .. }) = effects.pop()
        else {
            panic!("offsets can be fetched in each state")
        };
        // The response has exactly the commits that are replicated when it is sent.
        let replicated = after.max(self.broker.high_watermark) as usize;
        let last = |commits: &[(usize, i64)]| Some(commits.iter().rfind(|(at, _)| *at < replicated)?.1);
        let expected: BTreeMap<i32, i64> =
            self.commits.iter().filter_map(|(partition, commits)| Some((*partition, last(commits)?))).collect();
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let fetched: BTreeMap<i32, i64> = partitions.map(|fetched| (fetched.partition, fetched.offset)).collect();
        assert_eq!(fetched, expected);
    }

    /// Checks that without failures all consumers soon share the partitions in one generation.
    fn check_convergence(&mut self, seed: u64) {
        (self.broker.replicates, self.broker.refusals) = (true, Default::default());
        for _ in 0..3_000 {
            self.step();
            let generation = self.consumers[0].generation;
            let mut partitions: Vec<u8> = Vec::new();
            for consumer in &self.consumers {
                if let State::Consuming(own) = &consumer.state
                    && consumer.generation == generation
                {
                    partitions.extend(own);
                }
            }
            partitions.sort_unstable();
            if partitions == (0..PARTITIONS).collect::<Vec<_>>() {
                return;
            }
        }
        panic!("seed {seed}: {:#?}", self.consumers)
    }
}

impl Consumer {
    fn learn(&mut self, response: Response) {
        match response {
            Response::Join(Ok(joined)) => {
                (self.member_id, self.generation) = (joined.member_id.to_string(), joined.generation);
                self.state = State::Joined(joined);
            }
            Response::Join(Err(refused)) => {
                self.give_up(refused.error);
                if refused.error == Error::MemberIdRequired {
                    self.member_id = refused.member_id.to_string();
                }
            }
            Response::Sync(Ok(synced)) => self.state = State::Consuming(synced.assignment.to_vec()),
            Response::Sync(Err(error)) => self.give_up(error),
            other => panic!("{other:?}"),
        }
    }

    /// Joins again; as a new member if the coordinator does not know the id.
    fn give_up(&mut self, error: Error) {
        self.state = State::Outside;
        if matches!(error, Error::UnknownMemberId | Error::IllegalGeneration | Error::FencedInstanceId) {
            (self.member_id, self.generation) = (String::new(), -1);
        }
    }
}
