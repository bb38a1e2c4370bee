//! Looks for missing and damaged objects in the background, so that they are found before a consumer needs them.
//!
//! *Why* two scrubbers: at a gentle rate, reading a long history takes far longer than looking for its objects.
//! *Why* a pass begins at a random offset: no leader hands its position on, and the same part would always be left.
//!
//! Each scrubber begins a pass at most once in a deletion delay.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use model::{Monotonic, PartitionId};
use tier::{Name, Place, TierError};

use super::Tiering;

/// The least that a check is charged, because a store bills requests too.
const CHECK_BYTES_MIN: usize = 512 << 10;
/// A new leader begins its first pass after this time at the latest. Later ones begin once in each deletion delay.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Objects,
    Records,
}

struct Pass {
    /// The offsets that are yet to be checked, from the end of the last range backwards.
    left: Vec<Range<i64>>,
    /// When the last pass began, or else the leadership.
    since: Monotonic,
    is_first: bool,
    has_failed: bool,
}

impl Tiering {
    pub(super) fn start_scrubbers(self: &Rc<Self>) {
        let config = &self.cx.config.broker;
        let depths = &[Depth::Objects, Depth::Records][..if config.remote_log_check_records { 2 } else { 1 }];
        let rate = config.remote_log_scrub_bytes_per_second as f64 / (self.cx.shards * depths.len()) as f64;
        for depth in depths.iter().filter(|_| self.cx.store.is_some() && rate > 0.0) {
            self.cx.rt.spawn(self.clone().scrub(*depth, rate));
        }
    }

    async fn scrub(self: Rc<Self>, depth: Depth, bytes_per_second: f64) {
        let rt = &self.cx.rt;
        let mut passes = BTreeMap::new();
        while !self.cx.is_stopping() {
            self.plan_passes(&mut passes, depth);
            if passes.values().all(|pass| pass.left.is_empty()) {
                rt.sleep(self.intervals(1)).await;
            }
            for (id, pass) in passes.iter_mut().filter(|(_, pass)| !pass.left.is_empty()) {
                let pause = match Box::pin(self.advance(*id, pass, depth)).await {
                    Some(bytes) => Duration::from_secs_f64(bytes.max(CHECK_BYTES_MIN) as f64 / bytes_per_second),
                    None => self.intervals(1),
                };
                rt.sleep(pause).await;
            }
        }
    }

    fn plan_passes(&self, passes: &mut BTreeMap<PartitionId, Pass>, depth: Depth) {
        let image = self.cx.image();
        let now = self.cx.rt.now();
        let period = Duration::from_millis(self.delay_ms().unsigned_abs());
        passes.retain(|id, _| self.replicas.serving(*id).is_some_and(|replica| replica.tier_if_leading().is_some()));
        for (id, tier) in self.replicas.led_tiers() {
            let start = tier.start_offset;
            let end = tier.end_offset;
            let pass = passes.entry(id).or_insert_with(|| {
                // A restore has checked only the newest uploads.
                let is_inherited =
                    Name::of(&tier).is_some_and(|it| it.attempt.owner != tier::owner(&image, id.topic_id));
                let left = Vec::from_iter((is_inherited && depth == Depth::Objects).then_some(start..end));
                Pass { left, since: now, is_first: true, has_failed: false }
            });
            let wait = if pass.is_first { period.min(FIRST_PASS_AFTER) } else { period };
            if pass.left.is_empty() && now.since(pass.since) >= wait {
                let middle = end - (self.cx.rt.random_u64() % end.abs_diff(start)).cast_signed();
                *pass = Pass { left: vec![middle..end, start..middle], since: now, is_first: false, has_failed: false };
            }
        }
    }

    /// Makes the next check of a pass. Returns the bytes that it has read; `None` if the store cannot be used now.
    async fn advance(&self, id: PartitionId, pass: &mut Pass, depth: Depth) -> Option<usize> {
        let remote = &self.replicas.remote;
        self.access.require_cluster_store().await.ok()?;
        let tier = self.replicas.serving(id)?.tier_if_leading()?.clone();
        let metrics = self.replicas.metrics_of(id)?;
        pass.left.retain_mut(|left| {
            *left = left.start.max(tier.start_offset)..left.end.min(tier.end_offset);
            !left.is_empty()
        });
        let left = pass.left.last_mut()?;
        let mut bytes = 0;
        // Without its list, nothing says where an upload begins. The next pass begins elsewhere.
        let manifest = &tier.stored.as_ref()?.manifest;
        let mut checked_from = left.start;
        let check = async {
            let folder = remote.fresh_folder(id)?;
            let upload = folder.upload_at(manifest, left.end - 1).await?;
            if upload.start_offset >= left.end {
                return Err(TierError::Lost(left.end - 1..upload.start_offset));
            }
            checked_from = upload.start_offset;
            if depth == Depth::Objects {
                return folder.check_parts(&upload.name).await;
            }
            let places = folder.blocks(&upload.name, left.clone()).await?;
            let Some(run) = self.runs(&places).last() else { return Ok(()) };
            checked_from = run[0].entry.start_offset;
            bytes = run.iter().map(Place::bytes).sum();
            self.check_blocks(&folder, run).await
        };
        if let Err(error) = check.await {
            if self.replicas.on_tier_error(id, &error) || error.flawed_offset().is_none() {
                remote.report(&metrics, format_args!("a check has failed: {error}"));
            }
            // One object that always fails must not hide the others.
            if error.flawed_offset().is_none() && !std::mem::replace(&mut pass.has_failed, true) {
                return None;
            }
        }
        left.end = checked_from;
        pass.has_failed = false;
        pass.left.retain(|left| !left.is_empty());
        Some(bytes)
    }
}
