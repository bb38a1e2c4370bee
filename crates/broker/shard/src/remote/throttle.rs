//! Keeps a shard to its equal share of one of the broker's rate limits.

use std::time::Duration;

use config::broker::BrokerConfig;
use futures_util::lock::Mutex;
use limits::token_bucket::TokenBucket;

use crate::context::Context;

/// How soon a changed limit applies.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Throttle {
    bytes_per_second: fn(&BrokerConfig) -> u64,
    bucket: Mutex<TokenBucket>,
}

impl Throttle {
    pub(super) fn new(bytes_per_second: fn(&BrokerConfig) -> u64) -> Throttle {
        Throttle { bytes_per_second, bucket: Mutex::default() }
    }

    /// The bytes that a read-ahead may download: one second of the rate, or none while another download waits.
    pub(super) fn spare_bytes(&self, cx: &Context) -> usize {
        self.bucket.try_lock().map_or(0, |_| self.rate(cx) as usize)
    }

    fn rate(&self, cx: &Context) -> f64 {
        (self.bytes_per_second)(&cx.running(&cx.image()).own()) as f64 / cx.shards as f64
    }

    /// Waits until the previous transfer is paid for.
    pub(crate) async fn admit(&self, cx: &Context, bytes: usize) {
        let mut bucket = self.bucket.lock().await;
        loop {
            let (rate, now) = (self.rate(cx), cx.rt.now());
            match bucket.debt(rate, now) {
                Duration::ZERO => return bucket.take(bytes, rate, Duration::ZERO, now),
                pause => cx.rt.sleep(pause.min(CHECK_INTERVAL)).await,
            }
        }
    }
}
