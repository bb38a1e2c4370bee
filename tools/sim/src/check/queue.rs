//! What a share group got from a partition, and the checkers `queue-once`, `queue-all`, `one-lock` and `delivery-count`.
//!
//! *Why* they compare pairs of deliveries: responses reach the members in any order, and a leader that has been replaced
//! may still deliver. A fetch whose response is lost may have used up one delivery of any record, but the last
//! delivery of only one. Second deliveries after a release are the exception, because they do not come alone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, ensure};

use super::Checker;
use super::history::History;

#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    /// The leader epoch, and when the leader's process started: a single broker keeps its epoch when it restarts.
    pub leadership: (i32, u64),
    pub count: i16,
    /// From the request to the response. The lock began in this time.
    pub fetched_ns: Range<u64>,
    /// The lock has lasted at least until then, or until the leadership ended.
    pub held_until_ns: u64,
    pub verdict: Verdict,
}

/// How far a member has come with accepting or rejecting a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    None,
    Sent,
    Confirmed,
}

/// The group's way through the partition, from its creation or a reset on.
struct Pass {
    /// The offsets that the group must have finished.
    offsets: Range<i64>,
    deliveries: BTreeMap<i64, Vec<Delivery>>,
    /// The offsets for which a member has sent a release.
    released: BTreeSet<i64>,
}

#[derive(Default)]
pub(crate) struct Queue {
    passes: Vec<Pass>,
    /// How many fetches are on their way, or have lost their responses.
    pub unanswered: usize,
}

/// The checker that has failed, and why.
pub(crate) type Finding = (Checker, String);

impl Queue {
    pub(crate) fn begin_pass(&mut self, start_offset: i64) {
        self.passes.push(Pass {
            offsets: start_offset..i64::MAX,
            deliveries: BTreeMap::new(),
            released: BTreeSet::new(),
        });
    }

    /// The group is about to be reset, and has finished all records below this offset.
    pub(crate) fn end_pass(&mut self, end_offset: i64) {
        self.pass().offsets.end = end_offset;
    }

    fn pass(&mut self) -> &mut Pass {
        self.passes.last_mut().expect("members work only during a pass")
    }

    /// The deliveries of a record in the current pass. Whoever changes them calls [`Queue::check`].
    pub(crate) fn deliveries(&mut self, offset: i64) -> &mut Vec<Delivery> {
        self.pass().deliveries.entry(offset).or_default()
    }

    pub(crate) fn on_released(&mut self, offsets: impl Iterator<Item = i64>) {
        self.pass().released.extend(offsets);
    }

    /// Checks that a record's last allowed delivery is the only record of its partition in the response. The exception
    /// is a second delivery after a member has released the record. `counts` maps each delivered offset to its delivery
    /// count.
    pub(crate) fn check_last_attempt_is_alone(
        &mut self,
        counts: &BTreeMap<i64, i16>,
        delivery_limit: i16,
    ) -> Result<()> {
        for (offset, count) in counts.iter().filter(|(_, count)| **count == delivery_limit) {
            let follows_one_release = *count == 2 && self.pass().released.contains(offset);
            ensure!(counts.len() == 1 || follows_one_release, "a last attempt is not alone in {counts:?}");
        }
        Ok(())
    }

    pub(crate) fn check(&mut self, offset: i64, delivery_limit: i16) -> Result<(), Finding> {
        let (unanswered, all) = (self.unanswered, &*self.deliveries(offset));
        for (index, one) in all.iter().enumerate() {
            if !(1..=delivery_limit).contains(&one.count) || one.count as usize > all.len() + unanswered {
                let what = format!("offset {offset} has {one:?} after at most {} deliveries", all.len() + unanswered);
                return Err((Checker::DeliveryCount, what));
            }
            for other in &all[..index] {
                if let Some(checker) = conflict(other, one).or_else(|| conflict(one, other)) {
                    return Err((checker, format!("offset {offset} has {other:?} and {one:?}")));
                }
            }
        }
        Ok(())
    }
}

