//! Opens the raft log: bootstraps an empty directory, recovers one that is in use, and refuses anything in between.
//!
//! *Which core*: metadata, before the node runs.
//! *Invariants*: a node never forgets a vote or an acknowledged entry: missing or inconsistent state is refused.
//! Bootstrap takes effect with one rename: before it there is no log, and so no vote and no entry, and an interrupted
//! bootstrap begins again.
//! *Why* so strict: a voter that has forgotten its vote can vote again, and so help to elect two leaders in one term.

use std::path::Path;

use metadata::image::{Image, Member};
use model::boxed;
use raft::eraftpb::{ConfState, HardState};
use storage::disk::{Disk, OpenMode};

use super::record::{HardStateRecord, LogRecord, LogStart};
use super::replace::{self, Reason};
use super::scan::{LogEnd, Scan};
use super::tail::{SnapshotImage, Tail};
use super::wal::{Wal, log_path, new_log_path};
use super::{Identity, OpenError, snapshot};

/// Index and term of the initial snapshot. Each node of a group writes it locally, not as a copy from the leader.
pub const BOOTSTRAP: (u64, u64) = (1, 1);

/// A node's state as loaded from disk.
pub struct Opened {
    pub wal: Wal,
    pub tail: Tail,
    pub image: Image,
    /// This node as a member. The image lacks it if it is older than the node's admission.
    pub member: Member,
}

/// Opens the raft state in `dir`. If there is none and `initial_voters` are given, bootstraps with them; this node must
/// be one of them.
///
/// # Errors
/// See [`OpenError`]. If it fails, nothing on disk has changed, except for files that were never part of the state.
#[boxed(?Send)]
pub async fn open(
    disk: &Disk,
    dir: &Path,
    identity: &Identity,
    initial_voters: Option<&[Member]>,
) -> Result<Opened, OpenError> {
    disk.create_dir_all(dir).await?;
    let entries = disk.list(dir).await?;
    let has = |path: &Path| entries.iter().any(|entry| path.ends_with(&entry.name));
    let (has_log, has_new_log) = (has(&log_path(dir)), has(&new_log_path(dir)));
    match (has_log, snapshot::newest(&entries)) {
        (true, Some(newest)) => recover(disk, dir, identity, newest).await,
        (true, None) => Err(OpenError::inconsistent(dir, "a log, but no snapshot")),
        // Bootstrap was interrupted: it writes the log under another name, then the snapshot, and then renames the log.
        (false, Some(index)) if has_new_log && index == BOOTSTRAP.0 => {
            bootstrap(disk, dir, identity, initial_voters).await
        }
        (false, Some(_)) => Err(OpenError::inconsistent(dir, "a snapshot, but no log: votes and entries are missing")),
        (false, None) => bootstrap(disk, dir, identity, initial_voters).await,
    }
}

/// Writes the first state of a member that the controller has admitted as `raft_id`. `dir` must have no log.
///
/// # Errors
/// A disk operation failed. The call can be repeated.
pub async fn join(
    disk: &Disk,
    dir: &Path,
    identity: &Identity,
    raft_id: u64,
    initial_voters: &[Member],
) -> Result<(), OpenError> {
    let (_, held, hard_state) = initial_state(identity, initial_voters);
    begin(disk, dir, &first_record(identity, raft_id, &hard_state, &held), Reason::Created(&held)).await.map(drop)
}

/// Whether `dir` has the state of a member. If not, [`open`] bootstraps.
pub async fn has_state(disk: &Disk, dir: &Path) -> Result<bool, OpenError> {
    Ok(disk.exists(&log_path(dir)).await?)
}

/// The index of the last entry in `dir`, in its log or its snapshot.
///
/// # Errors
/// As [`open`].
pub async fn last_index(disk: &Disk, dir: &Path) -> Result<u64, OpenError> {
    let log = read_log(disk, dir).await?;
    Ok(log.tail.last_index().max(snapshot::newest(&disk.list(dir).await?).unwrap_or(0)))
}

/// Replaces the state in `dir` with a snapshot whose index is greater than [`last_index`], as if the group's leader had
/// sent it. It must be of the same history. Call this before [`open`]. If disk space runs out, the old state is kept.
///
/// # Errors
/// As [`open`].
pub async fn install(disk: &Disk, dir: &Path, identity: &Identity, held: &SnapshotImage) -> Result<(), OpenError> {
    let log = read_log(disk, dir).await?;
    let first = first_record(identity, log.start.raft_id, &hard_state(&log, held), held);
    begin(disk, dir, &first, Reason::CaughtUp(held)).await.map(drop)
}

