//! A consumer reads all partitions of one leader together, in a fetch session (KIP-227) or with full fetches.
//!
//! This module checks two rules for the checker `reader-ends`. First, a response without records means that no
//! partition of the session has unread records; an occasional fetch outside the session finds out whether there are
//! some. Second, a waiting fetch must be answered once a second connection, the witness, gets new records from the same
//! broker.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures_lite::future::or;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::{Client, FETCH_VERSION, Read, end_of, isolation_level, may_get_nothing};
use crate::check::Checker;
use crate::check::offsets::FetchedOffsets;
use crate::mix::Feature;
use crate::wire::Wire;

/// The session ends after this many fetches that have left nothing to read.
const FETCHES_AT_END: u32 = 6;
/// Where connections spread over the shards, a session lasts long enough to move.
const MOVING_SESSION_TIME: Duration = Duration::from_secs(4);
/// A `max_wait_ms` so long that only a change on the broker, and never the timeout, ends a fetch.
const ENDLESS_WAIT: Duration = Duration::from_secs(200);
const WITNESS_FETCH_INTERVAL: Duration = Duration::from_millis(250);
/// A waiting fetch counts as stuck once the witness connection has got records in this many responses. Network delays
/// do not last that long.
const WITNESS_HITS_MAX: u32 = 16;
/// The check of a waiting fetch is abandoned after the witness connection has got this many responses without records.
const WITNESS_MISSES_MAX: u32 = 3;

struct Session<'a, 'b> {
    client: &'a Client,
    wire: Wire,
    /// A second connection to the same broker process. Its fetches show whether there are records for a fetch that
    /// waits on `wire`.
    witness: Wire,
    id: i32,
    /// The session epoch of the next fetch, or -1 if the consumer sends full fetches without a session.
    epoch: i32,
    members: Vec<Member<'a, 'b>>,
}

struct Member<'a, 'b> {
    read: &'a mut Read<'b>,
    offsets: FetchedOffsets,
    /// What the broker remembers; `None`: the partition is not in the session.
    sent: Option<FetchPartition>,
    /// The highest end offset of the partition's readable records that the broker has reported on either connection.
    end: i64,
}

