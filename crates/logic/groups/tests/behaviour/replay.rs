//! Random requests and failures: the log must always have the whole durable state.

use groups::{
    CommitOffsets, DeleteOffsets, Heartbeat, Join, Leave, LeavingMember, MemberAssignment, OffsetToCommit, Protocol,
    Response, Settings, Sync, TopicOffsets, TopicPartitions, WriteError,
};
use proptest::prelude::*;

use super::broker::{Broker, Done};

/// An operation, and two numbers that choose the member and the arguments.
type Step = (u8, u8, u8);

/// What the members know from the responses.
#[derive(Default)]
struct Known {
    /// Each member's id and the last generation that it saw.
    members: Vec<(String, i32)>,
    leader: String,
    joins: u32,
}

impl Known {
    fn member(&self, number: u8) -> (String, i32) {
        let unknown = (String::new(), -1);
        self.members.get(usize::from(number) % (self.members.len() + 1)).cloned().unwrap_or(unknown)
    }

    fn learn(&mut self, done: &[Done]) {
        for done in done {
            let (id, generation) = match done {
                Done::Answered(_, Response::Join(Ok(joined))) => {
                    self.leader = joined.leader.to_string();
                    (joined.member_id.to_string(), joined.generation)
                }
                Done::Answered(_, Response::Join(Err(refused))) if !refused.member_id.is_empty() => {
                    (refused.member_id.to_string(), -1)
                }
                _ => continue,
            };
            self.members.retain(|(known, _)| *known != id);
            self.members.insert(0, (id, generation));
            self.members.truncate(6);
        }
    }
}

fn join(broker: &mut Broker, known: &mut Known, member_id: &str, group_id: &str, (_, who, how): Step) {
    known.joins += 1;
    let fresh_uuid = known.joins.to_string();
    let names = [&["range"][..], &["range", "sticky"], &["sticky", "range"]][usize::from(who % 3)];
    let request = Join {
        group_id,
        member_id,
        instance_id: (member_id.starts_with('i') || who % 4 == 3).then_some("i"),
        client_id: "a",
        client_host: "/1.2.3.4",
        session_timeout_ms: 10_000 * i32::from(1 + how % 2),
        rebalance_timeout_ms: 5_000 * i32::from(1 + how % 4),
        protocol_type: "consumer",
        protocols: names.iter().map(|name| Protocol { name, metadata: b"\0\0\0\0\0\x01\0\x01t" }).collect(),
        fresh_uuid: &fresh_uuid,
        can_require_member_id: how % 2 == 0,
        supports_skip_assignment: how % 3 == 0,
    };
    broker.request(|groups, now, ticket, effects| groups.join(now, ticket, &request, effects));
}

fn sync(broker: &mut Broker, known: &Known, member_id: &str, generation: i32, group_id: &str) {
    let assignments = known.members.iter().map(|(id, _)| MemberAssignment { member_id: id, assignment: id.as_bytes() });
    let request = Sync {
        group_id,
        member_id,
        instance_id: None,
        generation,
        protocol_type: None,
        protocol: None,
        must_name_protocol: false,
        assignments: assignments.collect(),
    };
    broker.request(|groups, now, ticket, effects| groups.sync(now, ticket, &request, effects));
}

fn perform(broker: &mut Broker, known: &mut Known, step: Step) {
    let (action, who, how) = step;
    let (member_id, generation) = known.member(who);
    let group_id = if how % 8 == 7 { "h" } else { "g" };
    let topic = ["t", "u"][usize::from(how % 2)];
    let partitions = TopicPartitions { topic, partitions: vec![0, 1] };
    match action % 20 {
        0..=2 => join(broker, known, &member_id, group_id, step),
        // All members rejoin, and sync if they can.
        3..=5 => {
            for (member_id, _) in known.members.clone() {
                join(broker, known, &member_id, "g", (action, 0, how));
            }
            known.learn(&std::mem::take(&mut broker.done));
            for (member_id, generation) in &known.members {
                sync(broker, known, member_id, *generation, "g");
            }
        }
        6 | 7 => sync(broker, known, &known.leader, generation, group_id),
        8 => sync(broker, known, &member_id, generation, group_id),
        9 => {
            let request = Heartbeat { group_id, member_id: &member_id, instance_id: None, generation };
            broker.request(|groups, now, ticket, effects| groups.heartbeat(now, ticket, &request, effects));
        }
        10 => {
            let by_instance = LeavingMember { member_id: "", instance_id: Some("i") };
            let by_id = LeavingMember { member_id: &member_id, instance_id: None };
            let members = if how % 3 == 0 { vec![by_instance, by_id] } else { vec![by_id] };
            let request = Leave { group_id, members };
            broker.request(|groups, now, ticket, effects| groups.leave(now, ticket, &request, effects));
        }
        11 | 12 => {
            let offset = |partition| OffsetToCommit { partition, offset: who.into(), leader_epoch: 1, metadata: "m" };
            let request = CommitOffsets {
                group_id,
                member_id: &member_id,
                instance_id: None,
                generation,
                retention_ms: (how % 5 == 0).then_some(30_000),
                understands_group_id_not_found: true,
                topics: vec![TopicOffsets {
                    topic,
                    topic_id: broker.topic_id(topic),
                    partitions: vec![offset(0), offset(1)],
                }],
            };
            broker.request(|groups, now, ticket, effects| groups.commit_offsets(now, ticket, &request, effects));
        }
        13 => {
            let request = DeleteOffsets { group_id, topics: vec![partitions] };
            broker.request(|groups, _, ticket, effects| groups.delete_offsets(ticket, &request, effects));
        }
        14 => {
            broker.request(|groups, _, ticket, effects| groups.delete_group(ticket, group_id, effects));
        }
        15 => broker.on_topic_changed(&broker.metadata.delete(topic)),
        16 | 17 => broker.advance_to(broker.now_ms + 1 + u64::from(who) * u64::from(how) / 8),
        18 if broker.in_flight.is_empty() => broker.replicates = !broker.replicates,
        18 if how % 2 == 0 => broker.time_out(),
        18 => broker.replicate(),
        _ => broker.refusals.push_back([WriteError::NotLeader, WriteError::TooLarge][usize::from(how % 2)]),
    }
    known.learn(&std::mem::take(&mut broker.done));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn a_replay_of_the_log_gives_the_durable_state(steps: Vec<Step>) {
        let settings = Settings {
            offsets_retention_check_interval_ms: 20_000,
            offsets_retention_minutes: 1,
            max_group_size: 4,
            initial_rebalance_delay_ms: 100,
            ..Settings::default()
        };
        let mut broker = Broker::new(settings);
        let mut known = Known::default();
        for step in steps {
            perform(&mut broker, &mut known, step);
            broker.check_replay();
        }
        // With the members gone, the count that was kept along the way equals a fresh one.
        (broker.replicates, broker.refusals) = (true, Default::default());
        while !broker.in_flight.is_empty() {
            broker.replicate();
        }
        broker.advance_to(broker.now_ms + 400_000);
        let counted = broker.groups.memory();
        prop_assert_eq!(counted.members, 0);
        broker.fail_over();
        if broker.groups.memory().members == 0 {
            prop_assert_eq!(broker.groups.memory(), counted);
        }
        broker.check_replay();
        broker.call(|groups, _, effects| groups.unload(effects));
        prop_assert_eq!(broker.unanswered(), []);
    }
}
