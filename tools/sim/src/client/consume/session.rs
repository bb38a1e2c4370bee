//! A consumer reads all partitions of one leader together, in a fetch session (KIP-227).
//!
//! The checker `reader-ends` gets one more rule: a response without any records means that no partition of the session
//! has unread ones. A fetch outside the session now and then finds out what the session should know.

use anyhow::{Context, Result, anyhow, ensure};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;

use super::{Client, FETCH_VERSION, Read, end_of, isolation_level};
use crate::check::Checker;
use crate::check::offsets::FetchedOffsets;
use crate::wire::Wire;

/// The session ends after this many fetches that have left nothing to read.
const FETCHES_AT_END: u32 = 6;

struct Session<'a, 'b> {
    client: &'a Client,
    wire: Wire,
    id: i32,
    epoch: i32,
    members: Vec<Member<'a, 'b>>,
}

struct Member<'a, 'b> {
    read: &'a mut Read<'b>,
    offsets: FetchedOffsets,
    /// What the broker remembers; `None`: the partition is not in the session.
    sent: Option<FetchPartition>,
    /// The highest end of what may be read that the broker has returned on this connection.
    end: i64,
}

/// Brings the reads forward that have the same leader as a random one.
pub(super) async fn read_together(client: &Client, reads: &mut [Read<'_>]) -> Result<()> {
    let first = client.random(reads.len() as u64) as i32;
    let wire = client.connect(first).await?;
    let leader = |partition| client.leaders.borrow().address(partition);
    let reads = reads.iter_mut().filter(|read| leader(read.partition) == leader(first));
    let members = reads.map(|read| Member { read, offsets: FetchedOffsets::default(), sent: None, end: 0 });
    let mut session = Session { client, wire, id: 0, epoch: 0, members: members.collect() };
    let mut fetches_left = FETCHES_AT_END;
    while fetches_left > 0 {
        if client.random(4) == 0 {
            session.probe().await?;
        }
        session.fetch().await?;
        fetches_left -= u32::from(session.members.iter().all(|it| it.read.due >= it.end));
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
        let topics = self.wire.ask(&request.with_max_bytes(1), FETCH_VERSION).await?.responses;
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
                _ if wanted == member.sent => {}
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

    async fn fetch(&mut self) -> Result<()> {
        let (client, request) = (self.client, self.next_request());
        let deleted_ends: Vec<i64> = self.members.iter().map(|it| client.deleted_end(it.read.partition)).collect();
        let answer = self.wire.ask(&request, FETCH_VERSION).await?;
        ensure!(answer.error_code == 0 && answer.session_id != 0, "no session: error {}", answer.error_code);
        (self.id, self.epoch) = (answer.session_id, self.epoch + 1);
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
            member.read.on_fetched(&mut self.wire, part, &mut member.offsets, deleted_ends[index]).await?;
        }
        Ok(())
    }
}
