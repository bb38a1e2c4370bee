//! Detects a disk that has not worked for some seconds: it stalls, is full, or cannot be read. Until it works again,
//! other in-sync replicas lead this broker's partitions.
//!
//! *Invariants*: no decision here is permanent: once the disk works again, the broker uses it again, and its replicas
//! rejoin the ISR.
//! *Not here*: the election of other leaders (the metadata core asks the controller for it), logs that have failed for
//! good (`failures`), a device that blocks this shard's thread (the metadata core watches for that).
//! *Why* clients are redirected: a broker whose disk stalls cannot apply the controller's decisions, and so does not
//! learn that other brokers lead its partitions.

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use model::Monotonic;

use crate::limits;
use crate::shard::Shard;
use crate::shard::replica::Role;

/// How the disk fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Stalls,
    IsFull,
    IsUnreadable,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Trouble::Stalls => "the disk does not answer",
            Trouble::IsFull => "the disk is full",
            Trouble::IsUnreadable => "the disk cannot be read",
        })
    }
}

/// Recent failures of the disk. Stalls of the shard's own writes are not recorded here: they show in the duration of
/// the oldest flush cycle in flight.
#[derive(Default)]
pub(crate) struct DiskHealth {
    full: Failing,
    unreadable: Failing,
}

/// The times of the first and the last failure in a series.
#[derive(Default)]
struct Failing(Cell<Option<(Monotonic, Monotonic)>>);

impl Failing {
    fn note(&self, now: Monotonic) {
        let since = self.recent(now).map_or(now, |(since, _)| since);
        self.0.set(Some((since, now)));
    }
    fn recent(&self, now: Monotonic) -> Option<(Monotonic, Monotonic)> {
        let is_recent = |last: Monotonic| now.since(last) < limits::DISK_FAILURE_RECENT;
        self.0.get().filter(|(_, last)| is_recent(*last))
    }
    fn lasts(&self, now: Monotonic) -> bool {
        let patience = limits::DISK_TROUBLE_MAX;
        self.recent(now).is_some_and(|(since, last)| last > since && now.since(since) >= patience)
    }
}

/// Checks the disk for as long as the shard lives. Each check retries the logs whose operations have failed, and so
/// soon shows whether the disk works again.
pub(crate) async fn watch(shard: Rc<Shard>) {
    let mut known = None;
    loop {
        shard.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
        if !shard.stopping.get() {
            shard.retry_postponed();
        }
        let trouble = shard.disk_trouble();
        if trouble == known {
            continue;
        }
        match trouble {
            Some(trouble) => {
                tracing::warn!("{trouble}: until it works again, other in-sync replicas lead this broker's partitions");
            }
            None => tracing::info!("the disk works again"),
        }
        shard.metrics.set_disk_trouble(trouble.is_some());
        known = trouble;
    }
}

impl Shard {
    /// A log could not be written because the disk is full.
    pub(crate) fn on_disk_full(&self) {
        self.disk_health.full.note(self.rt.now());
    }

    /// A log could not be read.
    pub(crate) fn on_disk_unreadable(&self) {
        self.disk_health.unreadable.note(self.rt.now());
    }

    fn disk_trouble(&self) -> Option<Trouble> {
        if self.config.injected.keep_leading_without_disk {
            return None;
        }
        let now = self.rt.now();
        if self.disk_stalls_for(limits::DISK_TROUBLE_MAX) {
            return Some(Trouble::Stalls);
        }
        if self.disk_health.full.lasts(now) {
            return Some(Trouble::IsFull);
        }
        self.disk_health.unreadable.lasts(now).then_some(Trouble::IsUnreadable)
    }

    /// Has the oldest flush cycle in flight taken at least `time`?
    pub(crate) fn disk_stalls_for(&self, time: Duration) -> bool {
        self.cycles.in_flight_since().is_some_and(|since| self.rt.now().since(since) >= time)
    }

    /// Whether clients must be sent to other brokers: the disk has stalled for so long that this broker may have lost
    /// its leaderships without knowing it. If this broker is stopping, a shorter stall is enough, because the
    /// controller elects other leaders at once.
    pub(crate) fn sends_clients_away(&self, is_stopping: bool) -> bool {
        let patience =
            if is_stopping { limits::DISK_STALL_WHEN_STOPPING_MAX } else { limits::DISK_STALL_FOR_CLIENTS_MAX };
        if !self.disk_stalls_for(patience) && !self.metadata_health.get().stalls {
            return false;
        }
        let state = self.state.borrow();
        let is_led_elsewhere = |role: &Role| role.leader().is_some_and(|leader| leader.replica_status().isr_size() > 1);
        state.image.controller().is_some() && state.partitions.values().any(|replica| is_led_elsewhere(&replica.role))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_failures_count_only_while_they_persist() {
        let at = |ms: u64| Monotonic(ms * 1_000_000);
        let failing = Failing::default();
        failing.note(at(1_000));
        assert!(!failing.lasts(at(1_000).after(limits::DISK_TROUBLE_MAX)), "once is not again and again");
        for ms in (2_000..6_000).step_by(1_000) {
            failing.note(at(ms));
        }
        assert!(failing.lasts(at(5_500)));
        assert!(!failing.lasts(at(5_000).after(limits::DISK_FAILURE_RECENT)), "it works again");
        failing.note(at(20_000));
        assert!(!failing.lasts(at(20_001)), "another time");
    }
}
