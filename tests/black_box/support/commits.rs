//! Requests about committed offsets on one connection, without the retries of a real client.

use std::ops::Range;

use harness::requests::{self, text};
use kafka_protocol::messages::OffsetCommitRequest;

use super::eventually;
use super::load::LIMIT;
use super::wire::Wire;

pub(crate) const OFFSETS: &str = "__consumer_offsets";

/// A commit of the same offset for several partitions, by a client that is no member, with `note` as its metadata.
pub(crate) fn commit(group: &str, topic: &str, partitions: Range<i32>, offset: i64, note: &str) -> OffsetCommitRequest {
    let mut request = requests::commit_offsets(group, topic, partitions.map(|partition| (partition, offset)));
    for partition in &mut request.topics[0].partitions {
        partition.committed_metadata = Some(text(note));
    }
    request
}

impl Wire {
    /// Connects to the coordinator of `group`, and waits until it has loaded the group.
    pub(crate) fn to_coordinator(bootstrap: &str, group: &str) -> Wire {
        let find = requests::find_group_coordinators(&[group]);
        eventually(LIMIT, "the group is loaded", || {
            let mut wire = Wire::connect(bootstrap);
            (wire.ask(&find, 4).coordinators[0].error_code == 0 && wire.committed(group, "t").is_ok()).then_some(wire)
        })
    }

    /// Returns the first error code of the response, or 0.
    pub(crate) fn commit(&mut self, request: &OffsetCommitRequest) -> i16 {
        let response = self.ask(request, 8);
        response.topics[0].partitions.iter().map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0)
    }

    /// The group's offset for partition 0, or the error code.
    pub(crate) fn committed(&mut self, group: &str, topic: &str) -> Result<i64, i16> {
        let response = self.ask(&requests::fetch_offsets(group, topic, &[0]), 5);
        match response.error_code {
            0 => Ok(response.topics[0].partitions[0].committed_offset),
            code => Err(code),
        }
    }
}
