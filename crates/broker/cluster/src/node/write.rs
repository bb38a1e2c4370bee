//! The writer: appends records to the raft log, one write and one flush at a time, and keeps the log short with
//! snapshots.
//!
//! *Which core*: metadata; one task owns the log file.
//! *Invariants*: jobs are done in order; raft is told about a record only after its flush; all waiting records go into
//! the next write, up to [`WRITE_BYTES_MAX`]. At most one snapshot is being written, and only if something was applied
//! since the last one.
//! *Not here*: the content of records (machine), their format (raft_log).
//! *Why* the writer waits when disk space or file descriptors run out: the failed operation wrote nothing, so the log's
//! state is known. Requests wait, too, and are refused once too many are waiting. Any other error stops the node: a
//! failed flush may have lost completed writes.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use metadata::image::{HistoryRelation, Image};
use raft::eraftpb::Message;
use runtime::shortage;
use storage::append_file::ZEROS_BYTES;
use storage::disk::DiskError;

use super::stats::add;
use super::{Node, NodeFailure, NodeOptions};
use crate::raft_log::record::{LogRecord, LogStart, record_bytes};
use crate::raft_log::replace::{self, Reason};
use crate::raft_log::tail::SnapshotImage;
use crate::raft_log::wal::Wal;
use crate::raft_log::{Identity, snapshot};

/// Maximum size of a write with several records, in bytes; a larger record is written alone.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// The log keeps room for about twenty changes of each partition.
const AHEAD_BYTES_PER_PARTITION: u64 = 1 << 10;
const AHEAD_BYTES_MAX: u64 = 16 << 20;

pub(super) enum Job {
    /// One `Ready` of raft: make it durable, report that to raft, then send `messages`.
    Record {
        /// The sequence number that raft assigned to the `Ready`.
        number: u64,
        /// The record; `None` if nothing must be made durable.
        payload: Option<Vec<u8>>,
        /// Messages that may only be sent once the `Ready` is durable.
        messages: Vec<Message>,
    },
    /// Replace the log with a snapshot from the leader.
    Install {
        /// The sequence number that raft assigned to the `Ready`.
        number: u64,
        snapshot: SnapshotImage,
        /// The first record of the new log.
        record: LogRecord,
        /// Messages that may only be sent once the `Ready` is durable.
        messages: Vec<Message>,
    },
    /// Begin a new log after a durable snapshot.
    Restart {
        /// The snapshot's last entry: index and term.
        truncated: (u64, u64),
        /// The first record of the new log.
        record: LogRecord,
    },
}

pub(super) struct Writer {
    node: Rc<Node>,
    wal: Wal,
    dir: PathBuf,
    identity: Identity,
    snapshot_bytes: u64,
    snapshot_entries: u64,
    /// The index of the last snapshot, or of the last attempt to write one.
    snapshot_index: u64,
    /// A snapshot is due when the log reaches this size.
    snapshot_due_bytes: u64,
}

impl Writer {
    pub(super) fn new(node: Rc<Node>, wal: Wal, dir: &Path, options: &NodeOptions) -> Writer {
        node.stats.log_bytes.set(wal.bytes());
        Writer {
            snapshot_index: node.image().version(),
            node,
            wal,
            dir: dir.to_owned(),
            identity: options.identity.clone(),
            snapshot_bytes: options.snapshot_bytes,
            snapshot_entries: options.snapshot_entries,
            snapshot_due_bytes: options.snapshot_bytes,
        }
    }

    pub(super) async fn run(mut self) {
        while let Some(jobs) = self.next_jobs().await {
            self.node.writing_since.set(Some(self.node.rt.now()));
            let done = self.perform(jobs).await;
            self.node.writing_since.set(None);
            if let Err(failure) = done {
                self.node.fail(failure);
                break;
            }
        }
        self.node.end_task();
    }

    /// Waits for the next jobs: records that fit into one write, or one job of another kind. The list is empty if a
    /// follower needs a snapshot and there is no other job. `None`: the writer must end, because the node has failed,
    /// or is stopping and everything that was proposed is done.
    async fn next_jobs(&self) -> Option<Vec<Job>> {
        let node = &self.node;
        let taken = || {
            let jobs = take_jobs(&mut node.jobs.borrow_mut());
            let ended = node.failure.borrow().is_some() || (node.stopping.get() && node.machine.borrow().is_idle());
            match jobs.is_empty() && !node.needs_snapshot() {
                false => Some(Some(jobs)),
                true => ended.then_some(None),
            }
        };
        node.jobs_changed.until(taken).await
    }

