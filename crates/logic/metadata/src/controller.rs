//! The controller's decisions: each takes a client's request and the image, and returns the changes to propose and the
//! answer for the client.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the changes of a decision can be applied, in order, to the image that the decision was based on; a
//! decision has several changes only if a single `Change` cannot hold everything; an item that fails changes nothing,
//! and does not affect the other items of its request.
//! *Not here*: when a decision takes effect (the node answers once it is committed and every subscriber has
//! acknowledged it), Kafka's error codes (api).
//! *Why* the order of the checks and the texts of the errors are Kafka's: users' tools and tests match on them.
//! Source: Kafka 4.1, `ReplicationControlManager`, `ConfigurationControlManager`, `ControllerApis`.

use std::collections::BTreeSet;
use std::time::Duration;

use model::injected::InjectedFaults;

use crate::change::{Action, Change};
use crate::image::Configs;

mod access;
mod adopt;
pub mod balancer;
mod brokers;
mod capacity;
mod configs;
mod defaults;
mod deletion;
mod directories;
mod disk_pace;
mod drain;
mod elections;
pub mod group_configs;
mod hand_over;
mod isr;
mod liveness;
mod lost;
mod members;
mod names;
mod offline;
mod offsets_topic;
mod partitions;
mod placement;
mod raise;
mod reassign;
mod refusals;
mod restore;
mod rounds;
mod seats;
mod standing;
mod store;
mod succession;
mod tier_configs;
mod tiers;
mod topics;
mod transactions_topic;
mod unclean;
mod upgrade;
mod voters;

pub use access::{AccessError, CredentialAlteration, QuotaAlteration};
pub use access::{alter_credentials, alter_quotas, check_acl, create_acls, delete_acls};
pub use adopt::{AdoptedLog, adopt_log, is_kept_as_adopted};
pub(crate) use brokers::{AllocateProducerIdsError, RegisterBrokerError};
pub use brokers::{
    BrokerRegistration, ProducerIdBlock, allocate_producer_ids, fence_brokers, recompute_leaders, register_broker,
};
pub use brokers::{HeartbeatReply, IncarnationError, heartbeat};
pub use configs::alter_configs;
pub use configs::{AlterConfigsError, ConfigAlteration, ConfigOperation, ConfigTarget, ConfigVerb};
pub use defaults::{CLUSTER_WIDE, ElectionConfigs, declare_defaults, declare_settings};
pub use deletion::{DeleteTopicError, DeletedTopic, TopicRef};
pub use deletion::{delete_topics, hide_topics, make_room, purge_topics, undelete_topic, without_hidden_replicas};
pub use directories::{MissingLog, can_do_without, release_replica, report_missing_logs};
pub use disk_pace::{DiskAdvice, DiskPace};
pub use elections::elect_leaders;
pub use elections::{
    BALANCED_AT_ONCE_MAX, ElectLeaderError, ElectLeadersOutcome, Election, PartitionName, relieve_demoted,
};
pub use hand_over::{hand_over, hand_over_replicas, relieve_cut_off};
pub use isr::{Admission, alter_isr};
pub use liveness::Liveness;
pub use lost::{report_lost_replicas, step_down};
pub use members::{Applicant, Claim, MembersError, check_member, join, unregister_broker};
pub use names::{
    CLUSTER_METADATA, CONSUMER_OFFSETS, TRANSACTION_STATE, has_coordinators, is_internal_topic, topic_name_fault,
};
pub use offline::{FailedLog, hand_over_damaged, report_failed_logs, report_repaired_logs};
pub use offsets_topic::{OffsetsTopic, create_offsets_topic, keeps_offsets, offsets_topic};
pub use partitions::create_partitions;
pub use partitions::{CreatePartitionsError, PartitionIncrease};
pub use raise::raise_old_metadata;
pub use reassign::{ReassignError, Reassignment, advance_reassignments, reassign_partitions};
pub use refusals::Refusals;
pub use restore::Restored;
pub use rounds::ElectionRounds;
pub use seats::{CrowdedVotes, VoterGap, approach_voter_goal, voter_gaps};
pub use standing::Standings;
pub use store::{end_adoptions, relieve_storeless, set_store};
pub use tier_configs::{COPY_DISABLE, DELETE_ON_DISABLE, STORE};
pub use tiers::{TierCommit, commit_tiers, date_purges, forget_tier};
pub use topics::{CreateTopicError, CreatedTopic, ManualAssignment};
pub use topics::{NewTopic, create_topics};
pub use transactions_topic::{TransactionsTopic, create_transactions_topic, transactions_topic};
pub use unclean::{LogEnd, ReplicaLog, ReplicaReport};
pub use upgrade::{Build, raise_level, raise_level_if_due};
pub(crate) use voters::BindVoterError;
pub use voters::{bind_voter, set_vote};

/// Maximum number of partitions that one request may create (Kafka's `MAX_PARTITIONS_PER_BATCH`).
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;

/// The settings that decisions depend on, and the functions that validate configs.
#[derive(Clone, Copy)]
pub struct Rules {
    /// `num.partitions`.
    pub partitions_default: i32,
    /// `default.replication.factor`.
    pub replication_factor_default: i16,
    /// `min.insync.replicas` for topics that do not set it.
    pub min_insync_replicas_default: usize,
    /// The defaults that clients have set for all brokers; see [`Rules::under`].
    pub changed: ElectionConfigs,
    /// A broker that sends nothing for this long is fenced.
    pub session: Duration,
    /// How often leadership is moved back to preferred leaders; `None`: never.
    pub balance_interval: Option<Duration>,
    pub balancer: balancer::BalancerSettings,
    /// The memory of the broker that has the least, as far as the controller knows.
    pub memory_bytes: u64,
    pub check_topic_config: ConfigCheck,
    /// Checks all configs of a topic together.
    pub check_topic_configs: fn(&Configs) -> Result<(), String>,
    pub check_broker_config: ConfigCheck,
    pub group_bounds: group_configs::GroupBounds,
    /// The default of a config whose type is a list; `None` for other types.
    pub list_default: fn(&str) -> Option<&'static str>,
    /// Faults that the simulator injects into decisions.
    pub injected: InjectedFaults,
}

/// Checks a config's name and value; the error says why it is refused.
pub type ConfigCheck = fn(&str, &str) -> Result<(), String>;

impl std::fmt::Debug for Rules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Rules { partitions_default, replication_factor_default, .. } = self;
        write!(f, "Rules {{ partitions: {partitions_default}, replication factor: {replication_factor_default} }}")
    }
}

/// The changes to propose, and the answer for the client once they take effect.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<T> {
    pub outcome: T,
    /// In order; empty if nothing changes.
    pub changes: Vec<Change>,
}

impl<T> Decision<T> {
    fn nothing(outcome: T) -> Decision<T> {
        Decision { outcome, changes: Vec::new() }
    }

    fn propose(outcome: T, action: Action) -> Decision<T> {
        Decision { outcome, changes: vec![Change::new(action)] }
    }

    /// Converts the outcome with `form`, and keeps the changes.
    pub fn map<U>(self, form: impl FnOnce(T) -> U) -> Decision<U> {
        Decision { outcome: form(self.outcome), changes: self.changes }
    }
}

fn duplicates<'a, T: Ord + 'a>(items: impl Iterator<Item = &'a T>) -> BTreeSet<&'a T> {
    let mut seen = BTreeSet::new();
    items.filter(|item| !seen.insert(*item)).collect()
}

#[cfg(test)]
mod tests;