/// The first record of a log that begins after `held`.
pub(super) fn first_record(identity: &Identity, raft_id: u64, state: &HardState, held: &SnapshotImage) -> LogRecord {
    LogRecord { start: Some(LogStart::new(identity, raft_id, (held.index, held.term))), ..LogRecord::of(state, &[]) }
}

/// Replaces the log with one that has only the record `first`.
pub(super) async fn begin(disk: &Disk, dir: &Path, first: &LogRecord, reason: Reason<'_>) -> Result<Wal, OpenError> {
    let mut wal = replace::prepare(disk, dir, first, reason).await?;
    wal.replace_old_log().await?;
    Ok(wal)
}

async fn bootstrap(
    disk: &Disk,
    dir: &Path,
    identity: &Identity,
    initial_voters: Option<&[Member]>,
) -> Result<Opened, OpenError> {
    let voters = initial_voters.ok_or_else(|| OpenError::Empty { dir: dir.to_owned() })?;
    let Some(voter) = voters.iter().find(|voter| is(voter, identity)).copied() else {
        return Err(OpenError::inconsistent(dir, format!("the initial voters {voters:?} do not include {identity:?}")));
    };
    let voter = Member { directory_id: Some(identity.directory_id), ..voter };
    let (image, held, hard_state) = initial_state(identity, voters);
    let wal =
        begin(disk, dir, &first_record(identity, voter.raft_id, &hard_state, &held), Reason::Created(&held)).await?;
    let mut tail = Tail::new(hard_state, held.conf_state.clone(), BOOTSTRAP);
    tail.set_snapshot(held);
    Ok(Opened { wal, tail, image, member: voter })
}

/// The state with which every member of the cluster begins, also one that joins later.
fn initial_state(identity: &Identity, voters: &[Member]) -> (Image, SnapshotImage, HardState) {
    let image = Image::empty(&identity.cluster_id, voters.iter().copied()).skip(BOOTSTRAP.0);
    let (held, hard_state) = state_of(&image, BOOTSTRAP.1);
    (image, held, hard_state)
}

/// The state of a node that has committed `image` in `term`, and has nothing else.
pub(super) fn state_of(image: &Image, term: u64) -> (SnapshotImage, HardState) {
    let conf_state = ConfState::from((image.voters().keys().copied(), image.learners().keys().copied()));
    let mut hard_state = HardState::default();
    (hard_state.term, hard_state.commit) = (term, image.version());
    (SnapshotImage { index: image.version(), term, conf_state, image: image.to_bytes().into() }, hard_state)
}

async fn recover(disk: &Disk, dir: &Path, identity: &Identity, newest: u64) -> Result<Opened, OpenError> {
    let held = snapshot::read(disk, dir, newest).await?;
    let path = snapshot::snapshot_path(dir, newest);
    let image = Image::from_bytes(&held.image).map_err(|source| OpenError::Image { path, source })?;
    let log = read_log(disk, dir).await?;
    let voter = check_identity(dir, identity, &log.start, &image)?;
    check(dir, &log, &held, &image)?;
    let mut tail = Tail::new(hard_state(&log, &held), held.conf_state.clone(), (held.index, held.term));
    let stale = log.tail.term_of(held.index) != Some(held.term);
    if !stale {
        let above = log.tail.entries_above(held.index);
        tail.append(above).map_err(|reason| OpenError::inconsistent(dir, reason))?;
    }
    tail.set_snapshot(held);
    let path = log_path(dir);
    let file = disk.open(&path, OpenMode::Write).await?;
    let mut wal = Wal::resume(file, log.end).await?;
    if stale {
        // The node installed a leader's snapshot, but exited before the new log was in place. Create that log now.
        // The old log's entries above the snapshot do not follow the snapshot's last entry, and were never committed.
        let start = LogStart::new(identity, voter.raft_id, (tail.last_index(), tail.last_term()));
        let first = LogRecord { start: Some(start), ..LogRecord::of(tail.hard_state(), &[]) };
        wal = begin(disk, dir, &first, Reason::Compacted).await?;
    } else if disk.exists(&new_log_path(dir)).await? {
        disk.remove(&new_log_path(dir)).await?;
    }
    snapshot::remove_unfinished(disk, dir).await?;
    snapshot::remove_older(disk, dir, newest).await?;
    Ok(Opened { wal, tail, image, member: voter })
}

struct Log {
    start: LogStart,
    tail: Tail,
    end: LogEnd,
}

