//! The APIs of transactions, in every version.

use harness::requests;
use kafka_protocol::messages::*;

use super::{Client, NO_PARTITION, UNKNOWN_TOPIC_OR_PARTITION, text};
use crate::support::load::LIMIT;
use crate::support::transactional_ids::{Instance, codes};
use crate::support::wire::Wire;
use crate::support::{eventually, fresh_name};

const INVALID_REQUEST: i16 = 42;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;
const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
const OPERATION_NOT_ATTEMPTED: i16 = 55;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;
const PRODUCER_FENCED: i16 = 90;
const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
const INVALID_REGULAR_EXPRESSION: i16 = 128;

/// No transaction times out during the test.
const TIMEOUT_MS: i32 = 900_000;

impl Client {
    /// A fenced instance, and its successor.
    fn two_instances(&mut self) -> [Instance; 2] {
        let name = fresh_name("id");
        [(); 2].map(|()| self.wire.start_instance(&name, TIMEOUT_MS))
    }

    /// Older versions do not know PRODUCER_FENCED.
    fn fenced_since(&self, version: i16) -> i16 {
        if self.version >= version { PRODUCER_FENCED } else { INVALID_PRODUCER_EPOCH }
    }

    fn begin(&mut self, instance: &Instance) {
        assert_eq!(codes(&self.wire.ask(&instance.add(&self.name, &[0]), 3)), [0]);
    }

    pub(super) fn init_transactional_producer(&mut self) {
        let [fenced, current] = self.two_instances();
        assert_eq!(self.ask(&current.init(i32::MAX)).error_code, INVALID_TRANSACTION_TIMEOUT);
        if self.version >= 3 {
            let again = fenced.init(TIMEOUT_MS).with_producer_id(fenced.id).with_producer_epoch(fenced.epoch);
            assert_eq!(self.ask(&again).error_code, self.fenced_since(4));
        }
        let next = self.ask(&current.init(TIMEOUT_MS));
        assert_eq!((next.error_code, next.producer_id, next.producer_epoch), (0, current.id, 2));
    }

    pub(super) fn add_partitions_to_txn(&mut self) {
        let ([fenced, current], topic) = (self.two_instances(), self.name.clone());
        assert_eq!(codes(&self.ask(&fenced.add(&topic, &[0]))), [self.fenced_since(2)]);
        let refused = self.ask(&current.add(&topic, &[0, NO_PARTITION]));
        assert_eq!(codes(&refused), [OPERATION_NOT_ATTEMPTED, UNKNOWN_TOPIC_OR_PARTITION]);
        assert_eq!(self.wire.transaction_of(&current).transaction_state.as_str(), "CompleteAbort");
        assert_eq!(self.wire.ask(&current.end(false), 3).error_code, 0, "librdkafka aborts now");
        assert_eq!(codes(&self.ask(&current.add(&topic, &[0]))), [0]);
    }

    pub(super) fn add_offsets_to_txn(&mut self) {
        let [fenced, current] = self.two_instances();
        assert_eq!(self.ask(&fenced.add_offsets("g")).error_code, self.fenced_since(2));
        assert_eq!(self.ask(&current.add_offsets("g")).error_code, 0);
        assert_eq!(self.wire.transaction_of(&current).topics[0].topic.as_str(), "__consumer_offsets");
    }

    pub(super) fn end_txn(&mut self) {
        let [fenced, current] = self.two_instances();
        assert_eq!(self.ask(&current.end(true)).error_code, INVALID_TXN_STATE);
        self.begin(&current);
        assert_eq!(self.ask(&fenced.end(true)).error_code, self.fenced_since(2));
        let ended = self.ask(&current.end(true));
        let next = if self.version >= 5 { (current.id.0, current.epoch + 1) } else { (-1, -1) };
        assert_eq!((ended.error_code, (ended.producer_id.0, ended.producer_epoch)), (0, next));
        eventually(LIMIT, "the marker is written", || {
            (self.wire.transaction_of(&current).transaction_state.as_str() == "CompleteCommit").then_some(())
        });
        self.end_offset += 1;
        assert_eq!(self.ask(&current.end(true)), ended, "a retry");
        assert_eq!(self.ask(&current.end(false)).error_code, INVALID_TXN_STATE);
    }

    pub(super) fn txn_offset_commit(&mut self) {
        let ([fenced, current], group, topic) = (self.two_instances(), fresh_name("group"), self.name.clone());
        let mut wire = Wire::to_coordinator(&self.bootstrap, &group);
        let mut commit = |by: &Instance| {
            wire.ask(&by.commit_offset(&group, &topic, 7), self.version).topics[0].partitions[0].error_code
        };
        if self.version < 5 {
            assert_eq!(self.wire.ask(&current.add_offsets(&group), 3).error_code, 0);
        }
        assert_eq!((commit(&current), commit(&fenced)), (0, INVALID_PRODUCER_EPOCH));
        let stable = requests::fetch_offsets(&group, &topic, &[0]).with_require_stable(true);
        assert_eq!(wire.ask(&stable, 7).topics[0].partitions[0].error_code, UNSTABLE_OFFSET_COMMIT);
        assert_eq!(wire.committed(&group, &topic), Ok(-1));
        assert_eq!(self.ask(&current.end(true)).error_code, 0);
        eventually(LIMIT, "the offset counts", || (wire.committed(&group, &topic) == Ok(7)).then_some(()));
    }

