//! Limits how often a kind of log line is written.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::time::Duration;

use model::Monotonic;

/// Lines about further subjects are left out: anyone who reaches a port can cause new ones.
const SUBJECTS_MAX: usize = 64;

/// Admits a number of lines about each subject in an interval, which begins with the first of them.
pub struct LogLimit {
    lines_max: u32,
    interval: Duration,
    subjects: RefCell<Vec<Subject>>,
    left_out: Cell<u64>,
}

struct Subject {
    name: String,
    first_at: Monotonic,
    lines: u32,
}

/// The end of a line: it says how many lines before it were left out, if any.
pub struct LeftOut(u64);

impl LogLimit {
    pub const fn new(lines_max: u32, interval: Duration) -> LogLimit {
        LogLimit { lines_max, interval, subjects: RefCell::new(Vec::new()), left_out: Cell::new(0) }
    }

    /// `None` if the line must be left out.
    pub fn admit(&self, now: Monotonic) -> Option<LeftOut> {
        self.admit_about("", now)
    }

    pub fn admit_about(&self, subject: &str, now: Monotonic) -> Option<LeftOut> {
        let subjects = &mut *self.subjects.borrow_mut();
        subjects.retain(|it| now.since(it.first_at) < self.interval);
        match subjects.iter().position(|it| it.name == subject) {
            Some(index) if subjects[index].lines < self.lines_max => subjects[index].lines += 1,
            None if subjects.len() < SUBJECTS_MAX => {
                subjects.push(Subject { name: subject.to_owned(), first_at: now, lines: 1 });
            }
            Some(_) | None => {
                self.left_out.update(|lines| lines + 1);
                return None;
            }
        }
        Some(LeftOut(self.left_out.take()))
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 { Ok(()) } else { write!(f, " ({} such lines were left out)", self.0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    #[test]
    fn the_first_line_of_the_next_interval_counts_those_that_were_left_out() {
        let limit = LogLimit::new(2, INTERVAL);
        let left_out = [0, 8, 9, 9, 10, 10, 10].map(|s| limit.admit(Monotonic(s * 1_000_000_000)).map(|it| it.0));
        assert_eq!(left_out, [Some(0), Some(0), None, None, Some(2), Some(0), None]);
    }

    #[test]
    fn a_subject_is_due_once_in_an_interval_and_subjects_are_bounded() {
        let (limit, now) = (LogLimit::new(1, INTERVAL), Monotonic(0));
        let count_due = |now| (0..1_000).filter_map(|number| limit.admit_about(&(number / 2).to_string(), now)).count();
        assert_eq!(count_due(now), SUBJECTS_MAX);
        assert_eq!(count_due(now.after(INTERVAL / 2)), 0);
        assert_eq!(count_due(now.after(INTERVAL)), SUBJECTS_MAX);
    }
}
