//! All limits of this crate that are not configurable.

/// Maximum number of members in a group, including pending members, regardless of `group.max.size`.
pub(crate) const MEMBERS: usize = 5_000;

/// Maximum total size of the strings and metadata of a group's members.
pub(crate) const MEMBER_BYTES: usize = 16 << 20;

/// Maximum number of protocols per member. Real clients send one to three.
pub(crate) const PROTOCOLS: usize = 100;

/// Maximum length of a string in a request. The log format allows 32,767 bytes, and a member id combines two strings.
pub const TEXT_BYTES: usize = 16_000;

/// Maximum time that a new member's join may stay parked. Before JoinGroup version 4, a joining client does not know
/// its member id yet, so a client that times out and retries leaves an orphaned member in the group.
pub(crate) const NEW_MEMBER_JOIN_MS: i64 = 300_000;

/// Minimum timeout for the join and sync phases, even if a client requests less. Clients cannot respond any faster.
pub(crate) const MIN_REBALANCE_MS: i32 = 1_000;

/// Maximum number of groups whose deadlines one `on_timer` call handles.
pub(crate) const GROUPS_PER_TIMER: usize = 256;

/// Maximum number of groups plus offsets that one cleanup step examines. The step's last group may exceed the limit.
pub(crate) const OFFSETS_PER_CLEANUP: usize = 10_000;

/// Size limit for a batch of tombstones. A batch may exceed it by one record.
pub(crate) const TOMBSTONE_BYTES: usize = 256 << 10;

/// Delay before retrying a refused batch that no client is waiting for.
pub(crate) const RETRY_MS: i64 = 5_000;

/// Maximum charge for the members of one KIP-848 group. It also bounds the input of the assignor.
pub(crate) const CONSUMER_GROUP_BYTES: usize = 64 << 20;

/// Size limit for the targets in one batch, well below `max.message.bytes`. A batch may exceed it by one record.
pub(crate) const TARGET_BYTES: usize = 256 << 10;

/// The largest estimate of a batch with which a KIP-848 group becomes classic, below `max.message.bytes`.
pub(crate) const CLASSIC_CONVERSION_BYTES: usize = 960 << 10;

/// After a run the assignor pauses one millisecond for this many partitions, members and subscribed topics.
pub(crate) const ASSIGNED_PER_PAUSE_MS: u64 = 100;

/// The longest pause of the assignor, which is Kafka's only one.
pub(crate) const ASSIGNOR_PAUSE_MS: u64 = 1_000;

/// Minimum time between two resolutions of a regular expression that find no change.
pub(crate) const REGEX_PAUSE_MS: u64 = 1_000;

/// The heartbeat interval of a small KIP-848 group while its partitions move.
pub(crate) const SHORT_HEARTBEAT_MS: i32 = 200;

/// Maximum number of ranges in the progress of a share group in one partition. Its record then takes about 300 KB.
pub const UNFINISHED_RANGES_MAX: usize = 16_384;

/// Size limit for a batch of share groups' records. A batch may exceed it by one progress, or by one member's records.
pub(crate) const SHARE_BATCH_BYTES: usize = 256 << 10;

/// An upper bound for the record of a share group's topic, without the group id.
pub(crate) const SHARE_TOPIC_RECORD_BYTES: usize = 48;
