//! A consumer that keeps the rules of its protocol, and stops consuming when its session may have ended.

use std::collections::BTreeSet;

use groups::assignor::Assignment;
use groups::{
    Catalog, CommitOffsets, ConsumerHeartbeat, Error, GroupConfig, Heartbeat, Join, Joined, Leave, LeavingMember,
    MemberAssignment, OffsetToCommit, Protocol, Response, Sync, Ticket, TopicOffsets,
};
use model::TopicId;

use crate::broker::Broker;
use crate::catalog::{assignment, heartbeat, id_of, name_in, subscription};
use crate::random::Random;

const CONFIG: GroupConfig = GroupConfig { session_timeout_ms: 10_000, heartbeat_interval_ms: 1_000 };
/// Longer than any pause, so that only its session limits how long a client consumes.
const REBALANCE_MS: i32 = 60_000;
const CLASSIC_TOPICS: [&str; 2] = ["t", "u"];

type Places = BTreeSet<(TopicId, i32)>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Speaks {
    /// KIP-848.
    Heartbeats,
    Eager,
    Cooperative,
}

#[derive(Debug)]
pub(super) struct Client {
    name: String,
    instance_id: Option<&'static str>,
    pub speaks: Speaks,
    topics: &'static [&'static str],
    regex: &'static str,
    member_id: String,
    /// The member epoch or the generation.
    epoch: i32,
    pub owned: Places,
    /// The part of `owned` that the client has yet to give up.
    revoking: Places,
    next: Next,
    /// The request that is under way, and when it was sent.
    waiting: Option<(Ticket, u64)>,
    session_ends_at: u64,
    pub paused_until: u64,
    /// The version of the catalog for which this client, as the leader of a classic group, has assigned.
    assigned_for: Option<i64>,
    joins: u32,
}

#[derive(Clone, Debug, PartialEq)]
enum Next {
    /// JoinGroup, or a KIP-848 heartbeat with all fields.
    Full,
    Sync(Joined),
    Heartbeat,
}

impl Client {
    pub(super) fn new(name: String, instance_id: Option<&'static str>, speaks: Speaks) -> Client {
        Client {
            member_id: if speaks == Speaks::Heartbeats { name.clone() } else { String::new() },
            name,
            instance_id,
            speaks,
            topics: &CLASSIC_TOPICS,
            regex: "",
            epoch: 0,
            owned: Places::new(),
            revoking: Places::new(),
            next: Next::Full,
            waiting: None,
            session_ends_at: u64::MAX,
            paused_until: 0,
            assigned_for: None,
            joins: 0,
        }
    }

    pub(super) fn subscribe(&mut self, choice: u64) {
        if self.speaks == Speaks::Heartbeats {
            let choices: [(&[_], _); 4] = [(&["t"], ""), (&["t", "u"], ""), (&["t"], "u.*"), (&[], "u.*")];
            ((self.topics, self.regex), self.next) = (choices[choice as usize], Next::Full);
        }
    }

    pub(super) fn wants(&self, topic: &str) -> bool {
        self.topics.contains(&topic) || (!self.regex.is_empty() && topic.starts_with('u'))
    }

    pub(super) fn waits_for(&self, ticket: Ticket) -> bool {
        self.waiting.is_some_and(|(sent, _)| sent == ticket)
    }

    pub(super) fn check_session(&mut self, now_ms: u64) {
        if now_ms >= self.session_ends_at {
            self.lose();
        }
    }

    fn lose(&mut self) {
        (self.owned, self.revoking) = Default::default();
        (self.epoch, self.next, self.waiting, self.session_ends_at) = (0, Next::Full, None, u64::MAX);
    }

