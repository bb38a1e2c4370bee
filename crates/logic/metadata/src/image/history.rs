//! The identity of the metadata's history. With it, two brokers can tell whether one's metadata continues the other's.
//!
//! *Which core*: any. Pure.
//! *Invariants*: each controller begins its term with a random id. It writes each index once, so two images whose last
//! changes have the same term id are two states of one log. Below level 9 the history is empty.
//! *Why* raft's terms are not enough: a voter that has forgotten its vote can elect a second controller for a term.
//! *Why* not a hash over the entries: two hashes can be compared only at the same index, and a broker that has been away
//! is at an index that snapshots have long replaced.

use std::sync::Arc;

use model::BrokerEpoch;

use super::Image;
use super::recover::INDEX_STEP;

/// The number of terms that a history remembers. All of them fit into a hello.
const TERMS_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct History {
    /// 0 until the first recovery; each recovery chooses a random one.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The latest terms, oldest first.
    #[prost(message, repeated, tag = "2")]
    terms: Vec<Term>,
    /// Random, if all voters were restored since the last recovery.
    #[prost(fixed64, optional, tag = "3")]
    restore_id: Option<u64>,
    /// The index of the last recovery, or restore of the whole cluster.
    #[prost(uint64, tag = "4")]
    resumed_at: u64,
}

/// The changes of one controller.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Term {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    first_index: u64,
    #[prost(uint64, tag = "3")]
    last_index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryRelation {
    /// One continues the other, as far as the two remember.
    Same,
    /// Each has committed a change that the other will never have.
    Diverged,
    /// The other is from before a recovery.
    Predecessor,
    /// The other is the result of a recovery.
    Successor,
}

impl History {
    /// No history gets this far ahead of one of its members, and every recovery jumps further.
    pub const REACH: u64 = INDEX_STEP / 2;

    /// Differs between a cluster and each recovered or restored copy of it, which may run beside it.
    pub fn lineage(&self) -> u64 {
        self.restore_id.unwrap_or(self.id)
    }

    pub fn latest_term_id(&self) -> Option<u64> {
        self.terms.last().map(|term| term.id)
    }

    /// Identifies the last change: the low bits of its term's id, and its index. Both are 0 before the first term.
    pub fn last_change_id(&self) -> (u32, u64) {
        self.terms.last().map_or((0, 0), |term| (term.id as u32, term.last_index))
    }

    /// Whether this history includes that change. One that is older than the history remembers counts as its own.
    pub fn has(&self, change_id: (u32, u64)) -> bool {
        self.remembers(change_id) || self.terms.len() >= TERMS_MAX && change_id.1 < self.terms[0].first_index
    }

    /// Whether this history certainly includes that change.
    pub fn remembers(&self, (id, index): (u32, u64)) -> bool {
        let includes = |term: &Term| term.id as u32 == id && (term.first_index..=term.last_index).contains(&index);
        (id, index) == (0, 0) || self.terms.iter().any(includes)
    }

    /// Whether this history includes the metadata change `change_id`, but is on the way to forgetting it. The history
    /// remembers only the last `TERMS_MAX` controller terms, and this is true once an eighth of that number have begun
    /// since the change. Whoever has stored the id should then store a newer one.
    pub fn is_aging_out(&self, change_id: (u32, u64)) -> bool {
        let later_terms = self.terms.iter().filter(|term| term.first_index > change_id.1);
        self.remembers(change_id) && later_terms.count() >= TERMS_MAX / 8
    }

    /// Whether this history has gone past the last change of `other` without including it.
    fn excludes(&self, other: &History) -> bool {
        let (Some(oldest), Some(latest), Some(theirs)) = (self.terms.first(), self.terms.last(), other.terms.last())
        else {
            return false;
        };
        let remembered_from = if self.terms.len() < TERMS_MAX { 0 } else { oldest.first_index };
        match self.terms.iter().rfind(|term| term.id == theirs.id) {
            Some(ours) => ours.id != latest.id && ours.last_index < theirs.last_index,
            None => (remembered_from..=latest.last_index).contains(&theirs.first_index),
        }
    }
}

impl Image {
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Compares this image with metadata that has this version and history.
    pub fn compare_history(&self, version: u64, history: &History) -> HistoryRelation {
        // Every member begins with version 1, also one that joins after a recovery.
        if self.version.min(version) <= 1 {
            HistoryRelation::Same
        } else if self.history.id != history.id || self.version.abs_diff(version) > History::REACH {
            if version > self.version { HistoryRelation::Successor } else { HistoryRelation::Predecessor }
        } else if self.history.excludes(history) || history.excludes(&self.history) {
            HistoryRelation::Diverged
        } else {
            HistoryRelation::Same
        }
    }

