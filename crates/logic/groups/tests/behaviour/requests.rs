//! Ordinary requests of the group "g".

use groups::{CommitOffsets, Join, Protocol, TopicOffsets};

/// A commit from outside the group.
pub(crate) fn commit(topic: TopicOffsets<'_>) -> CommitOffsets<'_> {
    CommitOffsets {
        group_id: "g",
        member_id: "",
        instance_id: None,
        generation: -1,
        retention_ms: None,
        understands_group_id_not_found: false,
        topics: vec![topic],
    }
}

/// The join of a new classic member.
pub(crate) fn join<'a>(metadata: &'a [u8], client_id: &'a str, protocols: usize) -> Join<'a> {
    Join {
        group_id: "g",
        member_id: "",
        instance_id: None,
        client_id,
        client_host: "/1.2.3.4",
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer",
        protocols: vec![Protocol { name: "range", metadata }; protocols],
        fresh_uuid: "1",
        can_require_member_id: false,
        supports_skip_assignment: false,
    }
}
