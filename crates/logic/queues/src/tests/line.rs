//! Which sessions are called, and how many records they get.

use super::{holder, ms};
use crate::Line;

fn waiting(sessions: u64) -> Line<u64> {
    let mut line = Line::default();
    for number in 0..sessions {
        line.join(ms(0), holder(number), Some(500));
        line.wait(holder(number), number);
    }
    line.admit(line.newcomer().unwrap());
    line
}

fn call(line: &mut Line<u64>, now_ms: u64, available: usize) -> Vec<u64> {
    let mut called = Vec::new();
    line.call(ms(now_ms), available, 2_000, |number| called.push(number));
    called
}

#[test]
fn one_record_calls_one_session_and_the_next_if_that_stays_away() {
    let line = &mut waiting(16);
    assert_eq!([call(line, 0, 1), call(line, 4, 1)], [vec![0], vec![]]);
    assert_eq!([0, 9].map(|number| line.allowance(holder(number), 1, 2_000)), [1, 0]);
    assert_eq!((line.next_call(), call(line, 5, 1)), (Some(ms(5)), vec![1]));
}

#[test]
fn sixteen_sessions_share_the_locks() {
    let line = &mut waiting(16);
    assert_eq!(call(line, 0, 2_000), Vec::from_iter(0..16));
    assert_eq!(line.allowance(holder(0), 2_000, 2_000), 125);
}

#[test]
fn a_session_gets_nothing_before_it_is_admitted_or_after_it_has_left() {
    let line = &mut waiting(1);
    line.leave(holder(0));
    line.join(ms(0), holder(1), None);
    line.wait(holder(1), 1);
    line.forget_idle(ms(99));
    assert!(call(line, 0, 9).is_empty());
    assert_eq!([0, 1].map(|number| line.allowance(holder(number), 9, 2_000)), [0, 0]);
    line.admit(line.newcomer().unwrap());
    assert_eq!(call(line, 0, 9), [1]);
}
