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
/// after at least this many deliveries. Otherwise, with a delivery limit of 2, each record's first retry would take a
/// poll of its own.
const DELIVERIES_BEFORE_ISOLATION_MIN: u16 = 2;

/// How strictly records that keep failing, and so may be poison records, are delivered apart from others. All records
/// that one fetch gets from a partition have the same value of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PoisonSuspicion {
    /// How many times the number of suspected records that one fetch may get is halved. The fetch always gets at least
    /// one.
    pub(super) fetch_size_halvings: u32,
    /// Whether a response with the suspected records must have no records of other partitions.
    pub(super) excludes_other_partitions: bool,
}

/// What acknowledgements have shown about whether the group's consumers fail single records or whole polls.
#[derive(Clone, Debug, Default)]
pub(super) struct ConsumerBehavior {
    /// The lock of the record that was released last. Records of the same fetch have equal locks.
    last_released_lock: Option<Lock>,
    /// The lock of the record that was accepted last.
    last_accepted_lock: Option<Lock>,
    /// Whether consumers seem to succeed or fail for each record separately. It is set when one releases a record and
    /// then accepts another of the same fetch. It is cleared when one releases new records without accepting any,
    /// because its whole poll may have failed.
    fails_records_individually: bool,
}

impl ConsumerBehavior {
    pub(super) fn observe(&mut self, span: &Span, verdict: Verdict) {
        match verdict {
            Verdict::Release => {
                self.last_released_lock = span.lock;
                self.fails_records_individually &= span.deliveries > 0 || self.last_accepted_lock == span.lock;
            }
            Verdict::Accept => {
                self.last_accepted_lock = span.lock;
                self.fails_records_individually |= self.last_released_lock == span.lock;
            }
            Verdict::Gap | Verdict::Reject | Verdict::Renew => {}
        }
    }
}

impl Queue {
    pub(super) fn poison_suspicion(&self, span: &Span) -> Option<PoisonSuspicion> {
        let limit = self.config.delivery_limit;
        let beyond_half = span.deliveries.checked_sub(limit.div_ceil(2))?;
        let is_last = span.deliveries.saturating_add(1) >= limit;
        let fetch_size_halvings = if is_last { usize::BITS } else { u32::from(beyond_half) + 1 };
        let excludes_other_partitions = match span.delivery_end {
            DeliveryEnd::Released if span.deliveries < DELIVERIES_BEFORE_ISOLATION_MIN => return None,
            DeliveryEnd::Released if self.consumer_behavior.fails_records_individually && !is_last => return None,
            DeliveryEnd::Released => is_last && !self.consumer_behavior.fails_records_individually,
            DeliveryEnd::Unanswered | DeliveryEnd::Exhausted => true,
        };
        Some(PoisonSuspicion { fetch_size_halvings, excludes_other_partitions })
    }
}
