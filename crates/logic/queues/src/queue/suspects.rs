//! Decides which records are delivered apart from others, because they have used up half of their deliveries.
//!
//! *Why*: a poison record fails its whole poll, and would take the other records to the delivery limit. But each record
//! that is delivered separately costs a poll, so how far records are separated depends on what is known about the
//! failure:
//!
//! | the latest delivery | before the last delivery | the last delivery |
//! |---|---|---|
//! | got no verdict | in halves, alone in the response | alone in the response |
//! | was released | in halves, beside other partitions | alone in the response |
//! | was released, by consumers that judge each record | like any record | alone in its partition |

use super::{DeliveryEnd, Lock, Queue, Span};
use crate::Verdict;

/// A record that a consumer has released is treated as a possible poison record, and delivered apart from others, only
/// after this many deliveries. Otherwise, with a delivery limit of 2, each record's first retry would take a poll of
/// its own.
const RELEASED_DELIVERIES_MIN: u16 = 2;

/// How strictly records that keep failing, and so may be poison records, are delivered apart from others. All records
/// that one fetch gets from a partition have the same value of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Suspicion {
    /// How many times the number of suspected records that one fetch may get is halved. The fetch always gets at least
    /// one.
    pub(super) halvings: u32,
    /// Whether a response with the suspected records must have no records of other partitions.
    pub(super) is_alone: bool,
}

/// What acknowledgements have shown about whether the group's consumers fail single records or whole polls.
#[derive(Clone, Debug, Default)]
pub(super) struct ConsumerBehavior {
    /// The lock of the record that was released last. Records of the same fetch have equal locks.
    released: Option<Lock>,
    /// The lock of the record that was accepted last.
    accepted: Option<Lock>,
    /// Whether consumers seem to succeed or fail for each record separately. It is set when one releases a record and
    /// then accepts another of the same fetch. It is cleared when one releases new records without accepting any,
    /// because its whole poll may have failed.
    judges_each_record: bool,
}

impl ConsumerBehavior {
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
            DeliveryEnd::Released if span.deliveries < RELEASED_DELIVERIES_MIN => return None,
            DeliveryEnd::Released if self.consumer_behavior.judges_each_record && !is_last => return None,
            DeliveryEnd::Released => is_last && !self.consumer_behavior.judges_each_record,
            DeliveryEnd::Unanswered | DeliveryEnd::Exhausted => true,
        };
        Some(Suspicion { halvings, is_alone })
    }
}