async fn read_log(disk: &Disk, dir: &Path) -> Result<Log, OpenError> {
    let path = log_path(dir);
    let file = disk.open(&path, OpenMode::TakeOver).await?;
    let mut scan = Scan::new(&path, &file).await?;
    let mut log: Option<(LogStart, Tail)> = None;
    while let Some((position, payload)) = scan.next().await? {
        let corrupt = |reason: String| OpenError::corrupt(&path, position, reason);
        let mut record = LogRecord::read(&payload).map_err(corrupt)?;
        let (_, tail) = match (&mut log, record.start.take()) {
            (Some(log), None) => log,
            (log @ None, Some(start)) if start.is_readable() => {
                let truncated = (start.truncated_index, start.truncated_term);
                log.insert((start, Tail::new(HardState::default(), ConfState::default(), truncated)))
            }
            (None, Some(start)) => return Err(corrupt(format!("format {}, newer than this build's", start.format))),
            (None, None) => return Err(corrupt("the first record does not say whose log it is".to_owned())),
            (Some(_), Some(_)) => return Err(corrupt("a second start record".to_owned())),
        };
        if !record.entries.is_empty() && record.first_index <= tail.hard_state().commit {
            let committed = tail.hard_state().commit;
            return Err(corrupt(format!(
                "entry {} is overwritten, but entries up to {committed} are committed",
                record.first_index
            )));
        }
        if let Some(hard_state) = record.hard_state {
            check_terms(tail.hard_state(), hard_state).map_err(corrupt)?;
            tail.set_hard_state(hard_state.into());
        }
        tail.append(record.raft_entries()).map_err(corrupt)?;
    }
    let end = scan.end().await?;
    let (start, tail) = log.ok_or_else(|| OpenError::corrupt(&path, 0, "no record"))?;
    Ok(Log { start, tail, end })
}

fn check_terms(before: &HardState, after: HardStateRecord) -> Result<(), String> {
    let other_vote = after.term == before.term && before.vote != 0 && after.vote != before.vote;
    if after.term < before.term || after.commit < before.commit || other_vote {
        return Err(format!("the hard state goes back from {before:?} to {after:?}"));
    }
    Ok(())
}

fn check_identity(dir: &Path, identity: &Identity, start: &LogStart, image: &Image) -> Result<Member, OpenError> {
    let found = start.identity();
    if found != *identity || image.cluster_id() != identity.cluster_id {
        let (found, expected) = (Box::new(found), Box::new(identity.clone()));
        return Err(OpenError::Foreign { dir: dir.to_owned(), found, expected });
    }
    let (node_id, directory_id) = (identity.node_id, Some(identity.directory_id));
    let voter = Member { raft_id: start.raft_id, node_id, directory_id };
    match image.member(voter.raft_id) {
        Some(known) if !is(known, identity) => {
            Err(OpenError::inconsistent(dir, format!("the log belongs to {voter:?}, but the snapshot names {known:?}")))
        }
        Some(_) | None if voter.raft_id != 0 => Ok(voter),
        Some(_) | None => Err(OpenError::inconsistent(dir, "raft id 0")),
    }
}

/// Whether this node is the voter. A voter whose data directory is not known yet matches any directory.
fn is(voter: &Member, identity: &Identity) -> bool {
    voter.node_id == identity.node_id && voter.directory_id.is_none_or(|known| known == identity.directory_id)
}

fn check(dir: &Path, log: &Log, held: &SnapshotImage, image: &Image) -> Result<(), OpenError> {
    let tail = &log.tail;
    let (state, start) = (tail.hard_state(), &log.start);
    let last = tail.last_index().max(held.index);
    let fault = if image.version() != held.index {
        format!("the snapshot at {} holds an image at {}", held.index, image.version())
    } else if held.conf_state.voters.is_empty() {
        "the snapshot knows no voters".to_owned()
    } else if start.truncated_index > held.index {
        format!("the log begins after entry {}, the snapshot ends with entry {}", start.truncated_index, held.index)
    } else if state.commit >= held.index && tail.term_of(held.index) != Some(held.term) {
        // An uncommitted entry may have any term: a later leader has committed another entry at this index (Raft paper,
        // figure 8).
        format!("entry {} has term {} in the snapshot, another in the log", held.index, held.term)
    } else if state.commit > last {
        format!("entry {} was committed, the log ends with entry {last}", state.commit)
    } else if state.term < tail.last_term() {
        format!("the term is {}, the last entry's {}", state.term, tail.last_term())
    } else {
        return Ok(());
    };
    Err(OpenError::inconsistent(dir, fault))
}

/// Returns the log's hard state, with its commit index and term raised to at least the snapshot's. If the term rises,
/// the vote is cleared: this node cannot have voted in the new term.
fn hard_state(log: &Log, held: &SnapshotImage) -> HardState {
    let mut state = log.tail.hard_state().clone();
    state.commit = state.commit.max(held.index);
    if state.term < held.term {
        (state.term, state.vote) = (held.term, 0);
    }
    state
}
