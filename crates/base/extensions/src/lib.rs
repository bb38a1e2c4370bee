//! Chronik's extensions of Kafka's protocol: the extra data that brokers and our own commands exchange.
//!
//! It all travels in tagged fields of Kafka's requests, so it needs their login and ACLs, and other clients skip it.
//! *Invariants*: a tag never changes its meaning. Ours are far above Kafka's, which count from 0.

pub mod damage;
pub mod deleted;
pub mod import;
pub mod lag;
pub mod load;
pub mod remote;
pub mod restore;
pub mod set_aside;
pub mod stoppable;
pub mod stored_keys;
pub mod trouble;

/// DescribeLogDirs: a list of [`damage::DamagedOffsets`], in JSON.
const DAMAGE_TAG: i32 = 10_040;
/// DescribeLogDirs: an empty field. The directory is at `log.dir.usage.max.percent`.
pub const AT_LIMIT_TAG: i32 = 10_041;
/// DescribeTopicPartitions: the ids of the asynchronous replicas, four bytes each, big-endian.
pub const ASYNCHRONOUS_TAG: i32 = 10_042;
/// DescribeTopicPartitions: the leader epoch that began with the last unclean election, in four bytes, big-endian.
pub const UNCLEAN_EPOCH_TAG: i32 = 10_065;
/// DescribeLogDirs and AlterReplicaLogDirs: see [`set_aside`].
pub const SET_ASIDE_TAG: i32 = 10_070;
/// DescribeLogDirs: a partition's [`remote::Remote`], in JSON.
const REMOTE_TAG: i32 = 10_080;
/// DescribeCluster: a [`restore::Question`] and its answer, in JSON. CreateTopics: the id of the folder to restore.
pub const RESTORE_TAG: i32 = 10_090;
/// Produce, DeleteRecords and DescribeLogDirs: see [`import`].
pub const IMPORT_TAG: i32 = 10_100;
/// AlterUserScramCredentials: see [`stored_keys`].
pub const STORED_KEYS_TAG: i32 = 10_110;
/// DescribeCluster: a [`lag::Question`] and its [`lag::Answer`], in JSON.
pub const LAG_TAG: i32 = 10_170;
/// The tag of the field that carries a [`load::Question`] in a DescribeCluster request, and the [`load::Answer`] in the
/// response. Both are JSON.
pub const LOAD_TAG: i32 = 10_180;
/// DescribeCluster: the balancer's report, in JSON.
pub const BALANCE_TAG: i32 = 17_224;
/// DescribeCluster: a list of [`deleted::DeletedTopic`], in JSON. CreateTopics: undelete. DeleteTopics: purge.
/// DescribeLogDirs, on a directory: its disk needs space, and keeps only deleted topics that [`deleted::fit`].
pub const DELETED_TAG: i32 = 17_250;
/// DescribeCluster: a list of [`trouble::Trouble`], in JSON.
pub const TROUBLES_TAG: i32 = 17_260;
/// DescribeCluster: what the loss of each site, rack and broker would stop, in JSON.
pub const LOSSES_TAG: i32 = 17_270;
