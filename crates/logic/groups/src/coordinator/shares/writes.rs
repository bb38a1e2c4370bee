//! Appends the records of share groups, and answers their requests when the outcome is known.
//!
//! A heartbeat's records are one batch, to which `max.message.bytes` applies. All other records are divided into bounded
//! batches, which are appended in one step. The last batch has the answer, because it is replicated last.

use std::cell::Cell;
use std::rc::Rc;

use model::share::ProgressError;

use super::timer::Session;
use crate::context::Purpose;
use crate::effects::Notices;
use crate::{Effects, Groups, Now, Record, Refusal, Removal, Response, Ticket, WriteError, limits};

/// What follows a batch.
#[derive(Debug, Default)]
pub(crate) struct ShareWrite {
    /// The response, if the batch is replicated.
    answer: Option<(Ticket, Response)>,
    /// Of the sender of a heartbeat, which may be a member only once the batch is replayed.
    session: Option<Session>,
    removal: Option<Removal>,
    /// Shared by the batches of one request: why one of them was not appended.
    refused: Rc<Cell<Option<WriteError>>>,
}

impl Groups {
    /// Answers once the records, and all before them, are replicated.
    pub(super) fn write_shares(
        &mut self,
        ticket: Ticket,
        response: Response,
        records: Vec<Record>,
        effects: &mut Effects,
    ) {
        if records.is_empty() {
            return effects.answer_after(ticket, response, self.shown_at(None));
        }
        self.write_divided(ShareWrite { answer: Some((ticket, response)), ..ShareWrite::default() }, records, effects);
    }

    pub(super) fn write_heartbeat(
        &mut self,
        answer: (Ticket, Response),
        session: Session,
        records: Vec<Record>,
        effects: &mut Effects,
    ) {
        let write = ShareWrite { answer: Some(answer), session: Some(session), ..ShareWrite::default() };
        self.writes.start(records, Purpose::Share(write.into()), effects);
    }

    pub(super) fn write_removal(&mut self, removal: Removal, records: Vec<Record>, effects: &mut Effects) {
        if !records.is_empty() {
            self.write_divided(ShareWrite { removal: Some(removal), ..ShareWrite::default() }, records, effects);
        }
    }

    fn write_divided(&mut self, last: ShareWrite, records: Vec<Record>, effects: &mut Effects) {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for record in records {
            if bytes >= limits::SHARE_BATCH_BYTES {
                let earlier = ShareWrite { refused: last.refused.clone(), ..ShareWrite::default() };
                self.writes.start(std::mem::take(&mut batch), Purpose::Share(earlier.into()), effects);
                bytes = 0;
            }
            bytes += record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
            batch.push(record);
        }
        self.writes.start(batch, Purpose::Share(last.into()), effects);
    }

    pub(in crate::coordinator) fn on_share_write(
        &mut self,
        now: Now,
        mut write: ShareWrite,
        outcome: Result<(), WriteError>,
        was_appended: bool,
        effects: &mut Effects,
    ) {
        if was_appended {
            write.session.iter().for_each(|session| self.shares.renew(now, session));
            write.removal.take().into_iter().for_each(|it| effects.report(&it.group_id, it.missed, it.member_ids));
        } else {
            write.refused.set(outcome.err());
            if let Some(group) = write.session.as_ref().and_then(|session| self.shares.get_mut(&session.group_id)) {
                group.forget_targets();
            }
        }
        let outcome = write.refused.get().map_or(outcome, Err);
        write.finish(outcome.map_err(Refusal::from), effects);
    }
}

impl ShareWrite {
    pub(in crate::coordinator) fn is_bounded(&self) -> bool {
        self.session.is_none()
    }

    /// Answers the request that waits for the batch, if there is one.
    pub(in crate::coordinator) fn finish(self, outcome: Result<(), Refusal>, effects: &mut Effects) {
        let Some((ticket, response)) = self.answer else { return };
        let Err(refusal) = outcome else { return effects.answer(ticket, response) };
        let response = match response {
            Response::LoadProgress(_) => Response::LoadProgress(Err(ProgressError::Unavailable)),
            // Even a fenced write may have been fenced by a record that does not survive.
            Response::StoreProgress(all) => Response::StoreProgress(vec![Err(ProgressError::Unavailable); all.len()]),
            Response::AlterShareOffsets(_) => Response::AlterShareOffsets(Err(refusal)),
            Response::DeleteShareOffsets(_) => Response::DeleteShareOffsets(Err(refusal)),
            Response::DeleteGroup(_) => Response::DeleteGroup(Err(refusal.error)),
            _ => Response::ShareHeartbeat(Err(refusal)),
        };
        effects.answer(ticket, response);
    }
}
