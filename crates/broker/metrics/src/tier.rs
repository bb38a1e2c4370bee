//! The metrics of a tiered partition.
//!
//! *Which core*: the partition's shard writes them, and the admin thread reads them.

use std::sync::{Arc, Mutex};

use model::Monotonic;

use super::instrument::{Counter, Gauge};
use super::table::metric_set;

metric_set! {
    /// Only the leader has a size and a backlog.
    pub struct TierMetrics {
        /// The size of a topic's records in the store, in bytes, for the partitions that this broker leads.
        size: Gauge = "chronik_topic_remote_size_bytes";
        /// The size of a topic's closed segments that this broker has yet to upload, in bytes.
        backlog: Gauge = "chronik_topic_remote_backlog_bytes";
        /// Bytes of a topic that this broker has uploaded.
        uploaded: Counter = "chronik_topic_remote_uploaded_bytes_total";
        /// Bytes of a topic that this broker has downloaded for consumers.
        downloaded: Counter = "chronik_topic_remote_downloaded_bytes_total";
        /// Failed uploads, downloads and removals of a topic's objects.
        errors: Counter = "chronik_topic_remote_errors_total";
        /// Uploads and lists of a topic that this broker has replaced, because the store had lost or damaged them.
        mended: Counter = "chronik_topic_remote_mended_total";
    }
    also {
        /// 1 while the topic is tiered.
        is_tiered: Gauge;
        /// 1 while unused objects stay because an earlier cluster has written them.
        keeps_inherited: Gauge;
        /// Why the leader's uploads or removals fail.
        write_error: LastError;
        /// Why a recent download has failed.
        read_error: LastError;
    }
}

/// An error with its remedy and time. The shard does not wait for the lock: it repeats each update soon.
#[derive(Default)]
pub struct LastError(Mutex<Option<(Arc<str>, Monotonic)>>);

impl LastError {
    pub fn set(&self, text: Arc<str>, now: Monotonic) {
        if let Ok(mut last) = self.0.try_lock() {
            *last = Some((text, now));
        }
    }

    pub fn clear_if(&self, is_outdated: impl FnOnce(Monotonic) -> bool) {
        if let Ok(mut last) = self.0.try_lock() {
            last.take_if(|(_, at)| is_outdated(*at));
        }
    }

    pub fn get(&self) -> Option<Arc<str>> {
        Some(self.0.lock().ok()?.as_ref()?.0.clone())
    }
}
