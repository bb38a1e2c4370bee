//! Encoding of raft's messages as frames between brokers.
//!
//! *Which core*: metadata.
//! *Invariants*: only the kinds of messages that nodes send to each other are accepted. A snapshot's image is not in
//! its message's frame but follows in pieces, so that every frame is bounded and other messages can be sent in between.
//! *Why* our own messages: see `raft_log`.

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::{Entry, Message, MessageType, Snapshot};

use crate::peer::status::NodeStatus;
use crate::raft_log::record::{ConfRecord, EntryRecord, LogRecord};

/// The accepted message types, each with its code on the wire.
const KINDS: [(u32, MessageType); 12] = [
    (3, MessageType::MsgAppend),
    (4, MessageType::MsgAppendResponse),
    (5, MessageType::MsgRequestVote),
    (6, MessageType::MsgRequestVoteResponse),
    (7, MessageType::MsgSnapshot),
    (8, MessageType::MsgHeartbeat),
    (9, MessageType::MsgHeartbeatResponse),
    (14, MessageType::MsgTimeoutNow),
    (15, MessageType::MsgReadIndex),
    (16, MessageType::MsgReadIndexResp),
    (17, MessageType::MsgRequestPreVote),
    (18, MessageType::MsgRequestPreVoteResponse),
];

#[derive(Debug)]
pub enum Frame {
    Message(Message),
    /// A message with a snapshot, and the size of its image in bytes. The image follows in pieces.
    Snapshot(Message, u64),
    /// The next bytes of the image.
    Piece(Bytes),
    /// Comes first, and again before any message that follows a change of its key.
    Status(NodeStatus),
}

#[derive(Clone, PartialEq, prost::Message)]
struct FrameRecord {
    #[prost(message, optional, tag = "1")]
    message: Option<MessageRecord>,
    #[prost(bytes = "bytes", tag = "2")]
    piece: Bytes,
    #[prost(message, optional, tag = "55")]
    status: Option<NodeStatus>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct MessageRecord {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(uint64, tag = "3")]
    from: u64,
    #[prost(uint64, tag = "4")]
    term: u64,
    #[prost(uint64, tag = "5")]
    log_term: u64,
    #[prost(uint64, tag = "6")]
    index: u64,
    /// The first entry's index is `index` + 1.
    #[prost(message, repeated, tag = "7")]
    entries: Vec<EntryRecord>,
    #[prost(uint64, tag = "8")]
    commit: u64,
    #[prost(uint64, tag = "9")]
    commit_term: u64,
    #[prost(message, optional, tag = "10")]
    snapshot: Option<SnapshotRecord>,
    #[prost(uint64, tag = "11")]
    request_snapshot: u64,
    #[prost(bool, tag = "12")]
    reject: bool,
    #[prost(uint64, tag = "13")]
    reject_hint: u64,
    #[prost(bytes = "bytes", tag = "14")]
    context: Bytes,
    #[prost(sint64, tag = "15")]
    priority: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(message, optional, tag = "3")]
    conf_state: Option<ConfRecord>,
    #[prost(uint64, tag = "4")]
    image_bytes: u64,
}

/// Encodes a message as a frame. The image of a snapshot message is left out.
pub fn to_bytes(message: &Message) -> Vec<u8> {
    FrameRecord { message: Some(record(message)), ..FrameRecord::default() }.encode_to_vec()
}

/// Encodes one piece of a snapshot's image as a frame.
pub fn piece_to_bytes(piece: Bytes) -> Vec<u8> {
    FrameRecord { piece, ..FrameRecord::default() }.encode_to_vec()
}

pub(super) fn status_to_bytes(status: NodeStatus) -> Vec<u8> {
    FrameRecord { status: Some(status), ..FrameRecord::default() }.encode_to_vec()
}

/// Reads a frame.
///
/// # Errors
/// The frame is malformed, or has a message of a kind that nodes do not send to each other.
pub fn from_bytes(bytes: Bytes) -> Result<Frame, String> {
    let FrameRecord { message, piece, status } = FrameRecord::decode(bytes).map_err(|error| error.to_string())?;
    let Some(record) = message else { return Ok(status.map_or(Frame::Piece(piece), Frame::Status)) };
    let snapshot_bytes = record.snapshot.as_ref().map(|snapshot| snapshot.image_bytes);
    let message = read(record)?;
    match (message.get_msg_type(), snapshot_bytes) {
        (MessageType::MsgSnapshot, Some(bytes)) => Ok(Frame::Snapshot(message, bytes)),
        (MessageType::MsgSnapshot, None) => Err("a snapshot message without a snapshot".into()),
        // Raft would panic.
        (MessageType::MsgReadIndex, None) if message.entries.len() != 1 => Err("a read index without a context".into()),
        (_, None) => Ok(Frame::Message(message)),
        (_, Some(_)) => Err("a snapshot in a message of another kind".into()),
    }
}

fn record(message: &Message) -> MessageRecord {
    let kind = KINDS.iter().find(|(_, kind)| *kind == message.get_msg_type());
    let (kind, _) = kind.expect("raft's local messages stay at home");
    let snapshot = (message.get_msg_type() == MessageType::MsgSnapshot).then(|| {
        let (snapshot, metadata) = (message.get_snapshot(), message.get_snapshot().get_metadata());
        SnapshotRecord {
            index: metadata.index,
            term: metadata.term,
            conf_state: Some(metadata.get_conf_state().into()),
            image_bytes: snapshot.data.len() as u64,
        }
    });
    MessageRecord {
        kind: *kind,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: message.entries.iter().map(EntryRecord::from).collect(),
        commit: message.commit,
        commit_term: message.commit_term,
        snapshot,
        request_snapshot: message.request_snapshot,
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.context.clone(),
        priority: message.priority,
    }
}

