//! One snapshot or segment of Kafka's metadata log, whether it comes from the file itself or from a dump.
//!
//! *Invariants*: a finished part has no gap in its offsets. A snapshot begins with its header and ends with its footer.

use std::ops::Range;

use auth::credential::{Credential, ScramHash};

use super::Login;

/// What the name of a file in Kafka's metadata folder says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Name {
    Snapshot { end_offset: i64 },
    Segment { base_offset: i64 },
    Other,
}

impl Name {
    pub(super) fn of(name: &str) -> Name {
        let is_number = |text: &str, digits| text.len() == digits && text.bytes().all(|it| it.is_ascii_digit());
        let offset = |text: &str| text.parse().ok().filter(|_| is_number(text, 20));
        let found = match name.rsplit_once('.') {
            Some(("bootstrap", "checkpoint")) => Some(Name::Snapshot { end_offset: 0 }),
            Some((stem, "checkpoint")) => {
                let halves = stem.split_once('-').filter(|(_, leader_epoch)| is_number(leader_epoch, 10));
                halves.and_then(|(end, _)| offset(end)).map(|end_offset| Name::Snapshot { end_offset })
            }
            Some((stem, "log")) => offset(stem).map(|base_offset| Name::Segment { base_offset }),
            _ => None,
        };
        found.unwrap_or(Name::Other)
    }
}

#[derive(Debug)]
pub(super) enum Record {
    SnapshotHeader,
    SnapshotFooter,
    /// `None` removes the credential.
    Change(Login, Option<Credential>),
    Begin,
    End,
    Abort,
    Other,
}

impl Record {
    pub(super) fn change(user: String, mechanism: i8, credential: Option<Credential>) -> Result<Record, String> {
        let hash = ScramHash::ALL.into_iter().find(|hash| *hash as i8 == mechanism);
        let hash = hash.ok_or_else(|| format!("SCRAM mechanism {mechanism} is unknown"))?;
        let fits = |it: &Credential| [it.stored_key.len(), it.server_key.len()] == [hash.output_bytes(); 2];
        if !credential.as_ref().is_none_or(fits) {
            return Err("a user's keys do not have the length of the mechanism's hash".to_owned());
        }
        Ok(Record::Change((user, hash), credential))
    }
}

#[derive(Debug)]
pub struct Part {
    /// The file's name, without its folder.
    pub(super) name: String,
    pub(super) is_snapshot: bool,
    has_footer: bool,
    /// A snapshot numbers its records from 0.
    pub(super) offsets: Range<i64>,
    pub(super) time_ms: i64,
    /// Only changes of credentials, and the bounds of transactions.
    pub(super) records: Vec<(i64, Record)>,
}

impl Part {
    pub(super) fn new(path: &str) -> Part {
        // A dump may have been made on Windows.
        let name = path.rsplit(['/', '\\']).next().unwrap_or(path).to_owned();
        let start = if let Name::Segment { base_offset } = Name::of(&name) { base_offset } else { 0 };
        Part { name, is_snapshot: false, has_footer: false, offsets: start..start, time_ms: 0, records: Vec::new() }
    }

    /// Whether neither the name nor a record says that this is a part of the log.
    pub(super) fn is_blank(&self) -> bool {
        self.offsets.is_empty() && Name::of(&self.name) == Name::Other
    }

    pub(super) fn push(&mut self, offset: i64, time_ms: i64, record: Record) -> Result<(), String> {
        if self.is_blank() {
            self.offsets = offset.max(0)..offset.max(0);
        }
        if offset != self.offsets.end {
            return Err(format!("offset {offset} stands where {} belongs", self.offsets.end));
        }
        match record {
            _ if self.has_footer => return Err("a record follows the snapshot's footer".to_owned()),
            Record::SnapshotHeader if offset == 0 => self.is_snapshot = true,
            Record::SnapshotFooter if self.is_snapshot => self.has_footer = true,
            Record::SnapshotHeader | Record::SnapshotFooter => {
                return Err("the snapshot does not begin with its header".to_owned());
            }
            Record::Other => {}
            record => self.records.push((offset, record)),
        }
        (self.offsets.end, self.time_ms) = (offset.saturating_add(1), self.time_ms.max(time_ms));
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Part, String> {
        let is_snapshot = self.is_snapshot || matches!(Name::of(&self.name), Name::Snapshot { .. });
        if self.is_blank() {
            Err("the file is empty".to_owned())
        } else if is_snapshot && !self.has_footer {
            Err(format!("the snapshot {} has no footer, so it is cut off", self.name))
        } else {
            Ok(self)
        }
    }
}
