//! The APIs that a coordinator of transactions answers, in every version.

use kafka_protocol::messages::*;

use super::{Client, NO_PARTITION, UNKNOWN_TOPIC_OR_PARTITION, text};
use crate::support::load::LIMIT;
use crate::support::transactional_ids::{Instance, codes};
use crate::support::{eventually, fresh_name};

const INVALID_PRODUCER_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;
const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
const OPERATION_NOT_ATTEMPTED: i16 = 55;
const PRODUCER_FENCED: i16 = 90;
const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
const INVALID_REGULAR_EXPRESSION: i16 = 128;

const TIMEOUT_MS: i32 = 60_000;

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
        assert_eq!(self.wire.transaction_of(&current).transaction_state.as_str(), "Empty");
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
