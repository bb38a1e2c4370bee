//! The resources that a request names, what can be seen of them, and the record of a request about them.

use std::fmt::{self, Debug};
use std::path::PathBuf;

use bytes::Bytes;
use harness::requests::{self, text, topic_name};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use uuid::Uuid;

use super::case::{Case, Grant};
use crate::support::access::{self, CLUSTER, Kind, Operation, allow};
use crate::support::broker::Broker;
use crate::support::cluster::LIMIT;
use crate::support::transactional_ids::Instance;
use crate::support::wire::{BROKER, FETCH_VERSION, TOPIC, Wire, batch, fetch_request};
use crate::support::{commits, eventually, fresh_name, heartbeats};

/// Every name and value that a client without ACLs must not learn begins with this.
pub(super) const HIDDEN: &str = "hidden";
/// A user with a password, an ACL and a quota.
pub(super) const BYSTANDER: &str = "hidden-user";
/// The standalone broker.
pub(super) const NODE: i32 = 1;
/// No transaction times out during a test.
const TIMEOUT_MS: i32 = 900_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Setup {
    /// A topic with one record, and an empty group with an offset for it.
    Usual,
    NoTopic,
    /// The group also has a member.
    Member,
    /// The group also has a member with KIP-848's protocol.
    Consumer,
    /// The group is an empty share group, whose start offset is after the record.
    ShareGroup,
    /// That group also has a member.
    ShareMember,
    /// The user also has an ACL.
    Acl,
    /// The transactional id also has a producer.
    Producer,
    /// That producer has an open transaction, with a record in the topic and with the group.
    Transaction,
}

pub(super) struct Scene {
    /// Of the topic, the group, the transactional id and the user.
    pub name: String,
    pub id: Uuid,
    pub member: StrBytes,
    pub generation: i32,
    pub producer: Instance,
    pub log_dir: PathBuf,
}

/// Creates what all scenes share.
pub(super) fn populate(admin: &mut Wire) {
    admin.create_user(BYSTANDER, "password");
    admin.set_acls(BYSTANDER, &[allow(BYSTANDER, Operation::Read, Kind::Topic, "hidden-topic")]);
    admin.set_quota(&[("user", Some(BYSTANDER))], "producer_byte_rate", Some(1e6));
    eventually(LIMIT, "groups are served", || {
        admin.ask(&requests::find_group_coordinator("g"), 3);
        admin.committed("g", "t").ok()
    });
    admin.start_instance("hidden-id", TIMEOUT_MS);
}

impl Scene {
    /// A scene of which nothing exists.
    pub(super) fn imagined(broker: &Broker) -> Self {
        let (name, member) = (fresh_name(HIDDEN), StrBytes::default());
        let producer = Instance::unknown(&name);
        Self { name, id: Uuid::new_v4(), member, generation: 1, producer, log_dir: broker.data_dir() }
    }

    pub(super) fn create(broker: &Broker, admin: &mut Wire, setup: Setup) -> Self {
        let mut scene = Self::imagined(broker);
        let name = scene.name.clone();
        if setup == Setup::NoTopic {
            return scene;
        }
        scene.id = admin.create_topic(&name, 1, 1).topic_id;
        assert_eq!(admin.produce(&name, 0, -1, batch(&[b"hidden-record"])).error_code, 0);
        let stored = match setup {
            Setup::ShareGroup | Setup::ShareMember => {
                admin.ask(&requests::alter_share_offsets(&name, &name, [(0, 1)]), 0).error_code
            }
            _ => admin.commit(&commits::commit(&name, &name, 0..1, 1, "hidden-note")),
        };
        assert_eq!(stored, 0);
        match setup {
            Setup::ShareMember => {
                assert_eq!(admin.ask(&requests::join_share_group(&name, "hidden-member", &[&name]), 1).error_code, 0)
            }
            Setup::Member => scene.join(admin),
            Setup::Consumer => {
                assert_eq!(admin.ask(&heartbeats::join(&name, "hidden-member", &[&name]), 1).error_code, 0)
            }
            Setup::Acl => admin.set_acls(&name, &[scene.acl(&name, (Operation::Read, Kind::Topic))]),
            Setup::Producer | Setup::Transaction => scene.producer = admin.start_instance(&name, TIMEOUT_MS),
            Setup::Usual | Setup::NoTopic | Setup::ShareGroup => {}
        }
        if setup == Setup::Transaction {
            admin.begin(&scene.producer, &name, 0, b"hidden-record");
            assert_eq!(admin.ask(&scene.producer.add_offsets(&name), 3).error_code, 0);
        }
        scene
    }

