//! The bytes of records.

use model::ProducerId;
use model::transaction::{Outcome, Producer};
use transactions::{Partitions, State, Status, Topic, record};

use crate::broker::partition;

fn state() -> State {
    let topic = Topic { name: "a".into(), partitions: [3].into() };
    State {
        producer: Producer { id: ProducerId(7), epoch: 0x7fff },
        next_id: Some(ProducerId(9)),
        predecessor: Some(Producer { id: ProducerId(7), epoch: 0x7ffe }),
        timeout_ms: 0x100,
        status: Status::Prepare(Outcome::Commit),
        partitions: Partitions([(partition(b'a', 0).topic_id, topic)].into()),
        is_v2: true,
        has_refused_add_partitions: false,
        updated_ms: 0x20,
        started_ms: 0x10,
    }
}

#[test]
fn a_record_has_kafkas_layout() {
    let record = record::encode("t", Some(&state()));
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let value = [
        "0001 0000000000000007 7fff 00000100 02",
        "02 0261 0200000003 01 904e 10 00000000000000000000000000000061",
        "0000000000000020 0000000000000010",
        "03 01 08 0000000000000009 02 02 0002 904e 0a 0000000000000007 7ffe",
    ];
    assert_eq!(hex(&record.key), "0000000174");
    assert_eq!(hex(record.value.as_ref().unwrap()), value.concat().replace(' ', ""));
    assert_eq!(record::decode_value(&record.value.unwrap()), Ok(state()));
}

#[test]
fn a_shortened_record_is_malformed_and_an_unknown_key_is_skipped() {
    let record = record::encode("t", Some(&state()));
    let value = record.value.unwrap();
    assert!((0..value.len()).all(|length| record::decode_value(&value[..length]).is_err()));
    assert!((0..record.key.len()).all(|length| record::decode_key(&record.key[..length]).is_err()));
    assert_eq!(record::decode_key(&[0, 9]), Ok(None));
}
