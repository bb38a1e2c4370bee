//! The metadata level determines which commands the metadata log may contain and which fields snapshots may contain.
//!
//! *Which core*: metadata.
//! *Invariants*: the level is a finalised feature of the image. The controller raises it once every registered broker
//! runs and supports a higher level; it never falls. Nothing is written that the current level does not include, so
//! until the level rises, every broker can go back to its old build. The other brokers refuse a broker that does not
//! support the current level.
//!
//! | level | adds |
//! |---|---|
//! | 1 | the first release, whose images have no level |
//! | 2 | no commands; no broker of the first release is left |
//! | 3 | no commands; every broker coordinates consumer groups |
//! | 4 | no commands; every broker compacts logs, and topics can enable it |
//! | 5 | topics can be renamed, and their directories can have other names than the topics |
//! | 6 | `__consumer_offsets` is compacted; unclean elections and brokers' defaults are recorded; leaders step down; partitions have a budget; partitions and brokers have strides; replicas can be reassigned; brokers join and leave; replicas can be asynchronous |
//! | 7 | users' SCRAM credentials, ACLs and client quotas |
//! | 8 | transactions and `__transaction_state`; groups of KIP-848, and configs of groups |
//! | 9 | brokers' settings that delete are recorded; a deleted topic is hidden before it is purged; quotas of request time and of mutations; segments are reused; more limits on connections are dynamic; topics can be tiered; topics can import records |
//! | 10 | ACLs can have subnets; leader epochs go on from one topic of a name to the next; a topic that is undeleted under another name gets a new id; groups keep the offsets of hidden topics; the store and the flaws of tiers are recorded; `replica.lag.slow.ms` is dynamic |
//! | 11 | share groups, their records in `__consumer_offsets`, and their configs |
//! | 12 | brokers can be demoted; topics can be pinned; an operator's choice of the voters is recorded |

pub const FEATURE: &str = "chronik.version";
/// The level of a cluster whose image has no level.
pub const FIRST: u32 = 1;
/// From this level on, every broker coordinates consumer groups.
pub const GROUPS: u32 = 3;
/// From this level on, every broker compacts logs. A broker without compaction would delete records of compacted topics
/// by age.
pub const COMPACTION: u32 = 4;
/// From this level on, a topic can be renamed, and another topic can get its old name.
pub const RENAMING: u32 = 5;
/// From this level on, `__consumer_offsets` is compacted. Earlier builds rewrite and trim it, and reset its policy.
pub const COMPACTED_OFFSETS: u32 = 6;
/// From this level on, every controller records unclean elections, and replaces a leader that steps down. Replicas need
/// both to defend their records against a broker that was restored from an older copy.
pub const RESTORES: u32 = 6;
/// From this level on, the metadata holds the replication defaults of each broker.
pub const DEFAULTS: u32 = 6;
/// From this level on, every broker can decode the controller's refusal of partitions that exceed the memory budget.
pub const BUDGETS: u32 = 6;
/// From this level on, every broker uses strides to find the shard of a partition, its own and a leader's.
pub const STRIDES: u32 = 6;
/// From this level on, every broker knows which replicas of a partition are being added or removed.
pub const REASSIGNMENT: u32 = 6;
/// From this level on, the members of the metadata group can change.
pub const MEMBERS: u32 = 6;
/// From this level on, the metadata keeps the number and the sites of the voters after one of them was removed.
pub const VOTER_GOAL: u32 = 9;
/// From this level on, a broker keeps replicas outside the directory with its metadata. Earlier builds would not find
/// them, and earlier controllers cannot be told that they are gone.
pub const DIRECTORIES: u32 = 6;
/// From this level on, brokers report their load, can be drained, and are balanced.
pub const BALANCE: u32 = 6;
/// From this level on, every broker supplies batches for repairs, and knows the topic config with which an operator
/// accepts the loss of records.
pub const REPAIR: u32 = 6;
/// From this level on, every broker knows which replicas are asynchronous.
pub const SITES: u32 = 6;
/// From this level on, the metadata holds credentials, ACLs and quotas. Earlier builds would drop them.
pub const SECURITY: u32 = 7;
/// From this level on, every broker knows markers. Earlier builds would serve aborted records as committed ones.
pub const TRANSACTIONS: u32 = 8;
/// From this level on, every broker coordinates groups of KIP-848, and the metadata holds their configs.
pub const CONSUMER_GROUPS: u32 = 8;
/// From this level on, the metadata holds each broker's settings that delete.
pub const DELETING_SETTINGS: u32 = 9;
/// From this level on, the deletion of a topic can be undone.
pub const UNDELETE: u32 = 9;
/// From this level on, every broker reports its logs for an unclean election, and gives up a lost replica for one.
pub const LONGEST_LOG: u32 = 9;
/// From this level on, the metadata holds the ids of its history and of the controllers' terms.
pub const HISTORIES: u32 = 9;
/// From this level on, the metadata remembers which topics were deleted last.
pub const DELETIONS: u32 = 9;
/// From this level on, the metadata holds quotas of request time and of mutations. Earlier builds cannot read them.
pub const WORK_QUOTAS: u32 = 9;
/// From this level on, busy logs overwrite deleted segments. Earlier builds would not find the records in such a file.
pub const REUSE: u32 = 9;
/// From this level on, `replica-directories` may have a supplement. Earlier builds would not read it.
pub const SUPPLEMENTS: u32 = 9;
/// From this level on, the limits on connections by address and by rate are dynamic. Earlier builds would ignore changes.
pub const CONNECTION_LIMITS: u32 = 9;
/// From this level on, the metadata holds tiers. Earlier builds would take the local records for all that there are.
pub const TIERING: u32 = 9;
/// From this level on, topics can import records. Earlier builds would append an import at other offsets.
pub const IMPORTS: u32 = 9;
/// From this level on, ACLs can have subnets. Earlier builds store them, but match no client with them.
pub const SUBNETS: u32 = 10;
/// From this level on, a topic begins above the leader epochs of earlier topics with its name, and a new name gives it a
/// new id. Earlier builds would drop both from their snapshots, and remove the offsets of hidden topics.
pub const SUCCESSORS: u32 = 10;
/// From this level on, a topic that becomes tiered gets new leader epochs. Earlier builds would keep the old ones.
pub const TIERING_EPOCHS: u32 = 10;
/// From this level on, the metadata knows its store and the flaws of tiers, and manifests have heads and volumes. Earlier
/// builds would drop the first two, leave outdated heads, and take a volume for damage.
pub const KNOWN_STORE: u32 = 10;
/// From this level on, `replica.lag.slow.ms` is dynamic. Earlier builds would ignore changes.
pub const SLOW_FOLLOWERS: u32 = 10;
/// From this level on, every broker serves share groups. Earlier builds would not load their records.
pub const SHARE_GROUPS: u32 = 11;
/// From this level on, brokers can be demoted. Earlier controllers would give them their leaderships back.
pub const DEMOTION: u32 = 12;
/// From this level on, the metadata knows which topics and voters an operator has chosen. Earlier builds would drop both.
pub const CHOICES: u32 = 12;
/// The newest level that this build supports.
pub const NEWEST: u32 = 12;