    async fn perform(&mut self, jobs: Vec<Job>) -> Result<(), NodeFailure> {
        let mut payloads = Vec::new();
        let mut persisted = Vec::new();
        for job in jobs {
            match job {
                Job::Record { number, payload, messages } => {
                    payloads.extend(payload);
                    persisted.push((number, messages));
                }
                Job::Install { number, snapshot, record, messages } => {
                    if !self.install(number, snapshot, record, messages).await? {
                        return Ok(());
                    }
                }
                Job::Restart { truncated, record } => self.restart(truncated, record).await?,
            }
        }
        if !payloads.is_empty() {
            let bytes = payloads.iter().map(|payload| record_bytes(payload.len())).sum();
            if retry_during_shortage(&self.node, async || self.wal.reserve(bytes).await).await?.is_none() {
                return Ok(());
            }
            self.wal.append(&payloads).await?;
            add(&self.node.stats.flush_count, 1);
            add(&self.node.stats.record_count, payloads.len() as u64);
        }
        for (number, messages) in persisted {
            self.persisted(number, messages);
        }
        self.node.stats.log_bytes.set(self.wal.bytes());
        self.snapshot_if_due();
        // This space is not needed yet, so a shortage is not an error here.
        none_on_shortage(self.prewrite().await)?;
        Ok(())
    }

    /// Reserves space in advance, in steps, while no record waits. On a full disk, that space must take the elections
    /// that follow, and then the deletion that ends the shortage.
    async fn prewrite(&mut self) -> Result<(), DiskError> {
        let (node, least) = (&self.node, ZEROS_BYTES / 2);
        let wanted = (least + node.image().partition_count() as u64 * AHEAD_BYTES_PER_PARTITION).min(AHEAD_BYTES_MAX);
        for bytes in (least..=wanted).step_by(least as usize) {
            if self.wal.has_room(bytes) {
                continue;
            }
            // The shards need the last free space to start.
            let is_spare =
                async || node.disk.space(&self.dir).await.is_ok_and(|it| it.free_bytes > 4 * AHEAD_BYTES_MAX);
            if !node.jobs.borrow().is_empty() || (bytes > least && !is_spare().await) {
                break;
            }
            self.wal.reserve(bytes).await?;
        }
        Ok(())
    }

    fn persisted(&self, number: u64, messages: Vec<Message>) {
        self.node.machine.borrow_mut().on_persisted(number);
        self.node.send(messages);
        self.node.work.beat();
    }

    fn snapshot_if_due(&mut self) {
        let applied = self.node.image().version();
        let due = self.wal.bytes() >= self.snapshot_due_bytes || applied - self.snapshot_index >= self.snapshot_entries;
        let is_possible = !self.node.stopping.get() && !self.node.snapshotting.get();
        if !is_possible || !(self.node.machine.borrow_mut().take_snapshot_wanted() || due) {
            return;
        }
        let begun = self.node.machine.borrow_mut().begin_snapshot();
        if let Some((image, held)) = begun {
            self.snapshot_index = held.index;
            self.snapshot_due_bytes = self.wal.bytes() + self.snapshot_bytes;
            self.node.snapshotting.set(true);
            self.node.running_tasks.set(self.node.running_tasks.get() + 1);
            self.node.rt.spawn(take_snapshot(self.node.clone(), self.dir.clone(), image, held));
        }
    }

    /// Begins a new log after a snapshot. Keeps the old log if disk space or another resource has run out.
    async fn restart(&mut self, truncated: (u64, u64), record: LogRecord) -> Result<(), NodeFailure> {
        let first = self.first(truncated, record);
        let prepared = replace::prepare(&self.node.disk, &self.dir, &first, Reason::Compacted).await;
        if let Some(wal) = none_on_shortage(prepared)? {
            self.switch_log(wal, truncated.0).await?;
        }
        self.node.snapshotting.set(false);
        Ok(())
    }

    /// Replaces the old log with a new one that begins after the snapshot at `index`. Returns false if the node stops
    /// first.
    async fn switch_log(&mut self, mut wal: Wal, index: u64) -> Result<bool, NodeFailure> {
        if retry_during_shortage(&self.node, async || wal.replace_old_log().await).await?.is_none() {
            return Ok(false);
        }
        self.wal = wal;
        self.snapshot_due_bytes = self.wal.bytes() + self.snapshot_bytes;
        // Snapshots that cannot be removed now are removed after the next snapshot.
        none_on_shortage(snapshot::remove_older(&self.node.disk, &self.dir, index).await)?;
        Ok(true)
    }

