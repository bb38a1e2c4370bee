//! Decides which shards may compact: a few at a time, as far as the broker's memory for keys reaches.
//!
//! *Which core*: metadata.
//! *Invariants*: shards get their turns in the order in which they asked. A shard has at most one entry. A turn that
//! is not renewed ends by itself, so that a shard that hangs does not stop the others.
//! *Why* not a fixed share for each shard: a log whose keys do not fit is rewritten once for each part of them, and
//! most shards have nothing to compact most of the time.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use mesh::Caller;
use mesh::message::CompactionTurn;
use model::{Monotonic, ShardId};
use runtime::Rt;
use runtime::local::Notify;

pub(super) struct Compactions {
    rt: Rt,
    turns: RefCell<Turns<Caller>>,
    asked: Notify,
}

impl Compactions {
    pub(super) fn start(rt: &Rt) -> Rc<Compactions> {
        let compactions = Rc::new(Compactions { rt: rt.clone(), turns: RefCell::default(), asked: Notify::default() });
        rt.spawn(compactions.clone().keep_time());
        compactions
    }

    pub(super) fn on_turn(&self, turn: CompactionTurn, caller: Caller) {
        let superseded = self.turns.borrow_mut().ask(turn, caller);
        self.answer(superseded);
        self.asked.notify();
    }

    pub(super) fn on_end(&self, shard: ShardId) {
        let superseded = self.turns.borrow_mut().end(shard);
        self.answer(superseded);
    }

    /// Answers the shards whose turn it is, and a call that its shard no longer waits for.
    fn answer(&self, superseded: Option<Caller>) {
        let turns = &mut *self.turns.borrow_mut();
        for caller in turns.admit(self.rt.now()).into_iter().chain(superseded) {
            caller.reply::<CompactionTurn>(turns.running.len());
        }
    }

    /// Lets turns run out while shards wait.
    async fn keep_time(self: Rc<Self>) {
        loop {
            self.asked.notified().await;
            while !self.turns.borrow().waiting.is_empty() {
                self.rt.sleep(limits::HOUSEKEEPING_INTERVAL).await;
                self.answer(None);
            }
        }
    }
}

/// The shards that compact and those that wait to. `C` is a caller that waits for its answer.
struct Turns<C> {
    /// Each with the time at which its turn runs out.
    running: Vec<(CompactionTurn, Monotonic)>,
    waiting: VecDeque<(CompactionTurn, C)>,
}

impl<C> Default for Turns<C> {
    fn default() -> Turns<C> {
        Turns { running: Vec::new(), waiting: VecDeque::new() }
    }
}

impl<C> Turns<C> {
    /// Queues a request; one that renews a turn goes first. Returns the shard's earlier caller if that still waited.
    fn ask(&mut self, turn: CompactionTurn, caller: C) -> Option<C> {
        let renews = self.running.iter().any(|(running, _)| running.shard == turn.shard);
        let superseded = self.end(turn.shard);
        match renews {
            true => self.waiting.push_front((turn, caller)),
            false => self.waiting.push_back((turn, caller)),
        }
        superseded
    }

    /// Forgets a shard. Returns its caller if that still waited.
    fn end(&mut self, shard: ShardId) -> Option<C> {
        self.running.retain(|(turn, _)| turn.shard != shard);
        let index = self.waiting.iter().position(|(turn, _)| turn.shard == shard)?;
        self.waiting.remove(index).map(|(_, caller)| caller)
    }

    /// Begins the turns for which there is room. Returns their callers.
    fn admit(&mut self, now: Monotonic) -> Vec<C> {
        self.running.retain(|(_, until)| *until > now);
        let mut admitted = Vec::new();
        while self.waiting.front().is_some_and(|(next, _)| self.has_room_for(next))
            && let Some((turn, caller)) = self.waiting.pop_front()
        {
            self.running.push((turn, now.after(limits::COMPACTION_TURN)));
            admitted.push(caller);
        }
        admitted
    }

    fn has_room_for(&self, next: &CompactionTurn) -> bool {
        let used_bytes: usize = self.running.iter().map(|(turn, _)| turn.keys_bytes).sum();
        let fits = self.running.len() < limits::COMPACTIONS_MAX && used_bytes + next.keys_bytes <= next.budget_bytes;
        fits || self.running.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Monotonic = Monotonic(0);
    const NONE: [usize; 0] = [];

    /// A shard asks for a part of a budget of 100 bytes. Returns the shards that may compact from now on.
    fn ask(turns: &mut Turns<usize>, shard: usize, keys_bytes: usize, now: Monotonic) -> Vec<usize> {
        assert_eq!(turns.ask(CompactionTurn { shard: ShardId(shard), keys_bytes, budget_bytes: 100 }, shard), None);
        turns.admit(now)
    }

    fn end(turns: &mut Turns<usize>, shard: usize) -> Vec<usize> {
        assert_eq!(turns.end(ShardId(shard)), None);
        turns.admit(START)
    }

    #[test]
    fn only_a_few_shards_compact_at_a_time() {
        let mut turns = Turns::default();
        let admitted: Vec<usize> = (0..63).flat_map(|shard| ask(&mut turns, shard, 1, START)).collect();
        assert_eq!(admitted, Vec::from_iter(0..limits::COMPACTIONS_MAX));
        assert_eq!(end(&mut turns, 1), [limits::COMPACTIONS_MAX]);
    }

    #[test]
    fn a_large_compaction_gets_all_the_memory_and_small_ones_do_not_starve_it() {
        let mut turns = Turns::default();
        assert_eq!(ask(&mut turns, 0, 10, START), [0]);
        assert_eq!(ask(&mut turns, 1, 100, START), NONE);
        assert_eq!(ask(&mut turns, 2, 10, START), NONE);
        assert_eq!(ask(&mut turns, 3, 90, START), NONE);
        assert_eq!(end(&mut turns, 0), [1]);
        assert_eq!(end(&mut turns, 1), [2, 3]);
    }

    #[test]
    fn a_turn_lasts_while_it_is_renewed_and_a_shard_that_hangs_loses_it() {
        let mut turns = Turns::default();
        assert_eq!(ask(&mut turns, 0, 100, START), [0]);
        assert_eq!(ask(&mut turns, 1, 100, START), NONE);
        let renewed = START.after(limits::COMPACTION_TURN / 2);
        assert_eq!(ask(&mut turns, 0, 100, renewed), [0]);
        assert_eq!(turns.admit(START.after(limits::COMPACTION_TURN)), NONE);
        let later = renewed.after(limits::COMPACTION_TURN);
        assert_eq!(turns.admit(later), [1]);
        assert_eq!(ask(&mut turns, 0, 100, later), NONE, "it runs again, and must queue");
        assert_eq!(turns.end(ShardId(0)), Some(0));
    }
}
