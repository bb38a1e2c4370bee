//! Transcript tests: `transcripts/*.txt` hold requests and events (`> ...`) and, below each, the responses, the
//! records that are written, and the state of the group. Each file begins with a new partition. A response has the
//! number of its request.
//!
//! ```text
//! > join a                                a new client; its member id is `a-` and the number of the join
//! > join a id=a-1 instance=i session=10000 rebalance=60000 type=consumer protocols=range topics=t old skip
//!                                         each option may be left out: no id, no instance, the others as shown;
//!                                         `old`: before version 4; `skip`: version 9
//! > sync a-1 1 a-1=x b-2=y                generation 1, and the leader's assignment; instance= type= protocol= strict
//! > heartbeat a-1 1 instance=i
//! > leave a-1 b-2 instance=i
//! > commit a-1 1 t:0=5 t:1=6,text         without a member: `commit - -1`; instance= retention= v9
//! > commit a-1 1 t:0=5 txn                within a transaction
//! > fetch t:0 t:1 | fetch                 `fetch` alone: all offsets; member= epoch=
//! > delete-offsets t:0 | delete-group | describe | list | list states=stable types=classic
//! > topic-deleted t | time 3000 | fail-over | unload
//! > recreated t                           the topic gets a new id, unnoticed; no topic is named `gone`
//! > budgets groups=4096 members=8192      limits in bytes; `memory` shows what is used
//! > rebalances                            how many there were since the last load
//! > hold | replicated | timed-out         from now on batches stay in flight; the oldest is replicated, or not
//! > refuse NotLeader                      the next batch is not appended
//! > set max=2 delay=3000 retention=10     settings of the next load; retention in minutes
//! ```
//!
//! [`consumer`] has the inputs for KIP-848 groups.
//! Each request is about the group `g`, or `group=`. `UPDATE_TRANSCRIPTS=1 cargo test -p groups transcripts` rewrites
//! the files with the current behaviour; review the diff before you commit it.

mod consumer;
mod describe;

use std::fmt::Write as _;
use std::path::Path;

use ::transcripts::Input;
use groups::{
    CommitOffsets, DeleteOffsets, FetchOffsets, GroupState, Heartbeat, Join, Leave, LeavingMember, ListGroups,
    MemberAssignment, Memory, OffsetToCommit, Protocol, Rebalances, Settings, Sync, TopicOffsets, TopicPartitions,
    WriteError,
};

use super::broker::Broker;
use super::catalog::{assignment, subscription};

#[test]
fn groups_match_the_transcripts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/behaviour/transcripts");
    ::transcripts::check(&folder, 27, Stage::default, |stage, input| stage.perform(&Input::new(input)));
}

/// Parses the words of an input.
trait GroupInput<'a> {
    fn number(&self, name: &str, default: i32) -> i32;
    fn has(&self, flag: &str) -> bool;
    fn group(&self) -> &'a str;
    /// `t:0=5`: partition 0 of topic t, and the text after `=`.
    fn partitions(&self) -> Vec<(&'a str, i32, &'a str)>;
    fn topics(&self) -> Vec<TopicPartitions<'a>>;
}

impl<'a> GroupInput<'a> for Input<'a> {
    fn number(&self, name: &str, default: i32) -> i32 {
        self.text(name).map_or(default, |value| value.parse().unwrap())
    }

    fn has(&self, flag: &str) -> bool {
        self.words.contains(&flag)
    }

    fn group(&self) -> &'a str {
        self.text("group").unwrap_or("g")
    }

    fn partitions(&self) -> Vec<(&'a str, i32, &'a str)> {
        let words = self.words.iter().filter_map(|word| word.split_once(':'));
        let words = words.map(|(topic, rest)| (topic, rest.split_once('=').unwrap_or((rest, ""))));
        words.map(|(topic, (partition, value))| (topic, partition.parse().unwrap(), value)).collect()
    }

    fn topics(&self) -> Vec<TopicPartitions<'a>> {
        let partitions = self.partitions().into_iter();
        partitions.map(|(topic, partition, _)| TopicPartitions { topic, partitions: vec![partition] }).collect()
    }
}

pub(crate) struct Stage {
    pub broker: Broker,
    joins: u32,
}