    /// The first offset of the instance's open transaction, or -1.
    fn open_since(&mut self, instance: &Instance) -> i64 {
        let response = self.wire.ask(&requests::describe_producers(&self.name, &[0]), 0);
        let mut producers = response.topics[0].partitions[0].active_producers.iter();
        producers.find(|it| it.producer_id == instance.id).expect("the producer is listed").current_txn_start_offset
    }

    pub(super) fn write_txn_markers(&mut self) {
        let ([fenced, current], topic) = (self.two_instances(), self.name.clone());
        let first_offset = self.wire.begin(&current, &topic, 0, b"value");
        for (by, commits, code, open_since) in [
            (&current, true, INVALID_REQUEST, first_offset),
            (&fenced, false, INVALID_PRODUCER_EPOCH, first_offset),
            (&current, false, 0, -1),
            // A retry writes no second marker.
            (&current, false, 0, -1),
        ] {
            assert_eq!(self.ask(&by.marker(&topic, commits)).markers[0].topics[0].partitions[0].error_code, code);
            assert_eq!(self.open_since(&current), open_since);
        }
        assert_eq!(self.wire.ask(&current.end(false), 3).error_code, 0);
        eventually(LIMIT, "the operator has not fenced the coordinator", || {
            (self.wire.transaction_of(&current).transaction_state.as_str() == "CompleteAbort").then_some(())
        });
        self.end_offset += 3;
    }

    pub(super) fn describe_producers(&mut self) {
        let ([_, current], topic) = (self.two_instances(), self.name.clone());
        let first_offset = self.wire.begin(&current, &topic, 0, b"value");
        let response = self.ask(&requests::describe_producers(&topic, &[0, NO_PARTITION]));
        let [known, unknown] = &response.topics[0].partitions[..] else { panic!("{response:?}") };
        assert_eq!((known.error_code, unknown.error_code), (0, UNKNOWN_TOPIC_OR_PARTITION));
        let ours = known.active_producers.iter().find(|it| it.producer_id == current.id).expect("listed");
        assert_eq!((ours.producer_epoch, ours.last_sequence, ours.current_txn_start_offset), (1, 0, first_offset));
        assert_eq!(self.wire.ask(&current.end(false), 3).error_code, 0);
        eventually(LIMIT, "the marker is written", || (self.open_since(&current) == -1).then_some(()));
        self.end_offset += 2;
    }

    pub(super) fn describe_transactions(&mut self) {
        let [_, current] = self.two_instances();
        self.begin(&current);
        let ids = vec![current.name.clone(), text(&fresh_name("unknown")).into()];
        let states = self.ask(&DescribeTransactionsRequest::default().with_transactional_ids(ids)).transaction_states;
        let [open, unknown] = &states[..] else { panic!("{states:?}") };
        assert_eq!((open.error_code, unknown.error_code), (0, TRANSACTIONAL_ID_NOT_FOUND));
        assert_eq!((open.producer_id, open.producer_epoch, open.transaction_timeout_ms), (current.id, 1, TIMEOUT_MS));
        assert_eq!((&open.topics[0].topic, &open.topics[0].partitions[..]), (&self.name(), &[0][..]));
    }

    pub(super) fn list_transactions(&mut self) {
        let [_, current] = self.two_instances();
        self.begin(&current);
        let ours = || ListTransactionsRequest::default().with_producer_id_filters(vec![current.id]);
        let listed = self.ask(&ours().with_state_filters(vec![text("Ongoing"), text("Unheard")]));
        assert_eq!(listed.unknown_state_filters, [text("Unheard")]);
        assert_eq!(listed.transaction_states[0].transactional_id, current.name);
        let like = |expression: &str| ours().with_transactional_id_pattern(Some(text(expression)));
        for (since, request, expected) in [
            (0, ours().with_state_filters(vec![text("Unheard")]), (0, 0)),
            (1, ours().with_duration_filter(3_600_000), (0, 0)),
            (2, like("id.*"), (0, 1)),
            (2, like("id"), (0, 0)),
            (2, like("id("), (INVALID_REGULAR_EXPRESSION, 0)),
        ] {
            if self.version >= since {
                let listed = self.ask(&request);
                assert_eq!((listed.error_code, listed.transaction_states.len()), expected, "{request:?}");
            }
        }
    }
}
