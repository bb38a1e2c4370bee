//! Finds the SCRAM credentials of a KRaft cluster in its metadata files, because Kafka's API does not give them out.
//!
//! [`read`] turns each file into [`Part`]s, [`replay`] joins them as Kafka's controller would, and [`plan()`] decides what
//! happens to each credential.
//! *Invariants*: no input causes a panic, and no error quotes a file's content. Only the records about users are kept in
//! memory. User names are taken as they are: KRaft stores them without ZooKeeper's URL encoding or SASL's escapes.
//! *Not here*: ZooKeeper, where the credentials were before Kafka 3.5.

mod binary;
mod dump;
mod part;
mod plan;

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

use auth::credential::{Credential, ScramHash};

pub use part::Part;
use part::{Name, Record};
pub use plan::{Action, plan};

/// Kafka's metadata batches have at most 8 MiB. This also limits a line of a dump.
const BATCH_BYTES_MAX: usize = 32 << 20;
const MAGIC_AT: usize = 16;

/// A user, and the hash function of one of its credentials.
pub type Login = (String, ScramHash);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Invalid(String),
}

impl From<String> for Error {
    fn from(why: String) -> Error {
        Error::Invalid(why)
    }
}

/// The credentials that Kafka had at some time.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Users {
    pub credentials: BTreeMap<Login, Credential>,
    /// When Kafka wrote the last record that was read.
    pub time_ms: i64,
    /// Whether the log after the snapshot was given too.
    pub has_log: bool,
}

/// Reads a snapshot, a segment, or a dump of any number of them. The content tells which it is.
pub fn read(path: &str, mut file: impl BufRead) -> Result<Vec<Part>, Error> {
    let mut head = Vec::new();
    file.by_ref().take(MAGIC_AT as u64 + 1).read_to_end(&mut head)?;
    let whole = head.as_slice().chain(file);
    // A base offset begins with zeros. Text never has two in a row, even in UTF-16.
    if head.starts_with(&[0, 0]) || head.is_empty() { Ok(vec![binary::read(path, whole)?]) } else { dump::read(whole) }
}

/// Chooses from the names in `__cluster_metadata-0`: the newest snapshot, and the segments that may reach beyond it.
pub fn needed(names: &[String]) -> Vec<&String> {
    let (mut snapshots, mut segments) = (BTreeMap::new(), BTreeMap::new());
    for name in names {
        match Name::of(name) {
            Name::Snapshot { end_offset } => snapshots.insert(end_offset, name),
            Name::Segment { base_offset } => segments.insert(base_offset, name),
            Name::Other => None,
        };
    }
    let (end_offset, snapshot) = snapshots.pop_last().unzip();
    let first = segments.range(..=end_offset.unwrap_or(0)).next_back().map_or(0, |(base_offset, _)| *base_offset);
    snapshot.into_iter().chain(segments.split_off(&first).into_values()).collect()
}

/// Applies the segments to the newest snapshot. The parts may come in any order, and may overlap.
///
/// # Errors
/// Records are missing between the parts, or before them.
pub fn replay(parts: Vec<Part>) -> Result<Users, Error> {
    let is_alone = parts.len() == 1;
    let (snapshots, mut segments): (Vec<_>, Vec<_>) = parts.into_iter().partition(|part| part.is_snapshot);
    segments.sort_by_key(|segment| segment.offsets.start);
    let (mut replay, mut end_offset) = (Replay::default(), 0);
    let mut by_end = BTreeMap::new();
    for snapshot in snapshots {
        match Name::of(&snapshot.name) {
            Name::Snapshot { end_offset } => by_end.insert(end_offset, snapshot),
            _ if is_alone => by_end.insert(0, snapshot),
            _ => Err(format!("{} needs its original name, which says where the log goes on", snapshot.name))?,
        };
    }
    // Each node has a bootstrap snapshot of its own. The one that counted was copied into the log.
    let has_records = segments.iter().any(|segment| !segment.offsets.is_empty());
    if let Some((end, snapshot)) = by_end.pop_last().filter(|(end, _)| *end > 0 || !has_records) {
        replay.apply(snapshot, 0)?;
        end_offset = end;
    }
    for segment in segments {
        let offsets = segment.offsets.clone();
        if offsets.start > end_offset {
            Err(format!(
                "the offsets from {end_offset} to {} are missing before {}; give the whole folder __cluster_metadata-0",
                offsets.start - 1,
                segment.name
            ))?;
        }
        if offsets.end >= end_offset {
            replay.apply(segment, end_offset)?;
            (end_offset, replay.users.has_log) = (offsets.end, true);
        }
    }
    Ok(replay.users)
}

#[derive(Default)]
struct Replay {
    users: Users,
    /// The changes of the open metadata transaction (KIP-868). They count only once it ends.
    transaction: Option<Vec<(Login, Option<Credential>)>>,
}

impl Replay {
    fn apply(&mut self, part: Part, from_offset: i64) -> Result<(), String> {
        self.users.time_ms = self.users.time_ms.max(part.time_ms);
        for (offset, record) in part.records.into_iter().filter(|(offset, _)| *offset >= from_offset) {
            match (record, self.transaction.take()) {
                (Record::Change(login, credential), None) => self.change(login, credential),
                (Record::Change(login, credential), Some(changes)) => {
                    self.transaction.insert(changes).push((login, credential));
                }
                (Record::Begin, None) => self.transaction = Some(Vec::new()),
                (Record::End, Some(changes)) => changes.into_iter().for_each(|(login, it)| self.change(login, it)),
                (Record::Abort, Some(_)) => {}
                _ => return Err(format!("{}: the record at offset {offset} is out of place", part.name)),
            }
        }
        Ok(())
    }

    fn change(&mut self, login: Login, credential: Option<Credential>) {
        match credential {
            Some(credential) => self.users.credentials.insert(login, credential),
            None => self.users.credentials.remove(&login),
        };
    }
}

#[cfg(test)]
mod tests;
