//! Ends the stay of `divergent` directories. Any crash can add one, so they must not wait for an operator for ever.
//!
//! *Which core*: any; pure.
//! *Invariants*: neither a full disk nor a wall clock that jumps shortens the stay. A clock that is ahead from the start
//! must stay so for [`CONFIRMATION`].
//!
//! A directory stays for eight days: seven by the wall clock, and one more for that confirmation, which a restart
//! begins anew.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use model::Monotonic;
use storage::data_dir::aside::{Aside, Cause};

const KEPT_MS: i64 = 7 * 24 * 3600 * 1000;
/// How long the wall clock must keep saying that the time is over.
const CONFIRMATION: Duration = Duration::from_secs(24 * 3600);

/// When each directory goes at the earliest.
#[derive(Default)]
pub(super) struct Expiry(BTreeMap<PathBuf, Monotonic>);

impl Expiry {
    /// Notes a directory, and returns whether it must go. `before` is of the previous sweep.
    pub(super) fn note(&mut self, before: &Expiry, aside: &Aside, now: Monotonic, wall_ms: i64) -> bool {
        if aside.cause != Cause::Divergent {
            return false;
        }
        let left =
            Duration::from_millis((KEPT_MS - wall_ms.saturating_sub(aside.at_ms).clamp(0, KEPT_MS)).unsigned_abs());
        let by_wall = now.after(left.max(CONFIRMATION));
        let due =
            before.0.get(&aside.path).map_or(by_wall, |due| if left.is_zero() { *due } else { by_wall.max(*due) });
        self.0.insert(aside.path.clone(), due);
        due <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_divergent_tail_expires_and_only_if_the_clock_insists() {
        let daily = |cause, walls_ms: [i64; 4]| {
            let (name, path) = Default::default();
            let aside = Aside { name, path, cause, at_ms: 0, topic_id: None, partition: None, bytes: None };
            let (mut expiry, mut now) = (Expiry::default(), Monotonic(0));
            walls_ms.map(|wall_ms| {
                now = now.after(CONFIRMATION);
                let before = std::mem::take(&mut expiry);
                expiry.note(&before, &aside, now, wall_ms)
            })
        };
        assert_eq!(daily(Cause::Divergent, [KEPT_MS; 4]), [false, true, true, true]);
        assert_eq!(daily(Cause::Divergent, [KEPT_MS, 1, KEPT_MS - 1, KEPT_MS]), [false; 4]);
        assert_eq!(daily(Cause::Divergent, [-KEPT_MS; 4]), [false; 4]);
        assert_eq!(daily(Cause::Overruled, [KEPT_MS; 4]), [false; 4]);
    }
}
