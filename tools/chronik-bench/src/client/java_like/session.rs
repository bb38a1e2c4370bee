//! Builds a consumer's fetches for one leader. Within a session (KIP-227), a fetch names only what has changed.
//!
//! Invariants: there is no I/O here. One fetch is outstanding at a time.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::requests::topic_name;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use crate::topic::Topics;

/// The default of `fetch.max.wait.ms` in Java's consumer.
const FETCH_WAIT_MS_MAX: i32 = 500;
/// The default of `fetch.max.bytes` in Java's consumer.
const FETCH_BYTES_MAX: i32 = 50 << 20;
/// The default of `max.partition.fetch.bytes` in Java's consumer.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
/// The session epoch of a fetch that uses no session.
const NO_SESSION_EPOCH: i32 = -1;
/// The session epoch of a fetch that opens a session.
const NEW_SESSION_EPOCH: i32 = 0;

#[derive(Default)]
pub(super) struct FetchSession {
    id: i32,
    epoch: i32,
    /// The next offset of each partition that this leader is asked for.
    fetch_offsets: BTreeMap<u32, i64>,
    /// The partitions that were added, advanced or removed since the last fetch.
    changed_partitions: BTreeSet<u32>,
    /// The partition whose offset changed last. A fetch lists the partitions after this one first, so that no partition
    /// starves when the responses are full.
    last_advanced_partition: u32,
}

impl FetchSession {
    pub(super) fn new(is_wanted: bool) -> Self {
        Self { epoch: if is_wanted { NEW_SESSION_EPOCH } else { NO_SESSION_EPOCH }, ..Self::default() }
    }

    pub(super) fn partitions(&self) -> impl ExactSizeIterator<Item = u32> {
        self.fetch_offsets.keys().copied()
    }

    pub(super) fn contains(&self, partition: u32) -> bool {
        self.fetch_offsets.contains_key(&partition)
    }

    pub(super) fn set_fetch_offset(&mut self, partition: u32, offset: i64) {
        if self.fetch_offsets.insert(partition, offset) != Some(offset) {
            self.changed_partitions.insert(partition);
            self.last_advanced_partition = partition;
        }
    }

    pub(super) fn remove(&mut self, partition: u32) {
        self.fetch_offsets.remove(&partition);
        self.changed_partitions.insert(partition);
    }

    pub(super) fn next_request(&mut self, topics: &Topics) -> FetchRequest {
        let changed = std::mem::take(&mut self.changed_partitions);
        let (mut named, forgotten): (Vec<u32>, Vec<u32>) = match self.epoch {
            NO_SESSION_EPOCH | NEW_SESSION_EPOCH => (self.partitions().collect(), Vec::new()),
            _ => changed.into_iter().partition(|partition| self.contains(*partition)),
        };
        let first = named.partition_point(|partition| *partition <= self.last_advanced_partition);
        named.rotate_left(first);
        let named = topics.group_by_topic(named.iter().map(|it| (*it, self.fetch_offsets[it])), |index, offset| {
            FetchPartition::default()
                .with_partition(index)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(PARTITION_BYTES_MAX)
        });
        let forgotten = topics.group_by_topic(forgotten.iter().map(|it| (*it, ())), |index, ()| index);
        let fetch = |(name, partitions)| FetchTopic::default().with_topic(topic_name(name)).with_partitions(partitions);
        let forget = |(name, indexes)| ForgottenTopic::default().with_topic(topic_name(name)).with_partitions(indexes);
        FetchRequest::default()
            .with_max_wait_ms(FETCH_WAIT_MS_MAX)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(named.into_iter().map(fetch).collect())
            .with_forgotten_topics_data(forgotten.into_iter().map(forget).collect())
    }

    /// Returns the fetch that closes the session, or `None` if no session is open. An unclosed session would hold a
    /// slot in the broker's cache.
    pub(super) fn closing_request(&self) -> Option<FetchRequest> {
        (self.id != 0).then(|| FetchRequest::default().with_session_id(self.id).with_session_epoch(NO_SESSION_EPOCH))
    }

    pub(super) fn on_response(&mut self, response: &FetchResponse) {
        if self.epoch != NO_SESSION_EPOCH {
            self.id = if response.error_code == 0 { response.session_id } else { 0 };
            self.epoch = if self.id == 0 { NEW_SESSION_EPOCH } else { self.epoch.checked_add(1).unwrap_or(1) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the next fetch, and answers it with the session id `id`. Returns the fetch's session epoch, the
    /// partitions that it names, and those that it forgets.
    fn fetch(session: &mut FetchSession, id: i32) -> (i32, Vec<i32>, Vec<i32>) {
        let topics = Topics { names: vec!["t".to_owned()], leaders: vec![1; 3], ..Topics::default() };
        let request = session.next_request(&topics);
        session.on_response(&FetchResponse::default().with_session_id(id));
        let named = request.topics.iter().flat_map(|it| &it.partitions).map(|it| it.partition).collect();
        (request.session_epoch, named, request.forgotten_topics_data.into_iter().flat_map(|it| it.partitions).collect())
    }

    #[test]
    fn a_session_names_only_changes_until_the_broker_ends_it() {
        let mut session = FetchSession::new(true);
        (0..3).for_each(|partition| session.set_fetch_offset(partition, 0));
        assert_eq!(fetch(&mut session, 9), (0, vec![0, 1, 2], vec![]));
        session.set_fetch_offset(0, 0);
        session.set_fetch_offset(1, 5);
        session.remove(2);
        assert_eq!(fetch(&mut session, 0), (1, vec![1], vec![2]));
        assert_eq!(fetch(&mut session, 0), (0, vec![0, 1], vec![]));
    }

    #[test]
    fn without_a_session_each_fetch_names_all_and_those_served_last() {
        let mut session = FetchSession::new(false);
        (0..3).for_each(|partition| session.set_fetch_offset(partition, 0));
        session.set_fetch_offset(0, 5);
        assert_eq!([(); 2].map(|()| fetch(&mut session, 9)), [(); 2].map(|()| (-1, vec![1, 2, 0], vec![])));
    }
}
