//! Tests with golden bytes, and with malformed input.

use proptest::prelude::*;

use super::*;

const OFFSET_KEY: &[u8] = b"\0\x01\0\x01g\0\x05topic\0\0\0\x07";

const OFFSET_VALUE_3: &[u8] = b"\0\x03\0\0\0\0\0\0\0\x2a\0\0\0\x05\0\x04meta\0\0\x01\x8b\xcf\xe5\x68\0";

const GROUP_VALUE_3: &[u8] = b"\0\x03\0\x08consumer\0\0\0\x02\0\x05range\0\x03a-1\0\0\x01\x8b\xcf\xe5\x68\0\0\0\0\x01\
    \0\x03a-1\0\x01i\0\x01a\0\x08/1.2.3.4\0\x04\x93\xe0\0\0\xaf\xc8\0\0\0\x02\x01\x02\0\0\0\x01\x03";

fn offset_value() -> OffsetValue<'static> {
    let commit_timestamp_ms = 1_700_000_000_000;
    OffsetValue {
        offset: 42,
        leader_epoch: 5,
        metadata: "meta",
        commit_timestamp_ms,
        expire_timestamp_ms: None,
        topic_id: None,
    }
}

fn member() -> MemberValue<'static> {
    MemberValue {
        member_id: "a-1",
        instance_id: Some("i"),
        client_id: "a",
        client_host: "/1.2.3.4",
        rebalance_timeout_ms: 300_000,
        session_timeout_ms: 45_000,
        subscription: &[1, 2],
        assignment: &[3],
    }
}

fn group_value() -> GroupValue<'static> {
    GroupValue {
        protocol_type: "consumer",
        generation: 2,
        protocol: Some("range"),
        leader: Some("a-1"),
        state_timestamp_ms: 1_700_000_000_000,
        members: vec![member()],
    }
}

#[test]
fn keys_are_as_kafka_writes_them() {
    let offset = Key::Offset { group_id: "g", topic: "topic", partition: 7 };
    assert_eq!(offset.write(), OFFSET_KEY);
    assert_eq!(Key::read(OFFSET_KEY), Ok(Some(offset)));
    assert_eq!(Key::read(&[b"\0\0", &OFFSET_KEY[2..]].concat()), Ok(Some(offset)));
    let group = Key::Group { group_id: "grüß" };
    assert_eq!(group.write(), "\0\x02\0\x06grüß".as_bytes());
    assert_eq!(Key::read("\0\x02\0\x06grüß".as_bytes()), Ok(Some(group)));
}

#[test]
fn keys_of_other_versions_are_skipped() {
    for version in [3, 4, 5, 6, 7, 8, 9, 16, 17, i16::MAX, -1] {
        assert_eq!(Key::read(&[&version.to_be_bytes()[..], b"anything"].concat()), Ok(None));
    }
}

#[test]
fn offsets_are_as_kafka_writes_them() {
    let with_id = OffsetValue { topic_id: Some(TopicId([b'i'; 16])), ..offset_value() };
    let version_4 = b"\0\x04\0\0\0\0\0\0\0\x2a\0\0\0\x05\x05meta\0\0\x01\x8b\xcf\xe5\x68\0\x01\0\x10iiiiiiiiiiiiiiii";
    assert_eq!(&with_id.write()[..], version_4);
    assert_eq!(OffsetValue::read(version_4), Ok(with_id));
    let metadata = "m".repeat(4_000);
    let long = OffsetValue { metadata: &metadata, ..offset_value() };
    assert_eq!(OffsetValue::read(&long.write()), Ok(long));
    let expiring = OffsetValue { expire_timestamp_ms: Some(1_700_000_000_001), leader_epoch: -1, ..offset_value() };
    let version_1 = b"\0\x01\0\0\0\0\0\0\0\x2a\0\x04meta\0\0\x01\x8b\xcf\xe5\x68\0\0\0\x01\x8b\xcf\xe5\x68\x01";
    assert_eq!(&expiring.write()[..], version_1);
    assert_eq!(OffsetValue::read(version_1), Ok(expiring));
}

#[test]
fn offsets_of_every_version_are_read() {
    let old = OffsetValue { leader_epoch: -1, ..offset_value() };
    let fields = b"\0\0\0\0\0\0\0\x2a\0\x04meta\0\0\x01\x8b\xcf\xe5\x68\0";
    assert_eq!(OffsetValue::read(&[b"\0\0", &fields[..]].concat()), Ok(old));
    assert_eq!(OffsetValue::read(&[b"\0\x02", &fields[..]].concat()), Ok(old));
    assert_eq!(OffsetValue::read(OFFSET_VALUE_3), Ok(offset_value()));
    assert!(OffsetValue::read(&[b"\0\x05", &offset_value().write()[2..]].concat()).is_err());
}

#[test]
fn an_expire_timestamp_of_minus_one_means_none() {
    let version_1 = b"\0\x01\0\0\0\0\0\0\0\x2a\0\0\0\0\x01\x8b\xcf\xe5\x68\0\xff\xff\xff\xff\xff\xff\xff\xff";
    assert_eq!(OffsetValue::read(version_1).unwrap().expire_timestamp_ms, None);
}