    pub(super) fn act(&mut self, broker: &mut Broker, random: &mut Random) {
        if broker.now_ms < self.paused_until {
            return;
        }
        if self.speaks == Speaks::Heartbeats && !self.owned.is_empty() && random.one_in(8) {
            return self.commit(broker, *random.pick(&Vec::from_iter(self.owned.iter().copied())));
        }
        if self.waiting.is_some() {
            return;
        }
        let has_revoked = !self.revoking.is_empty() && random.one_in(2);
        if has_revoked {
            self.owned = &self.owned - &std::mem::take(&mut self.revoking);
        }
        let is_outdated = self.assigned_for.is_some_and(|version| version != broker.topics.version);
        let ticket = match std::mem::replace(&mut self.next, Next::Heartbeat) {
            next if self.speaks == Speaks::Heartbeats => self.beat(broker, next == Next::Full, has_revoked),
            Next::Sync(joined) => self.sync(broker, &joined),
            Next::Heartbeat if !has_revoked && !is_outdated => {
                let (member_id, instance_id) = (&self.member_id, self.instance_id);
                let request = Heartbeat { group_id: "g", member_id, instance_id, generation: self.epoch };
                broker.request(|groups, now, ticket, effects| groups.heartbeat(now, ticket, &request, effects))
            }
            Next::Full | Next::Heartbeat => self.join(broker),
        };
        self.waiting = Some((ticket, broker.now_ms));
    }

    fn beat(&self, broker: &mut Broker, is_full: bool, has_revoked: bool) -> Ticket {
        let request = ConsumerHeartbeat {
            instance_id: self.instance_id,
            rebalance_timeout_ms: if is_full { REBALANCE_MS } else { -1 },
            topics: is_full.then(|| self.topics.to_vec()),
            regex: is_full.then_some(self.regex),
            owned: (is_full || has_revoked).then(|| grouped(&self.owned)),
            ..heartbeat(&self.member_id, self.epoch)
        };
        broker.beat(&request, &CONFIG)
    }

    fn join(&mut self, broker: &mut Broker) -> Ticket {
        let revoking = std::mem::take(&mut self.revoking);
        self.owned.retain(|place| self.speaks == Speaks::Cooperative && !revoking.contains(place));
        (self.joins, self.assigned_for) = (self.joins + 1, None);
        let metadata = subscription(&CLASSIC_TOPICS, Some(&grouped(&self.owned)));
        broker.join(&Join {
            group_id: "g",
            member_id: &self.member_id,
            instance_id: self.instance_id,
            client_id: &self.name,
            client_host: "/1.2.3.4",
            session_timeout_ms: CONFIG.session_timeout_ms,
            rebalance_timeout_ms: REBALANCE_MS,
            protocol_type: "consumer",
            protocols: vec![Protocol { name: "turns", metadata: &metadata }],
            fresh_uuid: &format!("{}.{}", self.name, self.joins),
            can_require_member_id: true,
            supports_skip_assignment: true,
        })
    }

    fn sync(&mut self, broker: &mut Broker, joined: &Joined) -> Ticket {
        if joined.leader == joined.member_id {
            // A leader that takes over an assignment cannot know for which topics it was made.
            self.assigned_for = Some(if joined.skip_assignment { -1 } else { broker.topics.version });
        }
        let assignments = in_turns(broker, joined);
        let assignments = joined.members.iter().zip(&assignments);
        broker.sync(&Sync {
            group_id: "g",
            member_id: &self.member_id,
            instance_id: self.instance_id,
            generation: self.epoch,
            protocol_type: Some(&joined.protocol_type),
            protocol: Some(&joined.protocol),
            must_name_protocol: true,
            assignments: assignments
                .map(|(member, assignment)| MemberAssignment { member_id: &member.member_id, assignment })
                .collect(),
        })
    }

    fn commit(&self, broker: &mut Broker, (id, partition): (TopicId, i32)) {
        let topic = &name_in(id);
        let partitions = vec![OffsetToCommit { partition, offset: 1, leader_epoch: -1, metadata: "" }];
        let request = CommitOffsets {
            group_id: "g",
            member_id: &self.member_id,
            instance_id: self.instance_id,
            generation: self.epoch,
            retention_ms: None,
            understands_group_id_not_found: true,
            topics: vec![TopicOffsets { topic, topic_id: broker.topic_id(topic), partitions }],
        };
        broker.request(|groups, now, ticket, effects| groups.commit_offsets(now, ticket, &request, effects));
    }