fn read(record: MessageRecord) -> Result<Message, String> {
    let kind = KINDS.iter().find(|(number, _)| *number == record.kind);
    let (_, kind) = kind.ok_or_else(|| format!("unexpected message kind {}", record.kind))?;
    let first_index = record.index.checked_add(1).ok_or("the entries' indexes overflow")?;
    let entries = LogRecord { start: None, hard_state: None, first_index, entries: record.entries };
    let mut message = Message::default();
    message.set_msg_type(*kind);
    message.set_entries(entries.checked()?.raft_entries().collect::<Vec<Entry>>().into());
    (message.to, message.from, message.term) = (record.to, record.from, record.term);
    (message.log_term, message.index) = (record.log_term, record.index);
    (message.commit, message.commit_term) = (record.commit, record.commit_term);
    (message.reject, message.reject_hint) = (record.reject, record.reject_hint);
    message.request_snapshot = record.request_snapshot;
    message.context = record.context;
    message.priority = record.priority;
    if let Some(SnapshotRecord { index, term, conf_state, .. }) = record.snapshot {
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (index, term);
        metadata.set_conf_state(conf_state.ok_or("a snapshot without voters")?.into());
        message.set_snapshot(snapshot);
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft::eraftpb::{ConfState, EntryType};

    use super::*;

    fn sample(kind: MessageType) -> Message {
        let mut message = Message::default();
        message.set_msg_type(kind);
        (message.to, message.from, message.term, message.log_term, message.index) = (2, 3, 7, 6, 40);
        (message.commit, message.commit_term, message.reject_hint, message.request_snapshot) = (39, 5, 12, 13);
        (message.reject, message.priority) = (true, -4);
        message.context = Bytes::from_static(b"context");
        message
    }

    #[test]
    fn every_kind_of_message_comes_back_as_it_was() {
        for (_, kind) in KINDS.into_iter().filter(|(_, kind)| *kind != MessageType::MsgSnapshot) {
            let mut message = sample(kind);
            if kind == MessageType::MsgAppend {
                let entry = |index, kind| {
                    let mut entry = Entry::default();
                    entry.set_entry_type(kind);
                    (entry.index, entry.term, entry.data) = (index, 7, Bytes::from_static(b"data"));
                    entry
                };
                let entries = vec![entry(41, EntryType::EntryNormal), entry(42, EntryType::EntryConfChangeV2)];
                message.set_entries(entries.into());
            } else if kind == MessageType::MsgReadIndex {
                assert!(from_bytes(to_bytes(&message).into()).is_err(), "it has no context");
                message.set_entries(
                    vec![Entry { index: 41, data: Bytes::from_static(b"read"), ..Entry::default() }].into(),
                );
            }
            let Frame::Message(back) = from_bytes(to_bytes(&message).into()).unwrap() else { panic!("a message") };
            assert_eq!(back, message);
        }
    }

    #[test]
    fn a_snapshots_image_is_sent_separately_from_its_message() {
        let mut message = sample(MessageType::MsgSnapshot);
        let mut snapshot = Snapshot::default();
        (snapshot.mut_metadata().index, snapshot.mut_metadata().term) = (9, 2);
        snapshot.mut_metadata().set_conf_state(ConfState::from((vec![1, 2, 3], vec![4])));
        snapshot.data = vec![1; 5000].into();
        message.set_snapshot(snapshot);
        let bytes = to_bytes(&message);
        assert!(bytes.len() < 200);
        let Frame::Snapshot(mut back, 5000) = from_bytes(bytes.into()).unwrap() else { panic!("a snapshot") };
        let Frame::Piece(piece) = from_bytes(piece_to_bytes(vec![1; 5000].into()).into()).unwrap() else {
            panic!("a piece")
        };
        back.mut_snapshot().data = piece;
        assert_eq!(back, message);
    }

    #[test]
    fn messages_that_no_node_sends_are_refused() {
        let frame = |kind, snapshot| {
            let record = MessageRecord { kind, snapshot, ..MessageRecord::default() };
            from_bytes(FrameRecord { message: Some(record), ..FrameRecord::default() }.encode_to_vec().into())
        };
        // Messages of these kinds stay within a node (such as campaigns and proposals), or do not exist.
        for kind in [0, 1, 2, 10, 11, 12, 13, 99] {
            assert!(frame(kind, None).is_err(), "{kind}");
        }
        assert!(frame(7, None).is_err() && frame(7, Some(SnapshotRecord::default())).is_err());
        assert!(frame(3, Some(SnapshotRecord::default())).is_err());
        let last = MessageRecord { kind: 3, index: u64::MAX, ..MessageRecord::default() };
        assert!(read(last).is_err());
        let entries = vec![EntryRecord { kind: 3, ..EntryRecord::default() }];
        assert!(read(MessageRecord { kind: 3, entries, ..MessageRecord::default() }).is_err());
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = from_bytes(bytes.into());
        }
    }
}
