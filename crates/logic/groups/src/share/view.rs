//! Reads a share group's state for tools and for monitoring.

use super::Group;
use crate::assignor::sharing;
use crate::catalog::named;
use crate::{
    Assigned, Catalog, DescribedShareGroup, DescribedShareMember, GroupState, GroupStatus, GroupType, ListedGroup,
    MemberStatus,
};

impl Group {
    fn state(&self) -> GroupState {
        if self.is_empty() { GroupState::Empty } else { GroupState::Stable }
    }

    pub(crate) fn list(&self) -> ListedGroup {
        let (group_id, group_type) = (self.id.clone(), GroupType::Share);
        ListedGroup { group_id, group_type, protocol_type: group_type.name().into(), state: self.state() }
    }

    pub(crate) fn describe(&self, catalog: &dyn Catalog) -> DescribedShareGroup {
        let members = self.members.iter().map(|(id, member)| {
            let current = self.current(id);
            DescribedShareMember {
                member_id: id.clone(),
                member_epoch: current.member_epoch,
                profile: member.profile.clone(),
                assignment: named(catalog, &current.assigned),
            }
        });
        DescribedShareGroup {
            state: self.state(),
            group_epoch: self.group_epoch(),
            assignment_epoch: self.group_epoch(),
            assignor: sharing::NAME,
            members: members.collect(),
        }
    }

    pub(crate) fn member_statuses(&self) -> Vec<MemberStatus> {
        let members = self.members.iter().map(|(id, member)| MemberStatus {
            member_id: id.clone(),
            instance_id: None,
            client_id: member.profile.client_id.clone(),
            client_host: member.profile.client_host.clone(),
            assigned: Assigned::Share(self.current(id).assigned),
        });
        members.collect()
    }

    pub(crate) fn status(&self) -> GroupStatus {
        GroupStatus {
            group_id: self.id.clone(),
            group_type: GroupType::Share,
            state: self.state(),
            members: self.member_statuses(),
            empty_since_ms: None,
            offsets: Vec::new(),
            progress: self.progress(|_| true),
        }
    }
}
