//! A consumer reads all partitions of one leader together, in a fetch session (KIP-227) or with full fetches.
//!
//! The checker `reader-ends` gets two more rules. A response without any records means that no partition of the session
//! has unread ones. A fetch outside the session now and then finds out what the session should know. And a fetch that
//! waits must not miss a change: it is answered once a second connection gets new records from the same broker.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures_lite::future::or;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::{Client, FETCH_VERSION, Read, end_of, isolation_level};
use crate::check::Checker;
use crate::check::offsets::FetchedOffsets;
use crate::mix::Feature;
use crate::wire::Wire;

/// The session ends after this many fetches that have left nothing to read.
const FETCHES_AT_END: u32 = 6;
/// No fetch ends because this has passed.
const ENDLESS_WAIT: Duration = Duration::from_secs(200);
const WITNESS_PAUSE: Duration = Duration::from_millis(250);
/// A response may be delayed on its way, but not while the witness gets this many.
const SIGHTINGS_MAX: u32 = 16;
/// The witness gives up after this many fetches without records.
const MISSES_MAX: u32 = 3;

struct Session<'a, 'b> {
    client: &'a Client,
    wire: Wire,
    /// Another connection to the same process.
    witness: Wire,
    id: i32,
    /// -1 for full fetches.
    epoch: i32,
    members: Vec<Member<'a, 'b>>,
}

struct Member<'a, 'b> {
    read: &'a mut Read<'b>,
    offsets: FetchedOffsets,
    /// What the broker remembers; `None`: the partition is not in the session.
    sent: Option<FetchPartition>,
    /// The highest end of what may be read that the broker has returned on either connection.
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
    while fetches_left > 0 {
        if client.random(4) == 0 {
            session.probe().await?;
        }
        session.fetch().await?;
        fetches_left -= u32::from(session.members.iter().all(|it| it.read.due >= it.end));
    }
    // A quota may hold a response back.
    if client.status.is_busy() && !client.mix.has(Feature::Tenant) {
        session.await_change().await?;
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

    /// Sends a fetch that only a change can end.
    async fn await_change(&mut self) -> Result<FetchResponse> {
        let waiting = self.next_request().with_min_bytes(1).with_max_wait_ms(ENDLESS_WAIT.as_millis() as i32);
        let hurried = self.request(self.members.iter().filter_map(|member| member.sent.clone()).collect());
        let witnessed = async {
            let mut sightings = 0;
            let mut misses = 0;
            while sightings < SIGHTINGS_MAX {
                self.client.rt.sleep(WITNESS_PAUSE).await;
                let topics = self.witness.ask(&hurried, FETCH_VERSION).await?.responses;
                let mut records = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|part| &part.records);
                match records.any(|records| !records.is_empty()) {
                    true => sightings += 1,
                    false => misses += 1,
                }
                ensure!(misses < MISSES_MAX, "nothing has changed");
            }
            let breach = anyhow!("a fetch still waits, though its broker serves new records");
            self.client.check(Checker::ReaderEnds, self.members[0].read.partition, Err(breach));
            bail!("the fetch is not answered")
        };
        self.wire.answer_time = ENDLESS_WAIT;
        or(self.wire.ask(&waiting, FETCH_VERSION), witnessed).await
    }

    async fn fetch(&mut self) -> Result<()> {
        let (client, request) = (self.client, self.next_request());
        let deleted_ends: Vec<i64> = self.members.iter().map(|it| client.deleted_end(it.read.partition)).collect();
        let answer = self.wire.ask(&request, FETCH_VERSION).await?;
        ensure!(answer.error_code == 0, "error {}", answer.error_code);
        if self.epoch >= 0 {
            ensure!(answer.session_id != 0, "no session");
            (self.id, self.epoch) = (answer.session_id, self.epoch + 1);
        }
        let parts: Vec<PartitionData> = answer.responses.into_iter().flat_map(|topic| topic.partitions).collect();
        let is_empty =
            |part: &PartitionData| part.error_code == 0 && part.records.as_ref().is_none_or(|it| it.is_empty());
        if parts.iter().all(is_empty) {
            for Member { read, end, .. } in self.members.iter().filter(|member| member.sent.is_some()) {
                if read.due < *end && !client.is_remote(read.partition, read.due) {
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
            // A full response also lists the partitions for which it has no room.
            if self.epoch < 0 && is_empty(&part) && member.read.due < member.end {
                continue;
            }
            member.read.on_fetched(&mut self.wire, part, &mut member.offsets, deleted_ends[index]).await?;
        }
        Ok(())
    }
}
