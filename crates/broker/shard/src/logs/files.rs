//! Gives repairs and the scrubber the files of open logs.
//!
//! *Invariants*: a log that is being truncated hands out no files.
//! *Not here*: the files of a log that has failed to open (`open`).

use std::rc::Rc;

use model::{LeaderEpoch, PartitionId};
use runtime::local::Pass;
use storage::log::LogFiles;

use super::Logs;
use crate::log_dir::LogDir;
use crate::replicas::LocalReplica;

/// Files of a log, which stay in place until this value is dropped.
pub(crate) struct HeldLogFiles {
    pub(crate) files: LogFiles,
    pub(crate) dir: Rc<LogDir>,
    /// False for a log that damage has kept from opening.
    pub(crate) is_log_open: bool,
    _keep_in_place: Pass,
}

impl HeldLogFiles {
    fn of_open_log(replica: &LocalReplica, files: LogFiles) -> HeldLogFiles {
        HeldLogFiles { files, dir: replica.dir.clone(), is_log_open: true, _keep_in_place: replica.at_work.enter() }
    }

    /// Holds the files of a log that damage has kept from opening. `at_work` is the pass that keeps them in place.
    pub(crate) fn of_unopened_log(files: LogFiles, dir: Rc<LogDir>, at_work: Pass) -> HeldLogFiles {
        HeldLogFiles { files, dir, is_log_open: false, _keep_in_place: at_work }
    }
}

impl Logs {
    /// The base offsets of the segments of an open log that may be damaged. A log that has failed for another reason
    /// has none, because it cannot be changed.
    pub(crate) fn suspect_segments(&self, id: PartitionId) -> Vec<i64> {
        let table = self.replicas.table();
        let log = table.get(id).map(|replica| &replica.log).filter(|log| log.is_offline().is_none());
        log.map(|log| log.suspects()).unwrap_or_default()
    }

    /// Claims the segment with this base offset, so that a repair may replace it. Returns `None` if the segment cannot
    /// be claimed yet. In that case the log is asked to write its records from the journal to its own files, because
    /// their absence may be what prevents the claim.
    pub(crate) fn claim_for_repair(&self, id: PartitionId, base_offset: i64) -> Option<HeldLogFiles> {
        let table = &mut *self.replicas.table_mut();
        let replica = table.get_mut(id).filter(|_| !self.replicas.states.is_truncating(id))?;
        let Some(files) = replica.log.claim_for_repair(base_offset, self.cx.wall_ms()) else {
            replica.dir.write_back_soon(id);
            return None;
        };
        Some(HeldLogFiles::of_open_log(replica, files))
    }

    /// Holds the files from which another broker's repair gets the records at `offset`. The error tells that broker why
    /// there are no such files now.
    pub(crate) fn hold_for_peer_repair(&self, id: PartitionId, offset: i64) -> Result<HeldLogFiles, &'static str> {
        let table = self.replicas.table();
        let replica = table.get(id).filter(|_| !self.replicas.states.is_truncating(id)).ok_or("its log is not open")?;
        let known = replica.log.offsets();
        let start = offset.max(known.log_start_offset);
        let files = replica.log.files_at(start);
        if files.is_empty() && start < known.log_end_offset {
            replica.dir.write_back_soon(id);
            return Err("it has yet to write the records to their segment");
        }
        Ok(HeldLogFiles::of_open_log(replica, files))
    }

    /// The open logs in a directory that the scrubber checks, in the order of their ids.
    pub(crate) fn ids_to_scrub(&self, dir: &LogDir) -> Vec<PartitionId> {
        let mut ids = self.replicas_in(dir);
        if self.cx.config.injected.scrub_only_leaders.is_on() {
            ids.retain(|id| self.replicas.table().leader(*id).is_some());
        }
        ids.sort_unstable();
        ids
    }

    /// The end offset of a log, or `None` if the log is not open.
    pub(crate) fn end_offset(&self, id: PartitionId) -> Option<i64> {
        self.replicas.table().get(id).map(|replica| replica.log.offsets().log_end_offset)
    }

    /// The leader epoch of the record at `offset`, or `None` if the log is not open or does not know it.
    pub(crate) fn epoch_at(&self, id: PartitionId, offset: i64) -> Option<LeaderEpoch> {
        self.replicas.table().get(id)?.log.epochs().epoch_at(offset)
    }

    /// The files that the scrubber checks from `offset` on, or `None` if there are none or the log cannot be read now.
    /// The files are not held, so that the scrubber delays neither retention nor the closing of the log.
    pub(crate) fn files_to_scrub(&self, id: PartitionId, offset: i64) -> Option<LogFiles> {
        let table = self.replicas.table();
        let log = &table.get(id).filter(|_| !self.replicas.states.is_truncating(id) && !self.cx.is_stopping())?.log;
        Some(log.files_at(offset)).filter(|files| !files.is_empty() && log.is_offline().is_none())
    }
}
