//! Explores every schedule of a new idempotent producer against [`Marks`]. No batch may be believed, because every missing
//! one is still to come.
//!
//! The leader may refuse any batch. The client may move to a second connection, and the leader may still read the first.
//! That move may also be one to a new leader, while the former one leaves its batches unanswered for any time.

use std::collections::{BTreeSet, VecDeque};

use ::model::TopicId;

use super::*;

const BATCHES: i32 = 3;

#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    None,
    IgnoresConnection,
    RefusalKeepsMarks,
    /// The client repeats a batch while an earlier one is with the former leader.
    HastyClient,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    stored: i32,
    marks: Marks,
    leader_epoch: i32,
    connection: usize,
    wires: [VecDeque<i32>; 2],
    /// On the current connection: each batch, and whether it is stored.
    answers: VecDeque<(i32, bool)>,
    acknowledged: BTreeSet<i32>,
    sent: BTreeSet<i32>,
    with_former_leader: BTreeSet<i32>,
}

fn sender(connection: usize) -> Sender {
    let partition = PartitionId { topic_id: TopicId(uuid::Uuid::nil()), partition: 0 };
    Sender { partition, connection: ConnectionId(Monotonic(connection as u64)), producer: (ProducerId(1), 0) }
}

impl State {
    fn after(&self, change: impl FnOnce(&mut State)) -> State {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    fn in_flight(&self) -> BTreeSet<i32> {
        self.wires[self.connection].iter().copied().chain(self.answers.iter().map(|(batch, _)| *batch)).collect()
    }

    fn steps_of_client(&self, flaw: Flaw) -> Vec<State> {
        let (mut next, in_flight) = (Vec::new(), self.in_flight());
        let is_unsent = |batch: &i32| {
            [&self.acknowledged, &in_flight, &self.with_former_leader].iter().all(|it| !it.contains(batch))
        };
        if let Some(batch) = (0..BATCHES).find(is_unsent) {
            let must_wait = self.sent.contains(&batch) && self.with_former_leader.first().is_some_and(|it| *it < batch);
            if !must_wait || flaw == Flaw::HastyClient {
                next.push(self.after(|it| _ = (it.wires[it.connection].push_back(batch), it.sent.insert(batch))));
            }
        }
        if let Some(&(batch, is_stored)) = self.answers.front() {
            next.push(
                self.after(|it| _ = (it.answers.pop_front(), it.acknowledged.extend(is_stored.then_some(batch)))),
            );
        }
        if self.connection == 0 {
            let moved = self.after(|it| (it.connection, it.answers) = (1, VecDeque::new()));
            next.push(
                moved.after(|it| {
                    (it.leader_epoch, it.wires[0], it.with_former_leader) = (1, VecDeque::new(), in_flight)
                }),
            );
            next.push(moved);
        }
        next.push(self.after(|it| it.with_former_leader.clear()));
        next
    }

    /// `None`: the leader has believed a batch.
    fn steps_of_leader(&self, wire: usize, flaw: Flaw) -> Option<Vec<State>> {
        let Some(&batch) = self.wires[wire].front() else { return Some(Vec::new()) };
        let sender = sender(if flaw == Flaw::IgnoresConnection { 0 } else { wire });
        let answered = |is_stored, clears| {
            self.after(|it| {
                it.wires[wire].pop_front();
                it.answers.extend((wire == it.connection).then_some((batch, is_stored)));
                if clears {
                    it.marks.on_batch(&sender, batch);
                }
            })
        };
        let mut judged = answered(batch <= self.stored, true);
        if batch <= self.stored {
            judged.stored = self.stored.max(batch + 1);
        } else if judged.marks.believes(sender, batch, LeaderEpoch(self.leader_epoch), Monotonic(0)) {
            return None;
        }
        Some(vec![judged, answered(false, flaw != Flaw::RefusalKeepsMarks)])
    }
}

/// Returns the number of states, or `None` if a batch is believed in any.
fn explore(flaw: Flaw) -> Option<usize> {
    let (wires, answers, acknowledged, sent, with_former_leader) = Default::default();
    let marks = Marks::new(usize::MAX);
    let start = State {
        stored: 0,
        marks,
        leader_epoch: 0,
        connection: 0,
        wires,
        answers,
        acknowledged,
        sent,
        with_former_leader,
    };
    let (mut seen, mut queue) = (BTreeSet::from([start.clone()]), vec![start]);
    while let Some(state) = queue.pop() {
        let next = [state.steps_of_client(flaw), state.steps_of_leader(0, flaw)?, state.steps_of_leader(1, flaw)?];
        queue.extend(next.into_iter().flatten().filter(|next| seen.insert(next.clone())));
    }
    Some(seen.len())
}

#[test]
fn no_batch_overtakes_another_and_each_condition_is_needed() {
    assert!(explore(Flaw::None) > Some(1_000));
    assert_eq!([Flaw::IgnoresConnection, Flaw::RefusalKeepsMarks, Flaw::HastyClient].map(explore), [None; 3]);
}

#[test]
fn a_batch_is_believed_at_its_first_retry_if_the_client_has_given_up_the_earlier_one() {
    let mut marks = Marks::new(usize::MAX);
    let believed = [1, 2, 3, 1, 2].map(|sequence| {
        marks.on_batch(&sender(0), sequence);
        sequence > 1 && marks.believes(sender(0), sequence, LeaderEpoch(0), Monotonic(0))
    });
    assert_eq!(believed, [false; 5]);
    assert!(marks.believes(sender(0), 2, LeaderEpoch(0), Monotonic(0)));
}

#[test]
fn a_table_that_is_full_of_marks_that_nobody_needs_is_emptied() {
    let mut marks = Marks::new(0);
    let of = |id| Sender { producer: (ProducerId(id), 0), ..sender(0) };
    let mut believes = |producer, now| marks.believes(of(producer), 1, LeaderEpoch(0), now);
    assert_eq!([0, 1, 2, 2].map(|producer| believes(producer, Monotonic(0))), [false; 4]);
    assert_eq!([2, 2].map(|producer| believes(producer, Monotonic(0).after(FULL_FOR))), [false, true]);
}

#[test]
fn the_closed_connections_of_a_producer_take_no_room() {
    let mut marks = Marks::new(0);
    let believed =
        [0, 1, 2, 3, 3].map(|connection| marks.believes(sender(connection), 1, LeaderEpoch(0), Monotonic(0)));
    assert_eq!(believed, [false, false, false, false, true]);
}
