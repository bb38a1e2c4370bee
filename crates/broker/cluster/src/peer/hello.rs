//! The first frame in each direction of a connection between brokers: the sender, its cluster, and the connection's
//! purpose.
//!
//! *Which core*: any. *Invariants*: a hello has at most [`HELLO_BYTES_MAX`] bytes; decoding one gives a complete hello
//! or an error.
//! *Why* separate prost messages beside the types: later versions can add fields, and this file shows the format.

use model::{BrokerEpoch, BrokerId, Id};
use prost::Message;
use uuid::Uuid;

use crate::peer::status::NodeStatus;
use crate::peer::supported::Supported;

/// The format of a hello. The messages after it have separate versions ([`Supported`]).
pub const PEER_FORMAT: u32 = 1;
pub const HELLO_BYTES_MAX: usize = 4 << 10;
/// As [`Hello::to`] of a connection for [`Purpose::Bootstrap`]: whichever broker listens there, even the sender.
pub const ANY_BROKER: BrokerId = BrokerId(-1);

/// What the connecting broker sends first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// [`PEER_FORMAT`] of the sender's build.
    pub format: u32,
    /// The sender's cluster; `None` if it does not belong to one yet.
    pub cluster_id: Option<String>,
    pub node: BrokerId,
    pub directory_id: Uuid,
    /// The sender's broker epoch, if it is registered.
    pub broker_epoch: Option<BrokerEpoch>,
    /// The broker that the sender wants to reach.
    pub to: BrokerId,
    pub purpose: Purpose,
    pub supports: Supported,
    /// Only on connections for raft. Without it, the sender is an initial voter.
    pub introduction: Option<Introduction>,
}

