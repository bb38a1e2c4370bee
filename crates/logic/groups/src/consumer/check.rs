//! Checks the member that commits or fetches offsets.

use model::TopicId;
use uuid::Uuid;

use super::Group;
use crate::{CommitOffsets, Error};

impl Group {
    /// A commit without a member epoch is allowed only if the group is empty.
    pub(crate) fn check_commit(&self, request: &CommitOffsets<'_>) -> Result<(), Error> {
        if request.generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        if self.member(request.member_id, request.instance_id)?.is_classic() || request.understands_group_id_not_found {
            self.check_committer(request)
        } else {
            Err(Error::UnsupportedVersion)
        }
    }

    /// Older producers name no member, and none knows STALE_MEMBER_EPOCH.
    pub(crate) fn check_transactional_commit(&self, request: &CommitOffsets<'_>) -> Result<(), Error> {
        let names_no_member = request.member_id.is_empty() && request.instance_id.is_none();
        if request.generation < 0 && (self.members.is_empty() || names_no_member) {
            return Ok(());
        }
        let result = self.check_committer(request);
        if result == Err(Error::StaleMemberEpoch) { Err(Error::IllegalGeneration) } else { result }
    }

    /// An older member epoch passes if the member has held all the partitions since then (KIP-1251).
    fn check_committer(&self, request: &CommitOffsets<'_>) -> Result<(), Error> {
        let member = self.member(request.member_id, request.instance_id)?;
        let (current, sent_epoch) = (&member.current, request.generation);
        if sent_epoch == current.member_epoch && sent_epoch >= 0 {
            return Ok(());
        }
        let stale = if member.is_classic() { Error::IllegalGeneration } else { Error::StaleMemberEpoch };
        // The offsets of deleted topics are refused anyway.
        let mut places = request.topics.iter().flat_map(|topic| {
            let id = topic.topic_id.map(|id| TopicId(Uuid::from_bytes(id.0)));
            topic.partitions.iter().filter_map(move |asked| Some((id?, asked.partition)))
        });
        let has_held = places.all(|place| current.held_since(place).is_some_and(|since| since <= sent_epoch));
        if sent_epoch < current.member_epoch && has_held { Ok(()) } else { Err(stale) }
    }

    pub(crate) fn check_fetch(&self, member_id: &str, member_epoch: i32) -> Result<(), Error> {
        match self.member(member_id, None)? {
            member if member.current.member_epoch == member_epoch => Ok(()),
            member if member.is_classic() => Err(Error::IllegalGeneration),
            _ => Err(Error::StaleMemberEpoch),
        }
    }
}
