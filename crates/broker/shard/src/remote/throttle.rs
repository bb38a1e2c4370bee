//! Keeps a shard to its equal share of one of the broker's rate limits.

use std::time::Duration;

use config::broker::BrokerConfig;
use futures_util::lock::Mutex;
use model::Monotonic;

use crate::context::Context;

/// How soon a changed limit applies.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Throttle {
    bytes_per_second: fn(&BrokerConfig) -> u64,
    /// The last transfer that was admitted: its time and size.
    last: Mutex<(Monotonic, usize)>,
}

impl Throttle {
    pub(super) fn new(bytes_per_second: fn(&BrokerConfig) -> u64) -> Throttle {
        Throttle { bytes_per_second, last: Mutex::new((Monotonic(0), 0)) }
    }

    /// The bytes that a read-ahead may download: one second of the rate, or none while another download waits.
    pub(super) fn spare_bytes(&self, cx: &Context) -> usize {
        self.last.try_lock().map_or(0, |_| self.rate(cx) as usize)
    }

    fn rate(&self, cx: &Context) -> f64 {
        (self.bytes_per_second)(&cx.running(&cx.image()).own()) as f64 / cx.shards as f64
    }

    /// Waits until the previous transfer is paid for.
    pub(crate) async fn admit(&self, cx: &Context, bytes: usize) {
        let mut last = self.last.lock().await;
        loop {
            let cost = Duration::try_from_secs_f64(last.1 as f64 / self.rate(cx)).unwrap_or(CHECK_INTERVAL);
            match cost.saturating_sub(cx.rt.now().since(last.0)) {
                Duration::ZERO => return *last = (cx.rt.now(), bytes),
                pause => cx.rt.sleep(pause.min(CHECK_INTERVAL)).await,
            }
        }
    }
}
