//! Refuses requests that would exceed a memory budget.

use super::Groups;
use crate::effects::Notices;
use crate::memory::{GROUP_BYTES, offset_bytes};
use crate::{Allowance, Budget, Effects, Error, Join, Memory, OffsetToCommit, Sync};

impl Groups {
    pub fn memory(&self) -> Memory {
        self.memory
    }

    /// Must be called before each request. Without it there is no limit.
    pub fn allow(&mut self, allowance: Allowance) {
        self.allowance = allowance;
    }

    pub(super) fn afford_join(&self, request: &Join<'_>, effects: &mut Effects) -> Result<(), Error> {
        let (group_id, allowance) = (request.group_id, self.allowance);
        let exceeded = match self.entries.get(group_id) {
            Some(entry) => (!allowance.lets_grow(Budget::Members, entry.group.classic.growth_by_join(request)))
                .then_some(Budget::Members),
            None => [(Budget::Groups, GROUP_BYTES + group_id.len()), (Budget::Members, request.member_bytes())]
                .into_iter()
                .find_map(|(budget, bytes)| (!allowance.lets_begin(budget, bytes)).then_some(budget)),
        };
        exceeded.map_or(Ok(()), |budget| {
            effects.over_budget(group_id, budget);
            Err(Error::GroupMaxSizeReached)
        })
    }

    pub(super) fn afford_sync(&self, request: &Sync<'_>, effects: &mut Effects) -> Result<(), Error> {
        let growth = self.entries.get(request.group_id).map_or(0, |entry| entry.group.classic.growth_by_sync(request));
        if self.allowance.lets_grow(Budget::Members, growth) {
            return Ok(());
        }
        effects.over_budget(request.group_id, Budget::Members);
        Err(Error::GroupMaxSizeReached)
    }

    /// Checks one offset of a commit. `taken` adds up what the commit's accepted offsets need.
    pub(super) fn afford_offset(
        &self,
        group_id: &str,
        topic: &str,
        asked: &OffsetToCommit<'_>,
        taken: &mut usize,
    ) -> Result<(), Error> {
        let bytes = offset_bytes(asked.metadata);
        let (growth, fits) = match self.entries.get(group_id) {
            Some(entry) => {
                let present = self.topic_names.get(topic).and_then(|it| entry.offsets.get(it.clone(), asked.partition));
                let growth = bytes.saturating_sub(present.map_or(0, |present| offset_bytes(present.metadata())));
                (growth, growth == 0 || self.allowance.lets_grow(Budget::Groups, *taken + growth))
            }
            // The first offset decides whether the group may begin. Then it is an existing group.
            None if *taken == 0 => {
                let growth = GROUP_BYTES + group_id.len() + bytes;
                (growth, self.allowance.lets_begin(Budget::Groups, growth))
            }
            None => (bytes, self.allowance.lets_grow(Budget::Groups, *taken + bytes)),
        };
        if !fits {
            return Err(Error::PolicyViolation);
        }
        *taken += growth;
        Ok(())
    }
}