    /// Replaces this node's state with the leader's snapshot. Returns false if the node stops while waiting for disk
    /// space or file descriptors.
    async fn install(
        &mut self,
        number: u64,
        held: SnapshotImage,
        record: LogRecord,
        messages: Vec<Message>,
    ) -> Result<bool, NodeFailure> {
        let bytes = held.image.clone();
        let image = self.node.rt.unblock(move || Image::from_bytes(&bytes)).await;
        let image = image.map_err(|error| NodeFailure::Apply(format!("snapshot at {}: {error}", held.index)))?;
        if image.version() != held.index {
            return Err(NodeFailure::Apply(format!(
                "the snapshot at {} holds an image at {}",
                held.index,
                image.version()
            )));
        }
        let (disk, first) = (&self.node.disk, self.first((held.index, held.term), record));
        let is_same = self.node.image().compare_history(image.version(), image.history()) == HistoryRelation::Same;
        let reason = if is_same { Reason::CaughtUp(&held) } else { Reason::Recovered(&held) };
        let writing =
            retry_during_shortage(&self.node, async || replace::prepare(disk, &self.dir, &first, reason).await);
        let Some(wal) = writing.await? else { return Ok(false) };
        if !self.switch_log(wal, held.index).await? {
            return Ok(false);
        }
        self.snapshot_index = held.index;
        let publication = {
            let mut machine = self.node.machine.borrow_mut();
            machine.on_persisted(number);
            machine.on_installed(image)
        };
        tracing::info!("metadata: installed the controller's snapshot at {}", held.index);
        self.node.stats.on_image(&publication.image, self.node.is_controller());
        self.node.publisher.publish(&publication);
        self.node.send(messages);
        self.node.work.beat();
        Ok(true)
    }

    fn first(&self, truncated: (u64, u64), record: LogRecord) -> LogRecord {
        let raft_id = self.node.machine.borrow().member().raft_id;
        LogRecord { start: Some(LogStart::new(&self.identity, raft_id, truncated)), ..record }
    }
}

/// Dequeues as many record jobs as fit into one write, or a single job of another kind.
fn take_jobs(queue: &mut std::collections::VecDeque<Job>) -> Vec<Job> {
    let (mut taken, mut bytes) = (Vec::new(), 0);
    while let Some(job) = queue.pop_front() {
        let more = match &job {
            Job::Record { payload, .. } => payload.as_ref().map_or(0, Vec::len),
            Job::Install { .. } | Job::Restart { .. } => WRITE_BYTES_MAX,
        };
        if !taken.is_empty() && bytes + more > WRITE_BYTES_MAX {
            queue.push_front(job);
            break;
        }
        bytes += more;
        taken.push(job);
    }
    taken
}

/// Encodes and writes a snapshot, and then queues the job that begins a new log.
async fn take_snapshot(node: Rc<Node>, dir: PathBuf, image: std::sync::Arc<Image>, mut held: SnapshotImage) {
    held.image = node.rt.unblock(move || image.to_bytes()).await.into();
    let written = if held.image.len() > snapshot::IMAGE_BYTES_MAX {
        let (bytes, max) = (held.image.len(), snapshot::IMAGE_BYTES_MAX);
        tracing::error!(
            "the metadata has {bytes} bytes, and a snapshot at most {max}: the metadata log grows until topics are deleted"
        );
        Ok(None)
    } else {
        none_on_shortage(snapshot::write(&node.disk, &dir, &held).await)
    };
    match written {
        Ok(written) => {
            let truncated = (held.index, held.term);
            let record = node.machine.borrow_mut().end_snapshot(written.map(|()| held));
            node.snapshotting.set(record.is_some());
            if let Some(record) = record {
                add(&node.stats.snapshot_count, 1);
                node.jobs.borrow_mut().push_back(Job::Restart { truncated, record });
                node.jobs_changed.beat();
            }
        }
        Err(error) => node.fail(error.into()),
    }
    node.end_task();
}

/// Runs `work`, and retries it during a resource shortage. Returns `None` if the node stops first, after which nothing
/// more may be written.
async fn retry_during_shortage<T>(
    node: &Node,
    work: impl AsyncFnMut() -> Result<T, DiskError>,
) -> Result<Option<T>, DiskError> {
    let goes_on = |error: &DiskError| error.is_shortage() && !node.stopping.get();
    let done = shortage::wait_out(&node.rt, "metadata changes wait until this succeeds", goes_on, work).await;
    let done = none_on_shortage(done)?;
    if done.is_none() {
        node.machine.borrow_mut().refuse_all();
        node.jobs.borrow_mut().clear();
    }
    Ok(done)
}

/// Maps an error caused by a resource shortage to `Ok(None)`.
fn none_on_shortage<T>(result: Result<T, DiskError>) -> Result<Option<T>, DiskError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.is_shortage() => Ok(None),
        Err(error) => Err(error),
    }
}
