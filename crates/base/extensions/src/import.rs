//! The import of another cluster's records at their own offsets, which `chronik take-over` uses.
//!
//! A topic that was created with [`SOURCE`] takes only imports, until that config is deleted. Both requests below need
//! Alter on the cluster and Write on the topic. For any other topic they get POLICY_VIOLATION.
//!
//! | request | where [`IMPORT_TAG`] is | what it does |
//! |---|---|---|
//! | Produce, version 13, acks=-1 | empty in the request; a [`Span`] in each partition | appends any number of batches at their base offsets. The response's base offset is the log end. If the log does not end where the span begins, the error is OFFSET_OUT_OF_RANGE and nothing is appended |
//! | DeleteRecords, version 2 | the 16 bytes of the topic's id, in each topic | follows the source's log start, also in a compacted topic |
//!
//! Every import tells the leader that a copier works, even if its span is empty or begins elsewhere.
//!
//! If a DescribeLogDirs request has the tag, each partition of the response has the [`Span`] that its replica has flushed.
//!
//! Imports need metadata level 9. The configs `import.caught.up`, `import.stopped` and `import.promoted` are notes of
//! the copier, which the broker only stores. DescribeConfigs returns the configs of an import only if the request
//! names them, so other tools do not copy them. A topic that is restored from the store does not get them.
//!
//! | request or task | while the topic is importing |
//! |---|---|
//! | WriteTxnMarkers | POLICY_VIOLATION |
//! | a coordinator's marker | The leader confirms it without writing it, once it has proved that its metadata is current. The transaction cannot have records in the partition. |
//! | retention by time or size, and `delete-oldest` | They delete nothing, because the log start follows the source's. |
//! | compaction, uploads and local retention of a tiered topic | They run as usual. |
//! | the warning about a transaction that is open for too long | It is off, and its time begins with the promotion. |
//! | Fetch, ListOffsets and commits of offsets | They work as usual. |
//!
//! The log end in a refusal may not be replicated yet. A successful response comes when the in-sync replicas have
//! flushed the whole span, so an empty span waits for everything before it. Both responses also have the log start.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::IMPORT_TAG;

/// The topic config that names the source, as `CLUSTER_ID/TOPIC_ID`. Deleting it promotes the topic.
pub const SOURCE: &str = "import.source";
/// The copier's notes in a topic's configs. Brokers only store them.
pub const CAUGHT_UP: &str = "import.caught.up";
pub const STOPPED: &str = "import.stopped";
pub const PROMOTED: &str = "import.promoted";
pub const CONFIGS: [&str; 4] = [SOURCE, CAUGHT_UP, STOPPED, PROMOTED];

/// The offsets that an import fills: from the log end that its sender expects to the new one. Offsets that none of its
/// batches has become gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span(pub Range<i64>);

impl Span {
    /// Two big-endian numbers.
    pub fn to_fields(&self) -> BTreeMap<i32, Bytes> {
        [(IMPORT_TAG, [self.0.start.to_be_bytes(), self.0.end.to_be_bytes()].concat().into())].into()
    }

    /// `None` if the field is missing or is no range of offsets.
    pub fn from_fields(fields: &BTreeMap<i32, Bytes>) -> Option<Span> {
        let (start, end) = fields.get(&IMPORT_TAG)?.split_first_chunk()?;
        let (start, end) = (i64::from_be_bytes(*start), i64::from_be_bytes(end.try_into().ok()?));
        (0 <= start && start <= end).then_some(Span(start..end))
    }
}