    fn join(&mut self, admin: &mut Wire) {
        let joined = admin.ask(&self.join_request(), 3);
        (self.member, self.generation) = (joined.member_id, joined.generation_id);
        let share = SyncGroupRequestAssignment::default().with_member_id(self.member.clone());
        let share = share.with_assignment(Bytes::from_static(b"hidden-assignment"));
        assert_eq!(admin.ask(&self.sync_request().with_assignments(vec![share]), 3).error_code, 0);
    }

    pub(super) fn join_request(&self) -> JoinGroupRequest {
        requests::join_group(&self.name, "test", "p", Bytes::new())
            .with_session_timeout_ms(300_000)
            .with_rebalance_timeout_ms(30_000)
    }

    pub(super) fn sync_request(&self) -> SyncGroupRequest {
        requests::sync_group(&self.name, &self.member, self.generation)
            .with_protocol_type(Some(text("test")))
            .with_protocol_name(Some(text("p")))
    }

    pub(super) fn topic(&self) -> TopicName {
        topic_name(&self.name)
    }

    pub(super) fn group(&self) -> GroupId {
        GroupId(text(&self.name))
    }

    pub(super) fn acl(&self, user: &str, (operation, kind): Grant) -> AclCreation {
        allow(user, operation, kind, if kind == Kind::Cluster { CLUSTER } else { &self.name })
    }

    /// All that a request about this scene could change.
    pub(super) fn state(&self, admin: &mut Wire) -> Vec<String> {
        let name = self.name.as_str();
        let topics = admin.ask(&requests::metadata_of_all_topics(), 12).topics;
        let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let parts: [&dyn Debug; 12] = [
            &partitions,
            &admin.ask(&fetch_request(name, [0], 0, 1 << 20), FETCH_VERSION),
            &admin.describe_configs((TOPIC, name), Some(&["retention.ms"])),
            &admin.describe_configs((BROKER, &NODE.to_string()), Some(&["max.connections"])),
            &admin.committed(name, name),
            &admin.ask(&requests::describe_group(name), 5),
            &admin.ask(&requests::describe_share_group(name), 1),
            &admin.ask(&requests::describe_all_share_offsets(name), 0),
            &admin.transaction_of(&self.producer),
            &admin.acl_count(name),
            &admin.ask(&access::describe_user(name), 0),
            &admin.ask(&access::describe_quotas(&[("user", Some(name))]), 1),
        ];
        parts.iter().map(|part| format!("{part:?}")).collect()
    }
}

/// The requests of one case in one version, and their responses.
pub(super) struct Call<'a> {
    pub wire: &'a mut Wire,
    pub version: i16,
    pub scene: &'a Scene,
    pub requests: String,
    pub responses: String,
}

impl<'a> Call<'a> {
    pub(super) fn new(wire: &'a mut Wire, version: i16, scene: &'a Scene) -> Self {
        Self { wire, version, scene, requests: String::new(), responses: String::new() }
    }

    pub(super) fn run(&mut self, case: &Case) -> Option<i16> {
        (case.ask)(self)
    }

    pub(super) fn ask<R: Request<Response: Debug> + Debug>(&mut self, request: &R) -> Option<R::Response> {
        self.requests += &format!("{request:?}");
        let response = self.wire.try_ask(request, self.version)?;
        self.responses += &format!("{response:?}");
        Some(response)
    }
}

impl fmt::Display for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{}\n{}", self.requests, self.responses)
    }
}
