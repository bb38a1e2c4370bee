//! LeaveGroup: members leave, or an administrator removes static members by their instance ids.

use super::Group;
use crate::context::Context;
use crate::{Error, Leave, LeavingMember, LeftMember};

impl Group {
    pub(crate) fn leave(&mut self, cx: &mut Context<'_>, request: &Leave<'_>) -> Vec<LeftMember> {
        let members = self.members.len();
        let results = request.members.iter().map(|leaving| left(leaving, self.leave_one(cx, leaving))).collect();
        self.on_removed(cx, self.members.len() < members);
        results
    }

    fn leave_one(&mut self, cx: &mut Context<'_>, leaving: &LeavingMember<'_>) -> Result<(), Error> {
        let member_id = match leaving.instance_id {
            _ if self.pending.contains_key(leaving.member_id) => leaving.member_id.into(),
            Some(instance_id) if leaving.member_id.is_empty() => {
                self.members.with_instance_id(instance_id).ok_or(Error::UnknownMemberId)?.id.clone()
            }
            instance_id => self.members.check(leaving.member_id, instance_id)?.id.clone(),
        };
        self.remove(cx, &member_id);
        Ok(())
    }
}

/// Builds the result for one member, echoing the ids from the request.
pub(crate) fn left(leaving: &LeavingMember<'_>, result: Result<(), Error>) -> LeftMember {
    LeftMember { member_id: leaving.member_id.into(), instance_id: leaving.instance_id.map(Into::into), result }
}