    pub(super) fn leave(&self, broker: &mut Broker) {
        let (member_id, instance_id) = (&*self.member_id, self.instance_id);
        if self.speaks == Speaks::Heartbeats {
            let member_epoch = if instance_id.is_some() { -2 } else { -1 };
            broker.beat(&ConsumerHeartbeat { instance_id, ..heartbeat(member_id, member_epoch) }, &CONFIG);
        } else if instance_id.is_none() {
            let request = Leave { group_id: "g", members: vec![LeavingMember { member_id, instance_id }] };
            broker.request(|groups, now, ticket, effects| groups.leave(now, ticket, &request, effects));
        }
    }

    /// `None`: the response was lost.
    pub(super) fn learn(&mut self, response: Option<Response>) {
        let (_, sent_at) = self.waiting.take().unwrap();
        match response {
            Some(Response::ConsumerHeartbeat(Ok(beat))) => {
                self.epoch = beat.member_epoch;
                if let Some(assigned) = beat.assignment {
                    self.take(assigned.iter().flat_map(|(id, all)| all.iter().map(|index| (*id, *index))).collect());
                }
            }
            Some(Response::Join(Ok(joined))) => {
                (self.member_id, self.epoch) = (joined.member_id.to_string(), joined.generation);
                self.next = Next::Sync(joined);
            }
            Some(Response::Sync(Ok(synced))) => self.take(decoded(&synced.assignment)),
            Some(Response::Heartbeat(Ok(()))) => {}
            Some(Response::Heartbeat(Err(Error::RebalanceInProgress))) => self.next = Next::Full,
            Some(Response::Join(Err(refused))) if refused.error == Error::MemberIdRequired => {
                (self.member_id, self.next) = (refused.member_id.to_string(), Next::Full);
                return;
            }
            Some(Response::Join(Err(refused))) => return self.fail(refused.error),
            Some(Response::ConsumerHeartbeat(Err(refusal))) => return self.fail(refusal.error),
            Some(Response::Sync(Err(error)) | Response::Heartbeat(Err(error))) => return self.fail(error),
            None => return self.fail(Error::NotCoordinator),
            Some(other) => panic!("{other:?}"),
        }
        self.session_ends_at = sent_at + CONFIG.session_timeout_ms as u64;
    }

    fn take(&mut self, assigned: Places) {
        self.revoking = &self.owned - &assigned;
        self.owned.extend(assigned);
    }

    fn fail(&mut self, error: Error) {
        self.next = Next::Full;
        match error {
            Error::NotCoordinator | Error::CoordinatorNotAvailable | Error::RebalanceInProgress | Error::Converted => {}
            Error::FencedMemberEpoch | Error::IllegalGeneration | Error::UnreleasedInstanceId => self.lose(),
            Error::UnknownMemberId | Error::FencedInstanceId => {
                self.lose();
                if self.speaks != Speaks::Heartbeats {
                    self.member_id.clear();
                }
            }
            other => panic!("{other} for {self:#?}"),
        }
    }
}

/// The leader's assignor: round-robin, but a partition that another member still owns goes to none.
fn in_turns(broker: &Broker, joined: &Joined) -> Vec<Vec<u8>> {
    // The owned partitions follow the topics and the user data. Two bytes before them stand in for a version.
    let start = subscription(&CLASSIC_TOPICS, None).len() - 2;
    let owned: Vec<Places> = joined.members.iter().map(|member| decoded(&member.metadata[start..])).collect();
    let mut assigned = vec![Places::new(); owned.len()];
    let topics = CLASSIC_TOPICS.iter().filter_map(|name| broker.topics.topic(name));
    let places = topics.flat_map(|(id, count)| (0..count).map(move |index| (id, index)));
    for (place, turn) in places.zip((0..owned.len()).cycle()) {
        if owned.iter().enumerate().all(|(at, owned)| at == turn || !owned.contains(&place)) {
            assigned[turn].insert(place);
        }
    }
    assigned.iter().map(|places| assignment(&grouped(places))).collect()
}

fn decoded(assignment: &[u8]) -> Places {
    let topics = groups::subscription::assigned(assignment).unwrap_or_default().into_iter();
    topics.flat_map(|(name, partitions)| partitions.into_iter().map(move |index| (id_of(name, 0), index))).collect()
}

fn grouped(places: &Places) -> Assignment {
    let mut assignment = Assignment::new();
    for (id, partition) in places {
        assignment.entry(*id).or_default().insert(*partition);
    }
    assignment
}
