//! Reads the group's state for tools and for the expiry of offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{CONSUMER, Group, Phase};
use crate::{Assigned, DescribedGroup, DescribedMember, GroupType, ListedGroup, MemberStatus, subscription};

/// The topics that the group consumes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Subscriptions {
    Topics(BTreeSet<Arc<str>>),
    /// A member's subscription cannot be read: the group may consume any topic.
    Unknown,
    /// The group has members, but its protocol type does not reveal which topics they consume.
    Private,
}

impl Subscriptions {
    /// Whether the group may consume the topic.
    pub(crate) fn include(&self, topic: &str) -> bool {
        match self {
            Subscriptions::Topics(topics) => topics.contains(topic),
            Subscriptions::Unknown | Subscriptions::Private => true,
        }
    }
}

/// When an offset's retention period starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnusedSince {
    Commit,
    Timestamp(i64),
    /// The commit or this time, whichever is later.
    CommitOr(i64),
}

impl Group {
    pub(crate) fn describe(&self) -> DescribedGroup {
        let is_stable = matches!(self.phase, Phase::Stable { .. });
        let protocol = self.protocol.clone().filter(|_| is_stable).unwrap_or_default();
        let members = self.members.iter().map(|member| DescribedMember {
            member_id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: if is_stable { member.metadata(&protocol) } else { Bytes::new() },
            assignment: if is_stable { member.assignment.clone() } else { Bytes::new() },
        });
        let members = members.collect();
        DescribedGroup { state: self.state(), protocol_type: self.protocol_type.clone(), protocol, members }
    }

    pub(crate) fn member_statuses(&self) -> Vec<MemberStatus> {
        let is_known = matches!(self.phase, Phase::Stable { .. }) && *self.protocol_type == *CONSUMER;
        let members = self.members.iter().map(|member| MemberStatus {
            member_id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            assigned: if is_known { Assigned::Classic(member.assignment.clone()) } else { Assigned::Unknown },
        });
        members.collect()
    }

    pub(crate) fn list(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            group_type: GroupType::Classic,
            protocol_type: self.protocol_type.clone(),
            state: self.state(),
        }
    }

    pub(crate) fn subscriptions(&self) -> Subscriptions {
        if !self.members.is_empty() && *self.protocol_type != *CONSUMER {
            return Subscriptions::Private;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.iter() {
            // Until a protocol is selected, any will do: clients subscribe to the same topics in each.
            let selected = member.protocols.iter().find(|known| Some(&known.name) == self.protocol.as_ref());
            let metadata = selected.or(member.protocols.first()).map_or(&[][..], |known| &known.metadata);
            let Ok(subscribed) = subscription::topics(metadata) else { return Subscriptions::Unknown };
            topics.extend(subscribed.into_iter().map(Arc::from));
        }
        Subscriptions::Topics(topics)
    }

    /// Returns when the retention period of the group's offsets starts. Returns `None` during a rebalance, when no
    /// offset expires.
    pub(crate) fn unused_since(&self) -> Option<UnusedSince> {
        match self.phase {
            Phase::Empty if self.protocol_type.is_empty() || self.state_timestamp_ms < 0 => Some(UnusedSince::Commit),
            Phase::Empty => Some(UnusedSince::Timestamp(self.state_timestamp_ms)),
            Phase::Stable { .. } => Some(UnusedSince::Commit),
            Phase::Preparing { .. } | Phase::Completing { .. } => None,
        }
    }
}
