//! Reads the group's state for tools and for the expiry of offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Group, assign};
use crate::catalog::named;
use crate::{Assigned, Catalog, DescribedConsumer, DescribedConsumerGroup, MemberStatus};

impl Group {
    pub(crate) fn describe(&self, catalog: &dyn Catalog) -> DescribedConsumerGroup {
        let members = self.members.values().map(|member| DescribedConsumer {
            member_id: member.id.clone(),
            member_epoch: member.current.member_epoch,
            profile: member.profile.clone(),
            assignment: named(catalog, &member.current.held_by_topic()),
            target: named(catalog, &member.target),
        });
        DescribedConsumerGroup {
            state: self.state(),
            group_epoch: self.group_epoch(),
            assignment_epoch: self.assignment_epoch(),
            assignor: assign::preferred(self.members.values()),
            members: members.collect(),
        }
    }

    pub(crate) fn member_statuses(&self) -> Vec<MemberStatus> {
        let members = self.members.values().map(|member| MemberStatus {
            member_id: member.id.clone(),
            instance_id: member.profile.instance_id.clone(),
            client_id: member.profile.client_id.clone(),
            client_host: member.profile.client_host.clone(),
            assigned: Assigned::Consumer(member.current.clone()),
        });
        members.collect()
    }

    /// The topics that the members subscribe to, by name or by regular expression.
    pub(crate) fn topics(&self) -> BTreeSet<Arc<str>> {
        let named = self.members.values().flat_map(|member| &member.profile.topics);
        named.chain(self.regexes.values().flat_map(|regex| &regex.resolved.topics)).cloned().collect()
    }
}
