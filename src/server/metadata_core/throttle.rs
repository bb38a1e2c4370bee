//! Adds up what the shards copy to replicas outside the ISR, and tells them when to pause.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: shards report after they have sent, so a limit is exceeded by at most one chunk for each stream.
//! *Why* not a fixed share for each shard: most reassignments involve few of them.

use std::collections::BTreeMap;
use std::time::Duration;

use limits::token_bucket::TokenBucket;
use mesh::message::Copied;
use model::{BrokerId, Monotonic};

/// A shard that must pause asks again after this time at the latest, so that a new limit takes effect.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Unused bytes of this much time are saved up. Otherwise each late timer would lower the rate.
const SAVED_MAX: Duration = Duration::from_millis(50);

/// One token bucket for all that this broker sends, and one for each follower.
#[derive(Default)]
pub(super) struct Buckets {
    leader: TokenBucket,
    followers: BTreeMap<BrokerId, TokenBucket>,
}

impl Buckets {
    pub(super) fn on_copied(&mut self, Copied { follower, bytes, throttles }: Copied, now: Monotonic) -> Duration {
        let take = |bucket: &mut TokenBucket, bytes_per_second: Option<u64>| {
            let Some(rate) = bytes_per_second.map(|rate| rate as f64) else {
                *bucket = TokenBucket::default();
                return Duration::ZERO;
            };
            bucket.take(bytes, rate, SAVED_MAX, now);
            bucket.debt(rate, now).min(PAUSE_MAX)
        };
        let of_follower = take(self.followers.entry(follower).or_default(), throttles.follower);
        take(&mut self.leader, throttles.leader).max(of_follower)
    }
}

#[cfg(test)]
mod tests {
    use config::running::Throttles;

    use super::*;

    /// Copies chunks of 100 kB to these followers for 10 s, as fast as allowed. Returns the MB that each has got.
    fn copy(buckets: &mut Buckets, start_s: u64, followers: &[i32], throttles: Throttles) -> Vec<usize> {
        let mut streams = vec![(Duration::ZERO, true, 0); followers.len()];
        for now in (0..10_000).map(|ms| Duration::from_millis(start_s * 1_000 + ms)) {
            for (follower, (due, may_send, sent)) in followers.iter().zip(&mut streams).filter(|(_, it)| it.0 <= now) {
                let copied =
                    Copied { follower: BrokerId(*follower), bytes: if *may_send { 100_000 } else { 0 }, throttles };
                let pause = buckets.on_copied(copied, Monotonic(0).after(now));
                (*due, *may_send, *sent) = (now + pause, pause.is_zero(), *sent + copied.bytes);
            }
        }
        streams.iter().map(|(.., sent)| (sent + 500_000) / 1_000_000).collect()
    }

    #[test]
    fn the_leaders_limit_covers_all_streams_and_a_followers_limit_only_its_own() {
        let of_leader = Throttles { leader: Some(3_000_000), follower: None };
        assert_eq!(copy(&mut Buckets::default(), 0, &[2, 2, 3], of_leader), [10, 10, 10]);
        let of_follower = Throttles { leader: None, follower: Some(2_000_000) };
        assert_eq!(copy(&mut Buckets::default(), 0, &[2, 2, 3], of_follower), [10, 10, 20]);
    }

    #[test]
    fn a_higher_limit_takes_effect_at_once() {
        let buckets = &mut Buckets::default();
        assert_eq!(copy(buckets, 0, &[2], Throttles { leader: Some(1), follower: None }), [0]);
        assert_eq!(copy(buckets, 10, &[2], Throttles { leader: Some(2_000_000), follower: None }), [20]);
    }
}
