//! Decides which records are delivered apart from others, because they have used up half of their deliveries.
//!
//! *Why*: a poison record fails its whole poll, and would take the other records to the delivery limit. But each record
//! that comes apart costs a poll, so the distance follows what is known about the failure:
//!
//! | the latest delivery | before the last delivery | the last delivery |
//! |---|---|---|
//! | got no verdict | in halves, alone in the response | alone in the response |
//! | was released | in halves, beside other partitions | alone in the response |
//! | was released, by consumers that judge each record | like any record | alone in its partition |

use super::{Ending, Lock, Queue, Span};
use crate::Verdict;

/// One release makes no suspect: with a limit of 2, every retry would take a poll of its own.
const RELEASED_DELIVERIES_MIN: u16 = 2;

/// A grant has only records under the same suspicion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Suspicion {
    /// How often the number of these records is halved for one grant, down to 1.
    pub(super) halvings: u32,
    /// The response must have no records of other partitions either.
    pub(super) is_alone: bool,
}

/// What acknowledgements have shown about the group's consumers.
#[derive(Clone, Debug, Default)]
pub(super) struct Habits {
    /// Identifies the fetch whose record was released last.
    released: Option<Lock>,
    /// Identifies the fetch whose record was accepted last.
    accepted: Option<Lock>,
    /// A consumer has released a record, and gone on to accept another one of the same fetch. This ends when one releases
    /// new records without accepting any, because its whole poll may have failed.
    judges_each_record: bool,
}

impl Habits {
    pub(super) fn observe(&mut self, span: &Span, verdict: Verdict) {
        match verdict {
            Verdict::Release => {
                self.released = span.lock;
                self.judges_each_record &= span.deliveries > 0 || self.accepted == span.lock;
            }
            Verdict::Accept => {
                self.accepted = span.lock;
                self.judges_each_record |= self.released == span.lock;
            }
            Verdict::Gap | Verdict::Reject | Verdict::Renew => {}
        }
    }
}

impl Queue {
    pub(super) fn suspicion(&self, span: &Span) -> Option<Suspicion> {
        let limit = self.config.delivery_limit;
        let beyond_half = span.deliveries.checked_sub(limit.div_ceil(2))?;
        let is_last = span.deliveries.saturating_add(1) >= limit;
        let halvings = if is_last { usize::BITS } else { u32::from(beyond_half) + 1 };
        let is_alone = match span.ending {
            Ending::Released if span.deliveries < RELEASED_DELIVERIES_MIN => return None,
            Ending::Released if self.habits.judges_each_record && !is_last => return None,
            Ending::Released => is_last && !self.habits.judges_each_record,
            Ending::Unanswered | Ending::Exhausted => true,
        };
        Some(Suspicion { halvings, is_alone })
    }
}