#[test]
fn groups_are_as_kafka_writes_them() {
    assert_eq!(group_value().write(), GROUP_VALUE_3);
    assert_eq!(GroupValue::read(GROUP_VALUE_3), Ok(group_value()));
    let empty = GroupValue { generation: 3, protocol: None, leader: None, members: vec![], ..group_value() };
    let bytes = b"\0\x03\0\x08consumer\0\0\0\x03\xff\xff\xff\xff\0\0\x01\x8b\xcf\xe5\x68\0\0\0\0\0";
    assert_eq!(&empty.write()[..], bytes);
    assert_eq!(GroupValue::read(bytes), Ok(empty));
}

#[test]
fn groups_of_every_version_are_read() {
    let (begin, timestamp) = (b"\0\x08consumer\0\0\0\x02\0\x05range\0\x03a-1", b"\0\0\x01\x8b\xcf\xe5\x68\0");
    let (count, client, end) =
        (b"\0\0\0\x01\0\x03a-1", b"\0\x01a\0\x08/1.2.3.4", b"\0\0\xaf\xc8\0\0\0\x02\x01\x02\0\0\0\x01\x03");
    let version_0 = [b"\0\0", &begin[..], count, client, end].concat();
    let old_member = MemberValue { instance_id: None, rebalance_timeout_ms: 45_000, ..member() };
    let old = GroupValue { state_timestamp_ms: -1, members: vec![old_member], ..group_value() };
    assert_eq!(GroupValue::read(&version_0), Ok(old.clone()));

    let version_1 = [b"\0\x01", &begin[..], count, client, b"\0\x04\x93\xe0", end].concat();
    let member_1 = MemberValue { instance_id: None, ..member() };
    assert_eq!(GroupValue::read(&version_1), Ok(GroupValue { members: vec![member_1], ..old }));

    let version_2 = [b"\0\x02", &begin[..], timestamp, count, client, b"\0\x04\x93\xe0", end].concat();
    assert_eq!(GroupValue::read(&version_2), Ok(GroupValue { members: vec![member_1], ..group_value() }));

    let version_4 = b"\0\x04\x09consumer\0\0\0\x02\x06range\x04a-1\0\0\x01\x8b\xcf\xe5\x68\0\x02\
        \x04a-1\x02i\x02a\x09/1.2.3.4\0\x04\x93\xe0\0\0\xaf\xc8\x03\x01\x02\x02\x03\0\0";
    assert_eq!(GroupValue::read(version_4), Ok(group_value()));
}

#[test]
fn a_record_that_ends_early_is_malformed() {
    for end in 0..OFFSET_KEY.len() {
        assert!(Key::read(&OFFSET_KEY[..end]).is_err());
    }
    for end in 0..OFFSET_VALUE_3.len() {
        assert!(OffsetValue::read(&OFFSET_VALUE_3[..end]).is_err());
    }
    for end in 0..GROUP_VALUE_3.len() {
        assert!(GroupValue::read(&GROUP_VALUE_3[..end]).is_err());
    }
}

#[test]
fn share_progress_with_impossible_ranges_goes_back_to_the_first_record() {
    use model::share::{Progress, Unfinished};
    let cases = [([2..4, 4..10], true), ([2..4, 5..5], false), ([5..6, 2..4], false), ([2..4, 5..11], false)];
    for (ranges, is_valid) in cases {
        let unfinished = ranges.map(|offsets| Unfinished { offsets, deliveries: 1 }).into();
        let progress = Progress { start_offset: 2, end_offset: 10, unfinished, ..Progress::default() };
        let read = value::read::<Progress>(Some(&value::write(&progress)));
        assert_eq!(read, Ok(Some(if is_valid { progress } else { Progress::starting_at(0) })));
    }
}

#[test]
fn impossible_lengths_are_errors() {
    // Length fields that claim two billion members, and a subscription of two billion bytes.
    let begin = b"\0\x03\0\0\0\0\0\0\xff\xff\xff\xff\0\0\0\0\0\0\0\0";
    assert!(GroupValue::read(&[&begin[..], b"\x7f\xff\xff\xff"].concat()).is_err());
    let member = b"\0\0\0\x01\0\0\xff\xff\0\0\0\0\0\0\0\0\0\0\0\0\x7f\xff\xff\xff";
    assert!(GroupValue::read(&[&begin[..], member].concat()).is_err());
    assert!(Key::read(b"\0\x02\x7f\xffg").is_err());
    assert!(Key::read(b"\0\x02\xff\xff").is_err());
}

#[test]
fn strings_too_long_for_the_format_are_cut_at_a_character_boundary() {
    let long = "ü".repeat(20_000);
    let key = Key::Group { group_id: &long }.write();
    assert_eq!(Key::read(&key), Ok(Some(Key::Group { group_id: &long[..32_766] })));
}

proptest! {
    #[test]
    fn any_bytes_are_read_without_a_panic(version in 0_u8..6, rest in proptest::collection::vec(any::<u8>(), 0..64)) {
        let bytes = [&[0, version], &rest[..]].concat();
        let _ = (Key::read(&bytes), OffsetValue::read(&bytes), GroupValue::read(&bytes));
    }

    #[test]
    fn damaged_groups_are_read_without_a_panic(at in 0..GROUP_VALUE_3.len(), byte: u8) {
        let mut bytes = GROUP_VALUE_3.to_vec();
        bytes[at] = byte;
        let _ = GroupValue::read(&bytes);
    }
}