/// Brings the reads forward that have the same leader as a random one.
pub(super) async fn read_together(client: &Client, reads: &mut [Read<'_>]) -> Result<()> {
    let first = client.random(reads.len() as u64) as i32;
    // The witness connects first, so that it fails if the broker restarts in between.
    let witness = client.connect(first).await?;
    let wire = client.connect(first).await?;
    let leader = |partition| client.leaders.borrow().address(partition);
    let reads = reads.iter_mut().filter(|read| leader(read.partition) == leader(first));
    let members = reads.map(|read| Member { read, offsets: FetchedOffsets::default(), sent: None, end: 0 });
    let epoch = if client.random(3) == 0 { -1 } else { 0 };
    let mut session = Session { client, wire, witness, id: 0, epoch, members: members.collect() };
    let mut fetches_left = FETCHES_AT_END;
    let may_move_until = client.mix.heavy_traffic_min.map(|_| client.rt.now().after(MOVING_SESSION_TIME));
    let may_move = || client.status.is_busy() && may_move_until.is_some_and(|until| client.rt.now() < until);
    while fetches_left > 0 || may_move() {
        if client.random(4) == 0 {
            session.probe().await?;
        }
        session.fetch().await?;
        let is_at_end = session.members.iter().all(|it| it.read.due >= it.end);
        fetches_left = fetches_left.saturating_sub(is_at_end.into());
    }
    // The check of a waiting fetch is skipped in runs with quotas, because a quota may rightly delay the response.
    if client.status.is_busy() && !client.mix.has(Feature::Tenant) {
        session.await_new_records().await?;
    }
    Ok(())
}

impl Session<'_, '_> {
    fn request(&self, partitions: Vec<FetchPartition>) -> FetchRequest {
        let topic = FetchTopic::default().with_topic(self.client.topic_name()).with_partitions(partitions);
        FetchRequest::default().with_isolation_level(isolation_level(self.client)).with_topics(vec![topic])
    }

    /// Asks for the partitions' ends without a session.
    async fn probe(&mut self) -> Result<()> {
        let request = self.request(self.members.iter().map(|member| member.read.wanted()).collect());
        let topics = self.witness.ask(&request.with_max_bytes(1), FETCH_VERSION).await?.responses;
        for (member, part) in self.members.iter_mut().zip(topics.iter().flat_map(|topic| &topic.partitions)) {
            member.end = member.end.max(end_of(self.client, part));
        }
        Ok(())
    }

    /// The next request names what has changed. It leaves out a partition at times, as Java's consumer does.
    fn next_request(&mut self) -> FetchRequest {
        let (mut changed, mut forgotten) = (Vec::new(), Vec::new());
        let left_out = self.client.random(8 * self.members.len() as u64) as usize;
        for (index, member) in self.members.iter_mut().enumerate() {
            let wanted = (index == 0 || index != left_out).then(|| member.read.wanted());
            match &wanted {
                _ if wanted == member.sent && self.epoch >= 0 => {}
                Some(wanted) => changed.push(wanted.clone()),
                None => forgotten.push(member.read.partition),
            }
            member.sent = wanted;
        }
        let forgotten = ForgottenTopic::default().with_topic(self.client.topic_name()).with_partitions(forgotten);
        let pick = |choices: [i32; 3]| choices[self.client.random(3) as usize];
        self.request(changed)
            .with_forgotten_topics_data(vec![forgotten])
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_max_wait_ms(pick([0, 100, 300]))
            .with_min_bytes(pick([1, 1, 1_000]))
            .with_max_bytes(pick([2_000, 20_000, 200_000]))
    }

    /// Sends a fetch that waits without end, and reports a breach if it stays unanswered while the witness connection
    /// gets new records.
    async fn await_new_records(&mut self) -> Result<FetchResponse> {
        let waiting = self.next_request().with_min_bytes(1).with_max_wait_ms(ENDLESS_WAIT.as_millis() as i32);
        let witness_request = self.request(self.members.iter().filter_map(|member| member.sent.clone()).collect());
        let witnessed = async {
            let mut hits = 0;
            let mut misses = 0;
            while hits < WITNESS_HITS_MAX {
                self.client.rt.sleep(WITNESS_FETCH_INTERVAL).await;
                let topics = self.witness.ask(&witness_request, FETCH_VERSION).await?.responses;
                let mut records = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|part| &part.records);
                match records.any(|records| !records.is_empty()) {
                    true => hits += 1,
                    false => misses += 1,
                }
                ensure!(misses < WITNESS_MISSES_MAX, "nothing has changed");
            }
            let breach = anyhow!("a fetch still waits, though its broker serves new records");
            self.client.check(Checker::ReaderEnds, self.members[0].read.partition, Err(breach));
            bail!("the fetch is not answered")
        };
        self.wire.answer_time = ENDLESS_WAIT;
        or(self.wire.ask(&waiting, FETCH_VERSION), witnessed).await
    }

    async fn fetch(&mut self) -> Result<()> {
        let client = self.client;
        let request = self.next_request();
        let deleted_ends: Vec<i64> = self.members.iter().map(|it| client.deleted_end(it.read.partition)).collect();
        let answer = self.wire.ask(&request, FETCH_VERSION).await?;
        ensure!(answer.error_code == 0, "error {}", answer.error_code);
        if self.epoch >= 0 {
            ensure!(answer.session_id != 0, "no session");
            self.id = answer.session_id;
            self.epoch += 1;
        }
        let parts: Vec<PartitionData> = answer.responses.into_iter().flat_map(|topic| topic.partitions).collect();
        let is_empty =
            |part: &PartitionData| part.error_code == 0 && part.records.as_ref().is_none_or(|it| it.is_empty());
        if parts.iter().all(is_empty) {
            for Member { read, end, .. } in self.members.iter().filter(|member| member.sent.is_some()) {
                if read.due < *end && !may_get_nothing(client, &self.wire, read.partition, read.due) {
                    let breach = anyhow!("a session returns nothing at {}, below {end}", read.due);
                    client.check(Checker::ReaderEnds, read.partition, Err(breach));
                }
            }
        }
        for part in parts {
            let is_of_part = |it: &Member| it.read.partition == part.partition_index && it.sent.is_some();
            let index = self.members.iter().position(is_of_part).context("it is not in the session");
            let Ok(index) = index else {
                client.check(Checker::Offsets, part.partition_index, index.map(drop));
                continue;
            };
            let member = &mut self.members[index];
            member.end = member.end.max(end_of(client, &part));
            // The response to a full fetch also lists, without records, the partitions whose records did not fit.
            if self.epoch < 0 && is_empty(&part) && member.read.due < member.end {
                continue;
            }
            member.read.on_fetched(&mut self.wire, part, &mut member.offsets, deleted_ends[index]).await?;
        }
        Ok(())
    }
}