    /// This image as the beginning of the history `id`.
    #[must_use]
    pub fn with_history_id(mut self, id: u64) -> Image {
        let history = Arc::make_mut(&mut self.history);
        (history.id, history.restore_id, history.resumed_at) = (id, None, self.version);
        self
    }

    /// Whether the metadata was recovered or restored after a broker's registration.
    pub(crate) fn has_gone_back_since(&self, registration: BrokerEpoch) -> bool {
        registration.0.unsigned_abs() < self.history.resumed_at
    }

    pub(super) fn mark_gone_back(&mut self) {
        Arc::make_mut(&mut self.history).resumed_at = self.version;
    }

    pub(super) fn begin_lineage(&mut self, restore_id: u64) {
        Arc::make_mut(&mut self.history).restore_id = Some(restore_id);
    }

    pub(super) fn begin_term(&mut self, id: u64) {
        let terms = &mut Arc::make_mut(&mut self.history).terms;
        terms.push(Term { id, first_index: self.version, last_index: self.version });
        terms.drain(..terms.len().saturating_sub(TERMS_MAX));
    }

    /// Counts the change that was just applied as one of the latest term.
    pub(super) fn extend_term(&mut self) {
        if let Some(latest) = Arc::make_mut(&mut self.history).terms.last_mut() {
            latest.last_index = self.version;
        }
    }
}

#[cfg(test)]
mod tests {
    use model::BrokerId;

    use super::*;
    use crate::change::{Action, Change, SetFeature};
    use crate::image::Member;

    /// The image after these entries: a letter begins a term with that id, `+` is a change, and `.` an empty entry.
    fn after(entries: &str) -> Image {
        let first = Image::empty("c", [Member::initial(BrokerId(1), None)]).skip(1);
        entries.chars().fold(first, |image, entry| {
            let action = match entry {
                '.' => return image.skip(image.version() + 1),
                '+' => Action::SetFeature(SetFeature {
                    name: model::level::FEATURE.to_owned(),
                    level: model::level::OLDEST,
                }),
                id => Action::BeginTerm(id.into()),
            };
            image.apply(image.version() + 1, &Change::new(action)).unwrap().0
        })
    }

    fn relation(ours: &Image, theirs: &Image) -> HistoryRelation {
        ours.compare_history(theirs.version(), theirs.history())
    }

    #[test]
    fn every_earlier_state_is_of_the_same_history() {
        let many: String = ('\u{100}'..).take(TERMS_MAX + 3).flat_map(|id| ['.', id, '+']).collect();
        let entries: Vec<char> = format!("+.a++..b.c+{many}").chars().collect();
        let images: Vec<Image> = (0..=entries.len()).map(|end| after(&String::from_iter(&entries[..end]))).collect();
        for (ours, theirs) in images.iter().flat_map(|ours| images.iter().map(move |theirs| (ours, theirs))) {
            assert_eq!(relation(ours, theirs), HistoryRelation::Same, "{} and {}", ours.version(), theirs.version());
            assert!(ours.version() < theirs.version() || ours.history().has(theirs.history().last_change_id()));
        }
        let last = images.last().unwrap();
        assert_eq!(last.history().terms.len(), TERMS_MAX);
        assert!(
            last.history().remembers(last.history().last_change_id())
                && !last.history().remembers(after("z").history().last_change_id())
        );
        assert_eq!(Image::from_bytes(&last.to_bytes()).unwrap(), *last);
    }

    #[test]
    fn a_change_that_one_of_two_logs_has_passed_over_is_a_divergence() {
        for (one, other) in [
            ("a+.b+", "a+.c+"),
            ("a+.b", "a+.c++++.d"),
            ("a+.b+", "a+.....c"),
            ("a++", "a+.b"),
            ("a++++++", "a+.b"),
            (".a", "....b"),
        ] {
            assert_eq!(relation(&after(one), &after(other)), HistoryRelation::Diverged, "{one} and {other}");
            assert_eq!(relation(&after(other), &after(one)), HistoryRelation::Diverged, "{other} and {one}");
            let has = |ours, theirs| after(ours).history().has(after(theirs).history().last_change_id());
            assert!(!has(one, other) && !has(other, one), "{one} and {other}");
        }
    }

    #[test]
    fn a_recovery_begins_another_history_at_any_level() {
        let before = after("+a+");
        let recovered = before.skip(before.version() + INDEX_STEP);
        for recovered in [recovered.clone(), recovered.with_history_id(7)] {
            assert_eq!(relation(&before, &recovered), HistoryRelation::Successor);
            assert_eq!(relation(&recovered, &before), HistoryRelation::Predecessor);
            assert_eq!(relation(&after(""), &recovered), HistoryRelation::Same, "a new member has no history");
        }
        assert_eq!(
            relation(&before.clone().with_history_id(7), &before.with_history_id(8)),
            HistoryRelation::Predecessor
        );
    }
}