/// What a member tells of itself, because a peer that has missed its admission must still be able to follow it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Introduction {
    #[prost(uint64, tag = "1")]
    pub raft_id: u64,
    /// The address of its peer listener.
    #[prost(string, tag = "2")]
    pub host: String,
    #[prost(uint32, tag = "3")]
    pub port: u32,
    /// Whether its image has its data directory. That of an initial voter which started late is recorded only then.
    #[prost(bool, tag = "4")]
    pub is_bound: bool,
    /// See [`NodeStatus::process_id`].
    #[prost(fixed64, tag = "55")]
    pub process_id: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Raft messages of the metadata group, sent only by the connecting broker.
    Raft,
    /// Metadata requests, and their answers.
    Control,
    /// Questions and answers with which brokers create or join a cluster.
    Bootstrap,
    /// Replication from one of the leader's shards to one of the follower's shards.
    Replication {
        from_shard: u32,
        to_shard: u32,
        /// Whether the leader may send consumers to this follower.
        serves_reads: bool,
    },
    /// Requests for the records that a damaged replica lacks, and their answers.
    Repair { to_shard: u32 },
    /// Calls between the coordinators of transactions and the leaders of partitions.
    Calls { to_shard: u32 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HelloReply {
    Welcome(Welcome),
    /// The peer refuses the connection, and closes it.
    Refused(Refusal),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: String,
    /// `None`: a later attempt may succeed.
    pub dismissal: Option<Dismissal>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dismissal {
    /// It is no member in the sender's metadata.
    Removed(Option<Box<NodeStatus>>),
    /// As `Removed`, but its broker is a member with another data directory.
    Replaced(Box<NodeStatus>),
    /// Another process runs with a copy of its data directory, and was there first.
    Duplicate,
}

impl From<String> for Refusal {
    fn from(reason: String) -> Refusal {
        Refusal { reason, dismissal: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// [`PEER_FORMAT`] of the sender's build.
    pub format: u32,
    /// The sender's cluster; `None` if it does not belong to one yet.
    pub cluster_id: Option<String>,
    pub node: BrokerId,
    pub directory_id: Uuid,
    /// What the sender's build supports.
    pub supports: Supported,
    /// Only on connections for [`Purpose::Bootstrap`], from a member whose metadata is open.
    pub status: Option<Box<NodeStatus>>,
}

/// Bytes that are neither a hello nor an answer to one.
#[derive(Debug, thiserror::Error)]
#[error("no hello: {0}")]
pub struct InvalidHello(String);

#[derive(Clone, PartialEq, prost::Message)]
struct HelloRecord {
    #[prost(uint32, tag = "1")]
    format: u32,
    /// Encoded right after `format`, at a fixed position, so that tools that monitor or partition the network can tell
    /// connections apart.
    #[prost(oneof = "PurposeRecord", tags = "2, 3, 4, 5, 40, 41")]
    purpose: Option<PurposeRecord>,
    #[prost(string, optional, tag = "6")]
    cluster_id: Option<String>,
    #[prost(int32, tag = "7")]
    node: i32,
    #[prost(message, required, tag = "8")]
    directory_id: Id,
    #[prost(int64, optional, tag = "9")]
    broker_epoch: Option<i64>,
    #[prost(int32, tag = "10")]
    to: i32,
    #[prost(message, required, tag = "11")]
    supports: SupportedRecord,
    #[prost(message, optional, tag = "12")]
    introduction: Option<Introduction>,
}

/// The encoding of [`Supported`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct SupportedRecord {
    #[prost(uint32, tag = "1")]
    oldest_version: u32,
    #[prost(uint32, tag = "2")]
    newest_version: u32,
    #[prost(uint32, tag = "3")]
    metadata_level: u32,
    #[prost(uint64, optional, tag = "4")]
    memory_bytes: Option<u64>,
    #[prost(bool, tag = "5")]
    holds_upgrade: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Oneof)]
enum PurposeRecord {
    #[prost(bool, tag = "2")]
    Raft(bool),
    #[prost(bool, tag = "3")]
    Control(bool),
    #[prost(bool, tag = "4")]
    Bootstrap(bool),
    #[prost(message, tag = "5")]
    Replication(ReplicationRecord),
    #[prost(uint32, tag = "40")]
    Repair(u32),
    #[prost(uint32, tag = "41")]
    Calls(u32),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct ReplicationRecord {
    #[prost(uint32, tag = "1")]
    from_shard: u32,
    #[prost(uint32, tag = "2")]
    to_shard: u32,
    // Tag 3 is retired.
    #[prost(bool, tag = "4")]
    serves_reads: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HelloReplyRecord {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(string, optional, tag = "2")]
    refused: Option<String>,
    #[prost(string, optional, tag = "3")]
    cluster_id: Option<String>,
    #[prost(int32, tag = "4")]
    node: i32,
    #[prost(message, optional, tag = "5")]
    directory_id: Option<Id>,
    #[prost(message, required, tag = "6")]
    supports: SupportedRecord,
    #[prost(bool, tag = "7")]
    is_removed: bool,
    #[prost(message, optional, boxed, tag = "55")]
    status: Option<Box<NodeStatus>>,
    #[prost(bool, tag = "56")]
    is_duplicate: bool,
    #[prost(bool, tag = "57")]
    is_replaced: bool,
}

impl SupportedRecord {
    fn of(supported: &Supported) -> SupportedRecord {
        let Supported { oldest_version, newest_version, metadata_level, memory_bytes, holds_upgrade } = *supported;
        SupportedRecord { oldest_version, newest_version, metadata_level, memory_bytes, holds_upgrade }
    }

    fn read(self) -> Supported {
        let SupportedRecord { oldest_version, newest_version, metadata_level, memory_bytes, holds_upgrade } = self;
        Supported { oldest_version, newest_version, metadata_level, memory_bytes, holds_upgrade }
    }
}

impl Hello {
    pub fn to_bytes(&self) -> Vec<u8> {
        let purpose = match self.purpose {
            Purpose::Raft => PurposeRecord::Raft(true),
            Purpose::Control => PurposeRecord::Control(true),
            Purpose::Bootstrap => PurposeRecord::Bootstrap(true),
            Purpose::Repair { to_shard } => PurposeRecord::Repair(to_shard),
            Purpose::Calls { to_shard } => PurposeRecord::Calls(to_shard),
            Purpose::Replication { from_shard, to_shard, serves_reads } => {
                PurposeRecord::Replication(ReplicationRecord { from_shard, to_shard, serves_reads })
            }
        };
        let record = HelloRecord {
            format: self.format,
            cluster_id: self.cluster_id.clone(),
            node: self.node.0,
            directory_id: self.directory_id.into(),
            broker_epoch: self.broker_epoch.map(|epoch| epoch.0),
            to: self.to.0,
            purpose: Some(purpose),
            supports: SupportedRecord::of(&self.supports),
            introduction: self.introduction.clone(),
        };
        record.encode_to_vec()
    }

    /// Decodes the body of a frame.
    ///
    /// # Errors
    /// The body is not a hello, or its purpose is unknown to this build.
    pub fn from_bytes(bytes: &[u8]) -> Result<Hello, InvalidHello> {
        let record = HelloRecord::decode(bytes).map_err(|error| InvalidHello(error.to_string()))?;
        let purpose =
            match record.purpose.ok_or_else(|| InvalidHello("it is for nothing that this build knows".into()))? {
                PurposeRecord::Raft(_) => Purpose::Raft,
                PurposeRecord::Control(_) => Purpose::Control,
                PurposeRecord::Bootstrap(_) => Purpose::Bootstrap,
                PurposeRecord::Repair(to_shard) => Purpose::Repair { to_shard },
                PurposeRecord::Calls(to_shard) => Purpose::Calls { to_shard },
                PurposeRecord::Replication(ReplicationRecord { from_shard, to_shard, serves_reads }) => {
                    Purpose::Replication { from_shard, to_shard, serves_reads }
                }
            };
        Ok(Hello {
            format: record.format,
            cluster_id: record.cluster_id,
            node: BrokerId(record.node),
            directory_id: record.directory_id.into(),
            broker_epoch: record.broker_epoch.map(BrokerEpoch),
            to: BrokerId(record.to),
            purpose,
            supports: record.supports.read(),
            introduction: record.introduction,
        })
    }
}

impl HelloReply {
    pub fn to_bytes(&self) -> Vec<u8> {
        let record = match self {
            HelloReply::Refused(Refusal { reason, dismissal }) => HelloReplyRecord {
                format: PEER_FORMAT,
                refused: Some(reason.clone()),
                is_removed: matches!(dismissal, Some(Dismissal::Removed(_) | Dismissal::Replaced(_))),
                is_replaced: matches!(dismissal, Some(Dismissal::Replaced(_))),
                is_duplicate: *dismissal == Some(Dismissal::Duplicate),
                status: match dismissal {
                    Some(Dismissal::Removed(status)) => status.clone(),
                    Some(Dismissal::Replaced(status)) => Some(status.clone()),
                    Some(Dismissal::Duplicate) | None => None,
                },
                ..HelloReplyRecord::default()
            },
            HelloReply::Welcome(welcome) => HelloReplyRecord {
                format: welcome.format,
                refused: None,
                is_removed: false,
                is_replaced: false,
                is_duplicate: false,
                status: welcome.status.clone(),
                cluster_id: welcome.cluster_id.clone(),
                node: welcome.node.0,
                directory_id: Some(welcome.directory_id.into()),
                supports: SupportedRecord::of(&welcome.supports),
            },
        };
        record.encode_to_vec()
    }

    /// Decodes the body of a frame.
    ///
    /// # Errors
    /// The body is not an answer to a hello.
    pub fn from_bytes(bytes: &[u8]) -> Result<HelloReply, InvalidHello> {
        let record = HelloReplyRecord::decode(bytes).map_err(|error| InvalidHello(error.to_string()))?;
        if let Some(reason) = record.refused {
            let removed = record.is_removed.then_some(match record.status {
                Some(status) if record.is_replaced => Dismissal::Replaced(status),
                status => Dismissal::Removed(status),
            });
            let dismissal = removed.or(record.is_duplicate.then_some(Dismissal::Duplicate));
            return Ok(HelloReply::Refused(Refusal { reason, dismissal }));
        }
        let directory_id = record.directory_id.ok_or_else(|| InvalidHello("it names no data directory".into()))?;
        Ok(HelloReply::Welcome(Welcome {
            format: record.format,
            cluster_id: record.cluster_id,
            node: BrokerId(record.node),
            directory_id: directory_id.into(),
            supports: record.supports.read(),
            status: record.status,
        }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn hello(purpose: Purpose) -> Hello {
        Hello {
            format: PEER_FORMAT,
            cluster_id: Some("a cluster".into()),
            node: BrokerId(0),
            directory_id: Uuid::from_u128(7),
            broker_epoch: Some(BrokerEpoch(0)),
            to: BrokerId(3),
            purpose,
            supports: Supported { holds_upgrade: true, ..Supported::OURS },
            introduction: Some(Introduction {
                raft_id: 9,
                host: "a host".into(),
                port: 1,
                is_bound: true,
                process_id: 5,
            }),
        }
    }

    #[test]
    fn encoded_messages_decode_to_the_same() {
        let streams = [
            Purpose::Replication { from_shard: 0, to_shard: 3, serves_reads: false },
            Purpose::Repair { to_shard: 0 },
            Purpose::Calls { to_shard: 2 },
        ];
        for purpose in [Purpose::Raft, Purpose::Control, Purpose::Bootstrap].into_iter().chain(streams) {
            let said = hello(purpose);
            assert_eq!(Hello::from_bytes(&said.to_bytes()).unwrap(), said);
            let said = Hello { cluster_id: None, broker_epoch: None, ..said };
            assert_eq!(Hello::from_bytes(&said.to_bytes()).unwrap(), said);
        }
        let (node, supports) = (BrokerId(0), Supported::OURS);
        let status = Some(Box::new(NodeStatus { process_id: 5, is_copy: true, ..NodeStatus::default() }));
        let dismissals = [Dismissal::Removed(None), Dismissal::Removed(status.clone()), Dismissal::Duplicate];
        let refusals = dismissals.map(|it| HelloReply::Refused(Refusal { reason: "no".into(), dismissal: Some(it) }));
        let welcome = Welcome { format: 1, cluster_id: None, node, directory_id: Uuid::nil(), supports, status };
        for answer in refusals.into_iter().chain([HelloReply::Welcome(welcome)]) {
            assert_eq!(HelloReply::from_bytes(&answer.to_bytes()).unwrap(), answer);
        }
    }

    #[test]
    fn the_purpose_of_a_connection_has_a_fixed_position() {
        let unknown = Hello { cluster_id: None, broker_epoch: None, ..hello(Purpose::Raft) };
        assert_eq!(hello(Purpose::Raft).to_bytes()[..4], [0x08, 1, 0x10, 1]);
        assert_eq!(unknown.to_bytes()[..4], [0x08, 1, 0x10, 1]);
        assert_eq!(hello(Purpose::Control).to_bytes()[..4], [0x08, 1, 0x18, 1]);
    }

    #[test]
    fn a_hello_with_an_unknown_purpose_is_refused() {
        let mut record = HelloRecord::decode(&hello(Purpose::Raft).to_bytes()[..]).unwrap();
        record.purpose = None;
        assert!(Hello::from_bytes(&record.encode_to_vec()).is_err());
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Hello::from_bytes(&bytes);
            let _ = HelloReply::from_bytes(&bytes);
        }
    }
}
