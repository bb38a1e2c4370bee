//! Repeats an attempt until the timeout is over.
//!
//! *Invariants*: the timeout counts from the request that has failed first, and later requests get only what is left of
//! it. So it limits the time without progress, and not long work. Of nested loops only the outermost repeats.

use std::time::{Duration, Instant};

use crate::{Client, Failure};

pub const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// With less time, the last attempt could hardly succeed.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(500);

/// The owner of the clients that an attempt uses.
pub(crate) trait Caller: Sized {
    fn clients(&mut self) -> impl Iterator<Item = &mut Client>;

    /// Makes one attempt, when `waited` of the timeout is used up.
    fn attempt<T>(&mut self, waited: Duration, attempt: impl FnOnce(&mut Self) -> T) -> T {
        self.clients().for_each(|it| it.time_left = Some(it.timeout().saturating_sub(waited).max(ATTEMPT_TIME_MIN)));
        let outcome = attempt(self);
        self.clients().for_each(|it| it.time_left = None);
        outcome
    }

    /// `before_retry` gets the reason of a transient failure, and the time without progress.
    fn retry<T>(
        &mut self,
        timeout: Duration,
        mut attempt: impl FnMut(&mut Self) -> Result<T, Failure>,
        mut before_retry: impl FnMut(&mut Self, &str, Duration),
    ) -> Result<T, Failure> {
        if self.clients().any(|it| it.time_left.is_some()) {
            return attempt(self);
        }
        let began = Instant::now();
        let mut outcome = self.attempt(Duration::ZERO, &mut attempt);
        let failing_since = self.clients().map(|it| it.asked_at).fold(began, Instant::max);
        while let Err(Failure::Transient(why)) = &outcome
            && failing_since.elapsed() + RETRY_PAUSE < timeout
        {
            before_retry(self, why, failing_since.elapsed());
            std::thread::sleep(RETRY_PAUSE);
            match self.attempt(failing_since.elapsed(), &mut attempt) {
                // This attempt was cut short, so the one before says more about the cause.
                Err(Failure::Transient(_)) if failing_since.elapsed() >= timeout => break,
                next => outcome = next,
            }
        }
        outcome
    }
}

impl Caller for Client {
    fn clients(&mut self) -> impl Iterator<Item = &mut Client> {
        std::iter::once(self)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::Settings;

    #[test]
    fn the_first_attempt_counts_and_an_inner_loop_adds_no_time() {
        let (timeout, limits) = (ATTEMPT_TIME_MIN + RETRY_PAUSE, RefCell::new(Vec::new()));
        let slow = |client: &mut Client| {
            limits.borrow_mut().push(client.limit());
            std::thread::sleep(timeout / 2);
            Err::<(), _>(Failure::Transient(String::new()))
        };
        let mut client = Client::new(vec![String::new()], timeout, Settings::default());
        assert!(client.persist(|client| client.persist(slow)).is_err());
        assert!([timeout, ATTEMPT_TIME_MIN].starts_with(&limits.borrow()), "{limits:?}");
        assert_eq!(client.limit(), timeout);
    }
}
