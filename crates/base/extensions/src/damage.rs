//! What a broker says about damage that it has not repaired, and how DescribeLogDirs carries that to the subcommands.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::DAMAGE_TAG;

/// What the operator is told of [`DamagedOffsets::risks_outcomes`].
pub const OUTCOME_WARNING: &str = "a transaction may lose its marker, and take the outcome of its producer's next one: \
                                   consumers with read_committed may get aborted records, or miss committed ones";

/// Offsets that one replica has not got from any other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedOffsets {
    pub broker: i32,
    pub topic: String,
    pub partition: i32,
    pub first_offset: i64,
    pub last_offset: i64,
    /// Why another replica, which may have them, has not answered. `None`: no replica has a usable copy.
    pub waits_for: Option<String>,
    /// Whether accepting their loss may change the outcome of a transaction.
    #[serde(default)]
    pub risks_outcomes: bool,
    /// The URL of the partition's folder, if it is the store that lacks them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_folder: Option<String>,
}

impl DamagedOffsets {
    pub fn offsets(&self) -> Range<i64> {
        self.first_offset..self.last_offset.saturating_add(1)
    }

    /// The tagged fields of a response; none if nothing is damaged.
    pub fn to_fields(all: &[DamagedOffsets]) -> BTreeMap<i32, Bytes> {
        let json = serde_json::to_vec(all).ok().filter(|_| !all.is_empty());
        json.map(|json| (DAMAGE_TAG, json.into())).into_iter().collect()
    }

    pub fn from_fields(fields: &BTreeMap<i32, Bytes>) -> Result<Vec<DamagedOffsets>, serde_json::Error> {
        fields.get(&DAMAGE_TAG).map_or(Ok(Vec::new()), |json| serde_json::from_slice(json))
    }
}
