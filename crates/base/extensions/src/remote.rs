//! What a partition has in the remote store, as DescribeLogDirs reports it beside the size of a replica.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::REMOTE_TAG;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Remote {
    pub bytes: u64,
    /// The number of offsets that only the store has.
    pub exclusive_offsets: u64,
}

impl Remote {
    pub fn to_field(self) -> Option<(i32, Bytes)> {
        Some((REMOTE_TAG, serde_json::to_vec(&self).ok()?.into()))
    }

    pub fn from_fields(fields: &BTreeMap<i32, Bytes>) -> Option<Remote> {
        serde_json::from_slice(fields.get(&REMOTE_TAG)?).ok()
    }
}