impl Default for Stage {
    fn default() -> Stage {
        Stage { broker: Broker::new(Settings::default()), joins: 0 }
    }
}

impl Stage {
    /// Runs several transcript lines and returns the output of the last line.
    pub(crate) fn play(&mut self, lines: &str) -> String {
        let outcomes = lines.lines().map(|line| self.perform(&Input::new(line.trim())));
        outcomes.last().unwrap_or_default()
    }

    fn perform(&mut self, input: &Input<'_>) -> String {
        self.apply(input);
        if input.verb == "rebalances" {
            let Rebalances { started, completed, failed } = self.broker.groups.rebalances();
            return format!("{started} started, {completed} completed, {failed} failed\n");
        }
        if input.verb == "memory" {
            return format!("{:?}\n", self.broker.groups.memory());
        }
        let mut text = String::new();
        for done in std::mem::take(&mut self.broker.done) {
            writeln!(text, "{}", describe::done(&done)).unwrap();
        }
        writeln!(text, "= {}", self.broker.state(input.group()).map_or("no group", GroupState::name)).unwrap();
        text
    }

    fn apply(&mut self, input: &Input<'_>) {
        let broker = &mut self.broker;
        let (group_id, instance_id) = (input.group(), input.text("instance"));
        match input.verb {
            "join" => self.join(input),
            "sync" => {
                let assignments = input.words[2..].iter().filter_map(|word| word.split_once('='));
                let assignments = assignments.filter(|(name, _)| name.contains('-'));
                let encoded = |text: &str| match text.strip_prefix('@') {
                    Some(partitions) => assignment(&consumer::partitions(broker, partitions)),
                    None => text.as_bytes().to_vec(),
                };
                let assignments: Vec<_> = assignments.map(|(member_id, text)| (member_id, encoded(text))).collect();
                let request = Sync {
                    group_id,
                    member_id: input.words[0],
                    instance_id,
                    generation: input.words[1].parse().unwrap(),
                    protocol_type: input.text("type"),
                    protocol: input.text("protocol"),
                    must_name_protocol: input.has("strict"),
                    assignments: assignments
                        .iter()
                        .map(|(member_id, assignment)| MemberAssignment { member_id, assignment })
                        .collect(),
                };
                broker.sync(&request);
            }
            "heartbeat" => {
                let generation = input.words[1].parse().unwrap();
                let request = Heartbeat { group_id, member_id: input.words[0], instance_id, generation };
                broker.request(|groups, now, ticket, effects| groups.heartbeat(now, ticket, &request, effects));
            }
            "leave" => {
                let by_id = input.words.iter().filter(|word| !word.contains('='));
                let mut members: Vec<_> = by_id.map(|id| LeavingMember { member_id: id, instance_id: None }).collect();
                members.extend(instance_id.map(|id| LeavingMember { member_id: "", instance_id: Some(id) }));
                let request = Leave { group_id, members };
                broker.request(|groups, now, ticket, effects| groups.leave(now, ticket, &request, effects));
            }
            "commit" => {
                let topics = input.partitions().into_iter().map(|(topic, partition, value)| {
                    let (offset, metadata) = value.split_once(',').unwrap_or((value, ""));
                    let offset =
                        OffsetToCommit { partition, offset: offset.parse().unwrap(), leader_epoch: 7, metadata };
                    TopicOffsets { topic, topic_id: broker.topic_id(topic), partitions: vec![offset] }
                });
                let request = CommitOffsets {
                    group_id,
                    member_id: input.words[0].trim_matches('-'),
                    instance_id,
                    generation: input.words[1].parse().unwrap(),
                    retention_ms: input.text("retention").map(|ms| ms.parse().unwrap()),
                    understands_group_id_not_found: input.has("v9"),
                    topics: topics.collect(),
                };
                let producer = model::transaction::Producer { id: model::ProducerId(1), epoch: 0 };
                broker.request(|groups, now, ticket, effects| match input.has("txn") {
                    true => groups.commit_in_transaction(now, ticket, (&request, producer), effects),
                    false => groups.commit_offsets(now, ticket, &request, effects),
                });
            }
            "fetch" => {
                let topics = Some(input.topics()).filter(|topics| !topics.is_empty());
                let request = FetchOffsets { group_id, topics };
                let member = (input.text("member").unwrap_or_default(), input.number("epoch", -1));
                broker.request(|groups, _, ticket, fx| groups.fetch_member_offsets(ticket, &request, member, fx));
            }
            "delete-offsets" => {
                let request = DeleteOffsets { group_id, topics: input.topics() };
                broker.request(|groups, _, ticket, effects| groups.delete_offsets(ticket, &request, effects));
            }
            "delete-group" => {
                broker.request(|groups, _, ticket, effects| groups.delete_group(ticket, group_id, effects));
            }
            "describe" => {
                broker.request(|groups, _, ticket, effects| groups.describe_group(ticket, group_id, effects));
            }
            "beat" => consumer::beat(broker, input),
            "describe-consumers" => {
                let topics = broker.topics.clone();
                broker.request(|groups, _, ticket, fx| groups.describe_consumer_group(ticket, group_id, &topics, fx));
            }
            "topic" => broker.topics.set(broker.id_of(input.words[0]), input.words[1].parse().unwrap()),
            "hide" => {
                broker.topics.hidden.insert(input.words[0].to_owned());
                broker.topics.version += 1;
            }
            "list" => {
                let names = |name| input.text(name).into_iter().flat_map(|names| names.split(',')).collect();
                let request = ListGroups { states: names("states"), types: names("types") };
                broker.request(|groups, _, ticket, effects| groups.list_groups(ticket, &request, effects));
            }
            "topic-deleted" => broker.on_topic_changed(&broker.metadata.delete(input.words[0])),
            "recreated" => drop(broker.metadata.delete(input.words[0])),
            "budgets" => {
                let bytes = |name| input.number(name, i32::MAX) as usize;
                broker.memory_limit = Memory { groups: bytes("groups"), members: bytes("members") };
            }
            "rebalances" | "memory" => {}
            "time" => broker.advance_to(input.words[0].parse().unwrap()),
            "fail-over" => broker.fail_over(),
            "unload" => broker.call(|groups, _, effects| groups.unload(effects)),
            "hold" => broker.replicates = false,
            "replicated" => broker.replicate(),
            "timed-out" => broker.time_out(),
            "refuse" => broker.refusals.push_back(match input.words[0] {
                "NotLeader" => WriteError::NotLeader,
                "NotEnoughReplicas" => WriteError::NotEnoughReplicas,
                "TooLarge" => WriteError::TooLarge,
                other => panic!("{other}"),
            }),
            "set" => {
                let settings = &mut broker.settings;
                settings.max_group_size = input.number("max", settings.max_group_size);
                settings.consumer_max_size = settings.max_group_size;
                settings.initial_rebalance_delay_ms = input.number("delay", settings.initial_rebalance_delay_ms);
                settings.offsets_retention_minutes = input.number("retention", settings.offsets_retention_minutes);
            }
            other => panic!("{other}"),
        }
    }

    fn join(&mut self, input: &Input<'_>) {
        self.joins += 1;
        let metadata = match input.text("topics").unwrap_or("t") {
            "?" => b"private".to_vec(),
            topics => {
                let owned = input.text("owned").map(|owned| consumer::partitions(&self.broker, owned));
                subscription(&topics.split_terminator(',').collect::<Vec<_>>(), owned.as_ref())
            }
        };
        let protocols = input.text("protocols").unwrap_or("range").split(',').filter(|name| !name.is_empty());
        let request = Join {
            group_id: input.group(),
            member_id: input.text("id").unwrap_or_default(),
            instance_id: input.text("instance"),
            client_id: input.words[0],
            client_host: "/1.2.3.4",
            session_timeout_ms: input.number("session", 10_000),
            rebalance_timeout_ms: input.number("rebalance", 60_000),
            protocol_type: input.text("type").unwrap_or("consumer"),
            protocols: protocols.map(|name| Protocol { name, metadata: &metadata }).collect(),
            fresh_uuid: &self.joins.to_string(),
            can_require_member_id: !input.has("old"),
            supports_skip_assignment: input.has("skip"),
        };
        self.broker.join(&request);
    }
}
