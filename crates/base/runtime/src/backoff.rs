//! Backoff: how long to pause before each retry.

use std::time::Duration;

/// Pauses that double up to a limit. To begin again, take a new copy of the constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    next: Duration,
    longest: Duration,
}

impl Backoff {
    pub const fn from_millis(first: u64, longest: u64) -> Backoff {
        Backoff { next: Duration::from_millis(first), longest: Duration::from_millis(longest) }
    }

    pub fn pause(&mut self) -> Duration {
        let (pause, next) = (self.next, self.after(1));
        self.next = next;
        pause
    }

    /// The pause that follows so many earlier ones.
    pub fn after(self, pauses: u32) -> Duration {
        self.next.saturating_mul(2_u32.saturating_pow(pauses)).min(self.longest)
    }

    pub const fn longest(self) -> Duration {
        self.longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let mut backoff = Backoff::from_millis(3, 20);
        assert_eq!([0, 2, u32::MAX].map(|pauses| backoff.after(pauses).as_millis()), [3, 12, 20]);
        assert_eq!([(); 5].map(|()| backoff.pause().as_millis()), [3, 6, 12, 20, 20]);
    }
}
