//! A partition's *tier*: what the metadata holds of its records in the remote store (`docs/internals/tiering.md`).
//!
//! *Invariants*: `start_offset <= local_start_offset <= end_offset`. The first two never fall.
//! *Not here*: the list of uploads, which is in the store: snapshots of the metadata have no room for it.

use serde::{Deserialize, Serialize};

use crate::limits::{FLAWS_MAX, FORKS_MAX, MANIFEST_NAME_BYTES_MAX};

/// A partition's tier. Only its leader proposes a new one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
pub struct Tier {
    /// Rises with every change.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The records below this offset are deleted.
    #[prost(int64, tag = "2")]
    pub start_offset: i64,
    /// The replicas need not keep the records below this offset.
    #[prost(int64, tag = "3")]
    pub local_start_offset: i64,
    #[prost(int64, tag = "4")]
    pub end_offset: i64,
    /// `None` if the store has no records of the partition.
    #[prost(message, optional, tag = "5")]
    pub stored: Option<Stored>,
    #[prost(message, required, tag = "6")]
    pub gc_horizon: GcHorizon,
    /// Ranges of offsets whose objects may be missing or damaged, as their starts and ends in turns. A new leader
    /// examines them.
    #[prost(int64, repeated, tag = "7")]
    pub flaws: Vec<i64>,
    /// No record below the local start has a later timestamp. `None`: not known.
    #[prost(int64, optional, tag = "8")]
    pub evicted_ms: Option<i64>,
    /// The last clusters from which this one has inherited uploads. The manifest has them too, but may be lost.
    #[prost(message, repeated, tag = "9")]
    pub forks: Vec<Fork>,
}

/// The uploads of `owner` belong to a partition up to `end_offset`. Its later ones are another history.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
pub struct Fork {
    #[prost(fixed64, tag = "1")]
    pub owner: u64,
    #[prost(int64, tag = "2")]
    pub end_offset: i64,
}

/// The name of a manifest, and enough of its content to apply retention without reading it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
pub struct Stored {
    #[prost(string, tag = "1")]
    pub manifest: String,
    /// Lags behind [`Tier::start_offset`] until the leader has written a new manifest.
    #[prost(int64, tag = "2")]
    pub start_offset: i64,
    /// The leader epoch of the last record.
    #[prost(int32, tag = "3")]
    pub last_epoch: i32,
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// The time from which the age of the newest upload counts.
    #[prost(int64, tag = "5")]
    pub newest_ms: i64,
    #[prost(uint64, tag = "6")]
    pub first_bytes: u64,
    /// The time from which the age of the first upload counts.
    #[prost(int64, tag = "7")]
    pub first_ms: i64,
    /// The random number in the name of the last upload. From that one on, a lost manifest is rebuilt.
    #[prost(fixed32, tag = "8")]
    pub last_upload: u32,
}

/// The horizon of garbage collection: the tier as it was at one time. What it did not refer to then may be removed once
/// the deletion delay has passed.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
pub struct GcHorizon {
    #[prost(int64, tag = "1")]
    pub at_ms: i64,
    #[prost(uint64, tag = "2")]
    pub number: u64,
    #[prost(int64, tag = "3")]
    pub start_offset: i64,
    /// The number in the name of its manifest; 0 if it had none.
    #[prost(uint64, tag = "4")]
    pub manifest_number: u64,
}

impl Tier {
    /// Whether the metadata may hold this tier.
    pub fn is_valid(&self) -> bool {
        self.number > 0
            && [0, self.start_offset, self.local_start_offset, self.end_offset].is_sorted()
            && self.stored.is_some() == (self.start_offset < self.end_offset)
            && self.stored.iter().all(|stored| (1..=MANIFEST_NAME_BYTES_MAX).contains(&stored.manifest.len()))
            && self.flaws.len() <= 2 * FLAWS_MAX
            && self.forks.len() <= FORKS_MAX
    }

    /// Whether the replicas must keep their uploaded records, because the store may lack some of them.
    pub fn holds_local_records(&self) -> bool {
        self.flaws.last().is_some_and(|end| *end > self.local_start_offset)
    }

    /// No record below `offset` that is in the store has a later timestamp.
    pub fn newest_ms_below(&self, offset: i64) -> i64 {
        let of_all = self.stored.as_ref().filter(|_| self.start_offset < offset).map_or(-1, |stored| stored.newest_ms);
        self.evicted_ms.filter(|_| offset <= self.local_start_offset).map_or(of_all, |ms| ms.min(of_all))
    }

    /// Whether a leader may replace `before` with this tier.
    pub fn follows(&self, before: &Tier) -> bool {
        self.number > before.number
            && self.start_offset >= before.start_offset
            && self.local_start_offset >= before.local_start_offset
            && self.end_offset >= before.end_offset
    }

    /// This tier without the records below `offset`, which may lie beyond its end.
    #[must_use]
    pub fn trimmed(&self, offset: i64) -> Tier {
        Tier {
            start_offset: self.start_offset.max(offset),
            local_start_offset: self.local_start_offset.max(offset),
            end_offset: self.end_offset.max(offset),
            stored: self.stored.clone().filter(|_| offset < self.end_offset),
            flaws: self.flaws.clone(),
            forks: self.forks.clone(),
            ..*self
        }
    }

    /// This tier without its records in the store. The partition keeps what its replicas have.
    #[must_use]
    pub fn switched_off(&self) -> Tier {
        let offset = self.local_start_offset;
        Tier {
            number: self.number.saturating_add(1),
            start_offset: offset,
            end_offset: offset,
            stored: None,
            flaws: Vec::new(),
            forks: Vec::new(),
            ..*self
        }
    }
}
