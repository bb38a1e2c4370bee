//! Handles the outcome of a write: the batch was replicated, or the write failed.

use super::Groups;
use crate::context::Purpose;
use crate::{Effects, Error, JoinRefused, Now, Refusal, Response, Ticket, TopicResult, WriteError, WriteId};

impl Groups {
    /// Whether the coordinator has chosen the batch's size. It must not be refused for that, which no client can change.
    pub fn has_bounded(&self, write: WriteId) -> bool {
        match self.writes.purpose(write) {
            Some(Purpose::Share(write)) => write.is_bounded(),
            purpose => matches!(purpose, Some(Purpose::Cleanup | Purpose::Parking | Purpose::DeleteGroup { .. })),
        }
    }

    /// Must be called when all in-sync replicas have the batch.
    pub fn on_replicated(&mut self, write: WriteId, now: Now, effects: &mut Effects) {
        self.on_outcome(write, Ok(()), true, now, effects);
    }

    /// Must be called when the batch was not appended. The caller must not have replayed any of its records.
    pub fn on_refused(&mut self, write: WriteId, error: WriteError, now: Now, effects: &mut Effects) {
        self.on_outcome(write, Err(error), false, now, effects);
    }

    /// Must be called when the batch was appended and its records were replayed, but the replicas did not acknowledge
    /// it. The batch may still survive.
    pub fn on_not_replicated(&mut self, write: WriteId, error: WriteError, now: Now, effects: &mut Effects) {
        self.unreplicated.on_stalled(self.end_offset);
        self.on_outcome(write, Err(error), true, now, effects);
    }

    fn on_outcome(
        &mut self,
        write: WriteId,
        outcome: Result<(), WriteError>,
        was_appended: bool,
        now: Now,
        effects: &mut Effects,
    ) {
        match (self.writes.finish(write), outcome) {
            (None | Some(Purpose::Unawaited | Purpose::Parking), _) => {}
            (Some(Purpose::Consumer(written)), _) if was_appended => {
                self.on_consumer_write(now, *written, outcome, effects);
            }
            (Some(Purpose::Consumer(written)), _) => written.finish(outcome.map_err(Refusal::from), effects),
            (Some(Purpose::Share(write)), _) => self.on_share_write(now, *write, outcome, was_appended, effects),
            (Some(Purpose::Cleanup), _) => self.cleanup.on_outcome(now, was_appended),
            (Some(Purpose::Assignment { group_id }), _) => {
                self.call(&group_id, now, effects, |group, cx| group.classic.on_assignment(cx, write, outcome));
            }
            (Some(Purpose::StaticJoin(join)), _) if self.entries.contains_key(&join.group_id) => {
                let group_id = join.group_id.clone();
                self.call(&group_id, now, effects, |group, cx| group.classic.on_static_join(cx, *join, outcome));
            }
            (Some(Purpose::StaticJoin(join)), Ok(())) => refuse_join(join.ticket, Error::UnknownMemberId, effects),
            (Some(Purpose::CommitOffsets { ticket, topics }), Ok(())) => {
                effects.answer(ticket, Response::CommitOffsets(topics));
            }
            (Some(Purpose::DeleteOffsets { ticket, topics }), Ok(())) => {
                effects.answer(ticket, Response::DeleteOffsets(Ok(topics)));
            }
            (Some(Purpose::DeleteGroup { ticket, group_id, is_last: false }), Ok(())) => {
                self.delete_rest(ticket, &group_id, effects);
            }
            (Some(Purpose::DeleteGroup { ticket, .. }), Ok(())) => {
                effects.answer(ticket, Response::DeleteGroup(Ok(())))
            }
            (Some(purpose), Err(error)) => refuse(purpose, error.into(), effects),
        }
    }
}

/// Sends an error response to the request, if any, that is waiting for the write.
pub(super) fn refuse(purpose: Purpose, error: Error, effects: &mut Effects) {
    match purpose {
        Purpose::CommitOffsets { ticket, topics } => {
            effects.answer(ticket, Response::CommitOffsets(with_error(topics, error)));
        }
        Purpose::DeleteOffsets { ticket, .. } => effects.answer(ticket, Response::DeleteOffsets(Err(error))),
        Purpose::DeleteGroup { ticket, .. } => effects.answer(ticket, Response::DeleteGroup(Err(error))),
        Purpose::StaticJoin(join) => refuse_join(join.ticket, error, effects),
        Purpose::Consumer(written) => written.finish(Err(error.into()), effects),
        Purpose::Share(write) => write.finish(Err(error.into()), effects),
        // No request to answer here: SyncGroup requests that wait for the assignment are stored with their members.
        Purpose::Assignment { .. } | Purpose::Unawaited | Purpose::Cleanup | Purpose::Parking => {}
    }
}

/// Refuses a static member's join. The response has no member id, so that the client joins again without one.
fn refuse_join(ticket: Ticket, error: Error, effects: &mut Effects) {
    effects.answer(ticket, Response::Join(Err(JoinRefused { error, member_id: Default::default() })));
}

fn with_error(mut topics: Vec<TopicResult>, error: Error) -> Vec<TopicResult> {
    topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|partition| partition.result = Err(error));
    topics
}
