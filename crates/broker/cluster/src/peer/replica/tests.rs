//! Decoding gives back what was encoded; invalid input is refused.

use bytes::Bytes;
use model::TopicId;
use proptest::prelude::*;
use uuid::Uuid;

use super::*;

fn partition() -> impl Strategy<Value = PartitionId> {
    (any::<u128>(), 0..i32::MAX)
        .prop_map(|(id, partition)| PartitionId { topic_id: TopicId(Uuid::from_u128(id)), partition })
}

fn epoch() -> impl Strategy<Value = LeaderEpoch> {
    (0..i32::MAX).prop_map(LeaderEpoch)
}

fn offset() -> impl Strategy<Value = i64> {
    0..i64::MAX
}

fn answer() -> impl Strategy<Value = SessionAnswer> {
    prop_oneof![
        Just(SessionAnswer::Agreed),
        (epoch(), offset())
            .prop_map(|(leader_epoch, end_offset)| SessionAnswer::Diverging { leader_epoch, end_offset }),
        (epoch(), offset(), offset()).prop_map(|(leader_epoch, end_offset, log_start_offset)| {
            SessionAnswer::Shorter { leader_epoch, end_offset, log_start_offset }
        }),
        offset().prop_map(SessionAnswer::BeginAt),
        Just(SessionAnswer::NotYet),
        Just(SessionAnswer::Fenced),
    ]
}

fn message() -> impl Strategy<Value = Message> {
    let open = (epoch(), any::<u32>(), offset(), proptest::option::of(epoch())).prop_map(
        |(leader_epoch, session, end_offset, last_epoch)| {
            let (objects, reassigned_epoch) = (session % 2 == 1, model::PartitionEpoch((session % 3) as i32));
            Message::Open(SessionRequest { leader_epoch, session, end_offset, last_epoch, objects, reassigned_epoch })
        },
    );
    let ack = (epoch(), any::<u32>(), offset()).prop_map(|(leader_epoch, session, flushed_end_offset)| {
        Message::Ack(ReplicaAck { leader_epoch, session, flushed_end_offset })
    });
    let records = proptest::collection::vec(any::<u8>(), 0..300);
    let data = (epoch(), any::<u32>(), offset(), offset(), records).prop_map(
        |(leader_epoch, session, high_watermark, log_start_offset, records)| {
            let records = Bytes::from(records);
            Message::Data(DataEntry { leader_epoch, session, high_watermark, log_start_offset, records })
        },
    );
    let question = any::<u64>().prop_map(ReadNotice::Question);
    let notice = prop_oneof![Just(ReadNotice::HasReaders), Just(ReadNotice::Unreadable), question];
    let confirmation = (any::<u64>(), proptest::option::of(offset()))
        .prop_map(|(question, high_watermark)| Confirmation { question, high_watermark });
    prop_oneof![
        (any::<u32>(), notice).prop_map(|(session, notice)| Message::Read { session, notice }),
        (any::<u32>(), confirmation).prop_map(|(session, confirmation)| Message::Confirmed { session, confirmation }),
        open,
        ack,
        (epoch(), any::<u32>(), offset()).prop_map(|(leader_epoch, session, log_start_offset)| {
            Message::Deleted(ReplicaLogStart { leader_epoch, session, log_start_offset })
        }),
        proptest::option::of(offset()).prop_map(|it| Message::Full(it.map_or(Remedy::Refuse, Remedy::DeleteBelow))),
        offset().prop_map(|it| Message::Full(Remedy::EvictBelow(it))),
        Just(Message::Leave),
        any::<(u32, Vec<u8>)>().prop_map(|(session, bytes)| Message::Producers { session, snapshot: bytes.into() }),
        (any::<u32>(), answer()).prop_map(|(session, answer)| Message::Answer { session, answer }),
        data,
        any::<u32>().prop_map(|session| Message::Closed { session }),
        (any::<u32>(), 0..i64::MAX, 0..i64::MAX).prop_map(|(session, everywhere_end, complete_from)| {
            Message::Tombstones { session, offsets: TombstoneOffsets { everywhere_end, complete_from } }
        }),
    ]
}