/// The checker that forbids `other` beside `one`.
fn conflict(one: &Delivery, other: &Delivery) -> Option<Checker> {
    let is_finished = one.verdict == Verdict::Confirmed;
    if one.leadership != other.leadership {
        return (is_finished && other.leadership > one.leadership).then_some(Checker::QueueOnce);
    }
    let may_precede = |first: &Delivery, second: &Delivery| first.held_until_ns <= second.fetched_ns.end;
    let is_later = !may_precede(other, one);
    let is_handed_out_twice = one.count == other.count && one.fetched_ns.contains(&other.fetched_ns.start);
    if is_handed_out_twice || is_later && !may_precede(one, other) {
        Some(Checker::OneLock)
    } else if is_finished && (is_later || other.count > one.count) {
        Some(Checker::QueueOnce)
    } else {
        (is_later && other.count <= one.count).then_some(Checker::DeliveryCount)
    }
}

/// Checks every pass, once the last one has reached the log's end.
pub(crate) fn check_all(history: &History, delivery_limit: i16) -> Result<()> {
    let Queue { passes, unanswered } = &history.queue;
    let mut given_up_unseen = 0;
    for pass in passes {
        for (offset, record) in history.kept().filter(|(offset, _)| pass.offsets.contains(offset)) {
            let deliveries = pass.deliveries.get(&offset).map_or(&[][..], Vec::as_slice);
            let attempts_left = (delivery_limit - deliveries.iter().map(|it| it.count).max().unwrap_or(0)) as usize;
            let is_finished = attempts_left == 0 || deliveries.iter().any(|it| it.verdict != Verdict::None);
            if !is_finished && !history.keys.is_superseded(offset, record) {
                let came_alone = delivery_limit != 2 || !pass.released.contains(&offset);
                given_up_unseen += usize::from(came_alone);
                ensure!(
                    attempts_left.max(given_up_unseen) <= *unanswered,
                    "the group has passed {record} at offset {offset} after {deliveries:?} and {unanswered} lost responses"
                );
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(leader_epoch: i32, count: i16, held_ns: Range<u64>, verdict: Verdict) -> Delivery {
        let fetched_ns = held_ns.start - 1..held_ns.start;
        Delivery { leadership: (leader_epoch, 0), count, fetched_ns, held_until_ns: held_ns.end, verdict }
    }

    #[test]
    fn a_second_delivery_is_judged_by_its_leader_epoch_its_count_and_its_time() {
        let cases = [
            (Verdict::Sent, (5, 2, 30), None),
            (Verdict::Sent, (6, 1, 15), None),
            (Verdict::Confirmed, (4, 1, 30), None),
            (Verdict::Confirmed, (5, 2, 30), Some(Checker::QueueOnce)),
            (Verdict::Confirmed, (6, 1, 15), Some(Checker::QueueOnce)),
            (Verdict::None, (5, 2, 15), Some(Checker::OneLock)),
            (Verdict::None, (5, 1, 30), Some(Checker::DeliveryCount)),
            (Verdict::None, (5, 3, 30), Some(Checker::DeliveryCount)),
        ];
        for (verdict, (leader_epoch, count, from_ns), expected) in cases {
            let mut queue = Queue::default();
            queue.begin_pass(0);
            *queue.deliveries(0) =
                vec![delivery(5, 1, 10..20, verdict), delivery(leader_epoch, count, from_ns..40, Verdict::None)];
            assert_eq!(queue.check(0, 5).err().map(|(checker, _)| checker), expected, "{:?}", queue.deliveries(0));
        }
    }

    #[test]
    fn a_lost_response_excuses_the_last_delivery_of_one_record() {
        let mut history = History::of(&["a", "b", "c"]);
        history.queue.begin_pass(1);
        history.queue.unanswered = 1;
        (1..3).for_each(|offset| history.queue.deliveries(offset).push(delivery(0, 1, 1..2, Verdict::None)));
        assert!(check_all(&history, 2).is_err());
        history.queue.deliveries(1)[0].verdict = Verdict::Sent;
        assert!(check_all(&history, 2).is_ok());
        assert!(check_all(&history, 3).is_err());
        history.queue.deliveries(1)[0].verdict = Verdict::None;
        history.queue.on_released(1..3);
        assert!(check_all(&history, 2).is_ok(), "released records come together");
        history.queue.unanswered = 0;
        assert!(check_all(&history, 2).is_err());
    }
}
