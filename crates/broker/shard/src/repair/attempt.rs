//! One attempt to repair the damaged segments of a log.
//!
//! *Invariants*: an attempt ends soon when its log is to be truncated or closed. A segment that cannot be repaired does
//! not hold up the others.

use std::time::Duration;

use futures_lite::future::or;
use model::PartitionId;
use storage::drive::Work;
use storage::log::{CompactError, Obstacle, Repair, RepairError, Sources, Standing};

use super::donor::Source;
use super::{Case, POLL_INTERVAL, Repairs};
use crate::log_dir::Step;
use crate::logs::HeldLogFiles;
use crate::replicas::Missing;

/// How long an attempt waits until a segment can be replaced. It may first have to be rolled, sealed and saved.
const CLAIM_WAIT: Duration = Duration::from_secs(10);
/// How often it checks that. Readers wait meanwhile.
const CLAIM_INTERVAL: Duration = Duration::from_millis(10);

enum Failure {
    Missing(Missing),
    /// The log is busy, or gone.
    Stopped,
    Other(String),
}

impl Repairs {
    pub(super) async fn attempt(&self, id: PartitionId, case: &mut Case) {
        let suspects = match self.replicas.closed_by_damage(id) {
            Some((path, _at_work)) => {
                self.logs.files_of_closed(id).await.map(|(files, _)| files.suspects_from(&path)).unwrap_or_default()
            }
            None => self.logs.suspect_segments(id),
        };
        let mut missing = Vec::new();
        let mut is_whole = true;
        for base_offset in suspects {
            let Err(failure) = self.repair_segment(id, Repair::of(base_offset), case).await else { continue };
            is_whole = false;
            match failure {
                Failure::Missing(offsets) => missing.push(offsets),
                Failure::Stopped => return,
                Failure::Other(error) => self.report_error(id, error, case),
            }
        }
        self.report_missing(id, missing);
        if is_whole && self.replicas.closed_by_damage(id).is_some() {
            self.assigner.assign_repaired(id).await;
        }
    }

    async fn repair_segment(&self, id: PartitionId, mut repair: Repair, case: &mut Case) -> Result<(), Failure> {
        let base_offset = repair.base_offset();
        let mut held = self.claim_segment(id, base_offset).await?;
        let surveyed = repair.survey(&held.files, &async |_| self.yield_to_producers(id, &held).await).await;
        let holes = surveyed.map(<[_]>::to_vec).map_err(|error| classify_failure(error.into(), &repair, &held))?;
        if holes.is_empty() {
            return Ok(());
        }
        if case.confirmed.insert(base_offset) {
            self.report_found(id, &holes);
        }
        loop {
            self.write_next_replacement(id, &mut repair, held, case).await?;
            if repair.is_done() {
                case.confirmed.remove(&base_offset);
                self.report_repaired(id, base_offset);
                if repair.risks_outcomes(&Obstacle::Lost) {
                    self.report_outcomes(id, &holes, &case.circumstances.accepted);
                }
                return Ok(());
            }
            held = self.claim_segment(id, base_offset).await?;
        }
    }

    async fn write_next_replacement(
        &self,
        id: PartitionId,
        repair: &mut Repair,
        held: HeldLogFiles,
        case: &Case,
    ) -> Result<(), Failure> {
        let is_wanted = || self.should_continue(id, &held);
        let others = case.circumstances.others.iter();
        let mut donors: Vec<_> =
            others.map(|(broker, _, standing)| Source::new(self, id, Some(*broker), *standing, &is_wanted)).collect();
        // Which replica is asked first decides how much of a compacted log is taken, and so whether that is intact.
        let first = case.failures as usize % donors.len().max(1);
        donors.rotate_left(first);
        donors.extend(self.cx.image().tier(id).map(|_| Source::new(self, id, None, Standing::Decisive, &is_wanted)));
        let replaced = async {
            let sources = Sources { donors: &mut donors, accepted: &case.circumstances.accepted };
            let replacement =
                repair.write_next(&held.files, sources, &async |_| self.yield_to_producers(id, &held).await).await?;
            match held.is_log_open {
                true => self.logs.install(id, replacement).await.map(drop)?,
                false => replacement.install_in_closed().await?,
            }
            Ok(())
        };
        replaced.await.map_err(|error| classify_failure(error, repair, &held))
    }

    /// The files of a log, once the segment with this base offset can be replaced.
    async fn claim_segment(&self, id: PartitionId, base_offset: i64) -> Result<HeldLogFiles, Failure> {
        if let Some((_, at_work)) = self.replicas.closed_by_damage(id) {
            let (files, dir) =
                self.logs.files_of_closed(id).await.map_err(|error| Failure::Other(error.to_string()))?;
            return Ok(HeldLogFiles::of_unopened_log(files, dir, at_work));
        }
        let until = self.cx.rt.now().after(CLAIM_WAIT);
        while self.cx.rt.now() < until && self.logs.suspect_segments(id).contains(&base_offset) && self.is_here(id) {
            if let Some(held) = self.logs.claim_for_repair(id, base_offset) {
                // The new segment lacks the records below the log start, so no restart may bring that back.
                self.logs.write_checkpoint(&held.dir).await.map_err(|error| Failure::Other(error.to_string()))?;
                return Ok(held);
            }
            or(self.logs.maintain_at_once(id), self.cx.rt.sleep(POLL_INTERVAL)).await;
            self.cx.rt.sleep(CLAIM_INTERVAL).await;
        }
        Err(Failure::Stopped)
    }

    /// Gives way to producers. Returns whether the repair goes on.
    async fn yield_to_producers(&self, id: PartitionId, held: &HeldLogFiles) -> bool {
        held.dir.pace(Work::Repair, Step::default(), |_| Some(f64::MAX)).await;
        self.should_continue(id, held)
    }

    fn should_continue(&self, id: PartitionId, held: &HeldLogFiles) -> bool {
        self.is_here(id) && !held.files.is_revoked()
    }
}

fn classify_failure(error: RepairError, repair: &Repair, held: &HeldLogFiles) -> Failure {
    match error {
        RepairError::Missing { offsets, obstacle } => {
            Failure::Missing(Missing { offsets, risks_outcomes: repair.risks_outcomes(&obstacle), obstacle })
        }
        RepairError::Io(CompactError::Stopped) => Failure::Stopped,
        RepairError::Io(error @ CompactError::Flush(_)) => {
            held.dir.fail(error);
            Failure::Stopped
        }
        error @ (RepairError::Io(_) | RepairError::TooLarge) => Failure::Other(error.to_string()),
    }
}