fn entry() -> impl Strategy<Value = Entry> {
    let about_window = prop_oneof![
        any::<(u32, u32)>().prop_map(|(number, bytes)| Message::Grant(WindowGrant { number, bytes })),
        any::<u32>().prop_map(|bytes| Message::Need { bytes }),
        any::<u32>().prop_map(|grant_number| Message::Obeyed { grant_number }),
    ];
    prop_oneof![5 => (partition(), message()), 1 => (Just(encode::NO_PARTITION), about_window)]
        .prop_map(|(partition, message)| Entry { partition, message })
}

fn write(entries: &[Entry]) -> EntryWriter {
    let mut writer = EntryWriter::default();
    for Entry { partition, message } in entries {
        match message {
            Message::Open(request) => writer.open(*partition, request),
            Message::Ack(ack) => writer.ack(*partition, ack),
            Message::Deleted(start) => writer.deleted(*partition, start),
            Message::Full(remedy) => writer.full(*partition, *remedy),
            Message::Leave => writer.leave(*partition),
            Message::Answer { session, answer } => writer.answer(*partition, *session, *answer),
            Message::Data(data) => {
                let DataEntry { leader_epoch, session, high_watermark, log_start_offset, .. } = *data;
                let head = DataHead { leader_epoch, session, high_watermark, log_start_offset };
                let before = writer.body().len();
                writer.data(*partition, &head, &data.records);
                assert_eq!(writer.body().len() - before, DATA_HEAD_BYTES + data.records.len());
            }
            Message::Read { session, notice } => writer.read(*partition, *session, *notice),
            Message::Confirmed { session, confirmation } => writer.confirmed(*partition, *session, *confirmation),
            Message::Closed { session } => writer.closed(*partition, *session),
            Message::Producers { session, snapshot } => writer.producers(*partition, *session, snapshot),
            Message::Tombstones { session, offsets } => writer.tombstones(*partition, *session, *offsets),
            Message::Grant(grant) => writer.grant(*grant),
            Message::Need { bytes } => writer.need(*bytes as usize),
            Message::Obeyed { grant_number } => writer.obeyed(*grant_number),
        }
    }
    writer
}

proptest! {
    #[test]
    fn encoded_messages_decode_to_the_same(
        entries in proptest::collection::vec(
            entry(),
            0..20,
        ),
        cut in any::<usize>(),
    ) {
        let mut writer = write(&entries);
        let body = Bytes::copy_from_slice(writer.body());
        let heard: Result<Vec<Entry>, BadEntry> = Entries::of(body.clone()).collect();
        prop_assert_eq!(heard.as_ref(), Ok(&entries));
        // Every entry that can be decoded from a truncated frame must match the original entry.
        let short: Vec<_> = Entries::of(body.slice(..cut % (body.len() + 1))).collect();
        for (index, entry) in short.iter().enumerate() {
            match entry {
                Ok(entry) => prop_assert_eq!(entry, &entries[index]),
                Err(error) => prop_assert_eq!((*error, index), (BadEntry::Short, short.len() - 1)),
            }
        }
        writer.clear(100);
        prop_assert!(writer.is_empty());
    }

    #[test]
    fn arbitrary_bytes_decode_to_at_most_one_error(bytes in proptest::collection::vec(any::<u8>(), 0..400), kind in 0..19u8) {
        let mut bytes = bytes;
        if let Some(first) = bytes.first_mut() {
            *first = kind;
        }
        let length = bytes.len();
        let entries: Vec<_> = Entries::of(Bytes::from(bytes)).collect();
        let refused = entries.iter().filter(|entry| entry.is_err()).count();
        prop_assert!(refused <= 1 && entries.len() <= length);
    }
}

#[test]
fn negative_partitions_and_offsets_are_refused() {
    let id = PartitionId { topic_id: TopicId(Uuid::nil()), partition: -1 };
    let mut writer = EntryWriter::default();
    writer.leave(id);
    let refused = |writer: &EntryWriter| Entries::of(Bytes::copy_from_slice(writer.body())).next();
    assert_eq!(refused(&writer), Some(Err(BadEntry::Negative("partition"))));
    writer.clear(0);
    let ack = ReplicaAck { leader_epoch: LeaderEpoch(0), session: 1, flushed_end_offset: -1 };
    writer.ack(PartitionId { partition: 0, ..id }, &ack);
    assert_eq!(refused(&writer), Some(Err(BadEntry::Negative("flushed end offset"))));
}
