//! The scrubber: reads all logs of a directory again and again, so that damage is found while other replicas are
//! intact.
//!
//! *Invariants*: it reads from the disk, not from a cache; keeps to the shard's share of the operator's rate; gives way
//! to producers; and holds up neither retention nor the closing of a log. After a restart it goes on where it was a
//! minute earlier.
//! *Not here*: the checks (`storage::log`), the repair (`repair`).

mod position;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use model::{Monotonic, PartitionId};
use storage::disk::DiskError;
use storage::drive::Work;
use storage::log::LogFiles;

use super::context::Context;
use super::log_dir::{LogDir, Step};
use super::logs::Logs;
use super::replicas::Replicas;
use position::Position;

/// The bytes that are checked between two pauses. Opening a segment counts as at least that many.
const STEP_BYTES: usize = 256 << 10;
/// The time from the start to the first step: a broker that starts has more urgent work for its disks.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
/// How often the position is stored during a pass, unless passes are meant to be more frequent than that.
const STORE_INTERVAL: Duration = Duration::from_secs(60);

/// What the scrubbing of a shard's directories has in common.
#[derive(Clone)]
pub(super) struct Scrubber {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    /// [`Position::ended_ms`] of each directory, by the path of its position.
    ended_ms: Rc<RefCell<BTreeMap<PathBuf, i64>>>,
}

/// The scrubbing of one directory.
struct Scrub {
    scrubber: Scrubber,
    cx: Rc<Context>,
    dir: Rc<LogDir>,
    position: Position,
    stored_at: Monotonic,
}

impl Scrubber {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) -> Scrubber {
        Scrubber { cx, replicas, logs, ended_ms: Rc::default() }
    }

    /// Runs for as long as the shard lives.
    pub(super) async fn run(self, dir: Rc<LogDir>) {
        let cx = self.cx.clone();
        let begun = self.cx.rt.now();
        cx.rt.sleep(limits::HOUSEKEEPING_INTERVAL).await;
        let stored = dir.disk.read_small(&dir.scrub_position_path()).await.ok();
        let position = stored.and_then(|text| Position::parse(&text)).unwrap_or(Position::first(cx.rt.wall_ms()));
        let mut scrub = Scrub { scrubber: self, cx, dir, position, stored_at: begun };
        scrub.wait(begun, |interval| interval.min(FIRST_PAUSE)).await;
        while !scrub.cx.is_stopping() && scrub.dir.failure().is_none() {
            if scrub.position.next.is_none() {
                let passed = scrub.position.since_begun(scrub.cx.rt.wall_ms());
                scrub.wait(scrub.cx.rt.now(), |interval| interval.saturating_sub(passed)).await;
                scrub.position.begun_ms = scrub.cx.rt.wall_ms();
            }
            scrub.pass().await;
        }
        scrub.scrubber.ended_ms.borrow_mut().remove(&scrub.dir.scrub_position_path());
    }
}

impl Scrub {
    /// Checks the rest of the directory's logs, in the order of their ids.
    async fn pass(&mut self) {
        let first = self.position.next;
        let ids = self.scrubber.logs.ids_to_scrub(&self.dir);
        for id in ids.into_iter().filter(|id| first.is_none_or(|(first, _)| *id >= first)) {
            let mut offset = first.filter(|(first, _)| *first == id).map_or(0, |(_, offset)| offset);
            // New records are left to the next pass, or this one would never get past a busy log.
            let end_offset = self.scrubber.logs.end_offset(id).unwrap_or(0);
            while let Some(files) = self.scrubber.logs.files_to_scrub(id, offset).filter(|_| offset < end_offset) {
                if let Err(error) = self.check_segment(id, &files, offset).await {
                    tracing::warn!("{}: the scrubber skips a segment: {error}", self.cx.name_of(id));
                    self.wait(self.cx.rt.now(), |_| limits::HOUSEKEEPING_INTERVAL).await;
                }
                offset = files.end_offset().max(offset + 1);
            }
            self.cx.rt.yield_if_needed().await;
        }
        if !self.cx.is_stopping() {
            self.position.next = None;
            self.position.ended_ms = self.cx.rt.wall_ms();
            self.store().await;
        }
    }

    async fn check_segment(&mut self, id: PartitionId, files: &LogFiles, offset: i64) -> Result<(), DiskError> {
        let mut begun = self.cx.rt.now();
        let Some(mut walk) = files.walk(offset).await? else { return Ok(()) };
        walk.scrub();
        while !walk.offsets().is_empty() && !self.cx.is_stopping() {
            let bytes = walk.check(STEP_BYTES).await?;
            self.cx.metrics.scrubbed.add(bytes as u64);
            if walk.is_suspect() {
                self.scrubber.replicas.look_for_damage(id);
            }
            self.position.next = Some((id, walk.offsets().start));
            let interval = Duration::from_millis(self.cx.running(&self.cx.image()).own().log_scrub_interval_ms);
            if self.cx.rt.now().since(self.stored_at) >= STORE_INTERVAL.min(interval) {
                self.store().await;
            }
            let step = Step { time: self.cx.rt.now().since(begun), bytes: bytes.max(STEP_BYTES), is_urgent: false };
            let limit = |broker: &config::broker::BrokerConfig| {
                self.update_age();
                (!self.cx.is_stopping()).then(|| broker.log_scrub_bytes_per_second as f64 / self.cx.shards as f64)
            };
            self.dir.pace(Work::Scrub, step, limit).await;
            begun = self.cx.rt.now();
        }
        Ok(())
    }

    /// Waits until `pause` after `begun`, and for as long as the scrubber is turned off. `pause` gets the
    /// interval, which operators may change meanwhile.
    async fn wait(&self, begun: Monotonic, pause: impl Fn(Duration) -> Duration) {
        while !self.cx.is_stopping() {
            self.update_age();
            let broker = self.cx.running(&self.cx.image()).own();
            let left = match broker.log_scrub_bytes_per_second {
                0 => Duration::MAX,
                _ => pause(Duration::from_millis(broker.log_scrub_interval_ms))
                    .saturating_sub(self.cx.rt.now().since(begun)),
            };
            self.cx.rt.sleep(left.min(limits::HOUSEKEEPING_INTERVAL)).await;
            if left <= limits::HOUSEKEEPING_INTERVAL {
                return;
            }
        }
    }

    fn update_age(&self) {
        let ended_ms = &mut *self.scrubber.ended_ms.borrow_mut();
        ended_ms.insert(self.dir.scrub_position_path(), self.position.ended_ms);
        let age_ms = ended_ms.values().map(|ended_ms| self.cx.rt.wall_ms().saturating_sub(*ended_ms)).max();
        self.cx.metrics.scrub_age.set(age_ms.unwrap_or(0).max(0) / 1000);
    }

    async fn store(&mut self) {
        self.stored_at = self.cx.rt.now();
        let path = self.dir.scrub_position_path();
        let text = self.position.to_string();
        if let Err(error) = self.dir.disk.replace_small(&path, text.as_bytes()).await {
            tracing::debug!("after a restart, the scrubber will repeat some of its work: {error}");
        }
    }
}
