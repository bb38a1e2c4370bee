//! The sessions that fetch from one queue, and the order in which they get its records.
//!
//! *Invariants*: waiting sessions are called in order, and only as many as the available records can serve. Other
//! sessions cannot take the records of a called one during its turn.
//! *Why* a fetch gets at most an equal part of the locks: clients ask for 500 records by default, so four of them would
//! take all 2,000 locks and leave the others idle.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use model::Monotonic;

use crate::Holder;

/// How long records are kept for a called session. It may have filled its response elsewhere.
const TURN: Duration = Duration::from_millis(5);

/// A `W` wakes a waiting session.
#[derive(Debug, Default)]
pub struct Line<W> {
    sessions: BTreeMap<Holder, Session>,
    waiting: VecDeque<(Holder, W)>,
    turns: Vec<Turn>,
    /// Sessions are numbered as they join, from 1.
    joined: u64,
    admitted: u64,
}

#[derive(Debug)]
struct Session {
    number: u64,
    seen: Monotonic,
    records_max: usize,
}

#[derive(Debug)]
struct Turn {
    holder: Holder,
    records: usize,
    until: Monotonic,
}

impl<W> Line<W> {
    /// Notes a fetch. A new session gets no records before [`Line::admit`].
    pub fn join(&mut self, now: Monotonic, holder: Holder, records_max: Option<usize>) {
        let session = self.sessions.entry(holder).or_insert_with(|| {
            self.joined += 1;
            Session { number: self.joined, seen: now, records_max: usize::MAX }
        });
        (session.seen, session.records_max) = (now, records_max.unwrap_or(session.records_max).max(1));
    }

    /// The number of the latest session, unless it is admitted.
    pub fn newcomer(&self) -> Option<u64> {
        (self.joined > self.admitted).then_some(self.joined)
    }

    /// Admits the sessions up to this number.
    pub fn admit(&mut self, newcomer: u64) {
        self.admitted = newcomer;
    }

    pub fn leave(&mut self, holder: Holder) {
        self.sessions.remove(&holder);
        self.waiting.retain(|(other, _)| *other != holder);
        self.end_turn(holder);
    }

    /// Forgets the sessions that do not wait, and have not fetched since `since`.
    pub fn forget_idle(&mut self, since: Monotonic) {
        self.sessions.retain(|holder, it| it.seen >= since || self.waiting.iter().any(|(other, _)| other == holder));
    }

    pub fn has(&self, holder: Holder) -> bool {
        self.sessions.contains_key(&holder)
    }

    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    pub fn wait(&mut self, holder: Holder, waker: W) {
        self.end_turn(holder);
        self.waiting.push_back((holder, waker));
    }

    pub fn stop_waiting(&mut self, is_over: impl Fn(&W) -> bool) {
        self.waiting.retain(|(_, waker)| !is_over(waker));
    }

    pub fn into_waiting(self) -> impl Iterator<Item = W> {
        self.waiting.into_iter().map(|(_, waker)| waker)
    }

    /// Gives turns to the first waiting sessions, until all `available` records are kept for one.
    pub fn call(&mut self, now: Monotonic, available: usize, locks_max: usize, mut wake: impl FnMut(W)) {
        self.turns.retain(|turn| turn.until > now);
        while available > self.kept()
            && let Some(index) = self.waiting.iter().position(|(holder, _)| self.is_admitted(*holder))
            && let Some((holder, waker)) = self.waiting.remove(index)
        {
            self.join(now, holder, None);
            let records = self.sessions[&holder].records_max.min(self.equal_part(locks_max));
            self.turns.push(Turn { holder, records, until: now.after(TURN) });
            wake(waker);
        }
    }

    /// The most records that the session may lock now.
    pub fn allowance(&self, holder: Holder, available: usize, locks_max: usize) -> usize {
        let kept = if self.turns.iter().any(|turn| turn.holder == holder) { 0 } else { self.kept() };
        match available.saturating_sub(kept) {
            left if self.is_admitted(holder) => left.min(self.equal_part(locks_max)),
            _ => 0,
        }
    }

    pub fn end_turn(&mut self, holder: Holder) {
        self.turns.retain(|turn| turn.holder != holder);
    }

    /// When [`Line::call`] is due even if nothing else happens.
    pub fn next_call(&self) -> Option<Monotonic> {
        self.turns.first().filter(|_| !self.waiting.is_empty()).map(|turn| turn.until)
    }

    fn is_admitted(&self, holder: Holder) -> bool {
        self.sessions.get(&holder).is_some_and(|session| session.number <= self.admitted)
    }

    fn kept(&self) -> usize {
        self.turns.iter().map(|turn| turn.records).sum()
    }

    fn equal_part(&self, locks_max: usize) -> usize {
        (locks_max / self.sessions.len().max(1)).max(1)
    }
}
