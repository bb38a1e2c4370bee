//! Deletes the topic, and gives its name to a new topic or to an earlier one.
//!
//! *Why* it deletes by id: a request that timed out may still arrive when the name belongs to the next topic.

use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use kafka_client::requests;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use model::TopicId;
use records::batch::{BatchBuilder, NewRecord};

use super::{BY_ID, Ledger, TOPIC, USERS, producer};
use crate::check::Checker;
use crate::client::Client;
use crate::client::leaders::Leaders;
use crate::client::rpc::{self, TIMEOUT_MS};
use crate::mix::{Feature, RECORD_AGE_MS};
use crate::process::Running;
use crate::status::Phase;
use crate::wire::Wire;

const OTHER_NAME: &str = "passed";

struct Admin {
    client: Client,
    ledger: Rc<Ledger>,
    /// The topics that may be undeleted, the oldest first.
    deleted: Vec<TopicId>,
    has_deleted_in_calm: bool,
}

/// Runs until the name has passed on once more after the last fault.
pub(super) async fn run(client: Client, ledger: Rc<Ledger>) {
    let mut admin = Admin { client, ledger, deleted: Vec::new(), has_deleted_in_calm: false };
    while !admin.ledger.is_over.get() {
        if let Err(error) = admin.step().await {
            admin.client.log(format_args!("{error:#}"));
        }
        // A failover leaves deleted topics without leaders.
        if admin.client.status.phase() == Phase::Slips {
            admin.deleted.clear();
        }
        admin.client.pause(600).await;
    }
}

impl Admin {
    async fn step(&mut self) -> Result<()> {
        let mut wire = self.client.connect_to_any().await?;
        let Some(metadata) = rpc::metadata(&mut wire, TOPIC).await? else { return self.replace(&mut wire).await };
        let (id, is_busy) = (TopicId(metadata.topics[0].topic_id), self.client.status.is_busy());
        let served = self.ledger.served.borrow().values().filter(|it| it.is_none_or(|it| it == id)).count();
        let is_impatient = is_busy && self.client.random(20) == 0;
        if served == USERS && self.has_deleted_in_calm {
            self.ledger.is_over.set(true);
        } else if served == USERS || is_impatient {
            self.delete(&mut wire, id).await?;
            self.ledger.served.take();
            self.deleted.push(id);
            self.has_deleted_in_calm = !is_busy;
            if self.client.random(2) == 0 {
                self.replace(&mut wire).await?;
            }
        }
        Ok(())
    }

    async fn replace(&mut self, wire: &mut Wire) -> Result<()> {
        let index = self.deleted.len().checked_sub(1 + self.client.random(2) as usize);
        match (index, self.client.random(6)) {
            (Some(index), 0..3) => self.undelete(wire, index, TOPIC).await,
            (Some(index), 3) => {
                // It fails if an earlier topic still has that name, which is then checked instead.
                _ = self.undelete(wire, index, OTHER_NAME).await;
                self.check_renamed().await
            }
            _ => {
                let mix = &self.client.mix;
                let tiering = mix.eager_tiering().into_iter().filter(|_| mix.has(Feature::Tiering));
                rpc::create_topic(wire, mix, TOPIC, 1, tiering.chain([("retention.ms", "-1")])).await
            }
        }
    }

    async fn undelete(&mut self, wire: &mut Wire, index: usize, name: &str) -> Result<()> {
        let id = self.deleted.remove(index);
        let code = wire.ask(&rpc::undelete(id, name), 7).await?.topics.first().context("no topic")?.error_code;
        ensure!(code == 0, "undeletion: error {code}");
        self.client.log(format_args!("undeletes {id:?} as {name}"));
        Ok(())
    }

    /// Acts as a producer that has been idle since before the deletion, and then deletes the renamed topic.
    async fn check_renamed(&self) -> Result<()> {
        let client = &self.client;
        let metadata = rpc::metadata(&mut client.connect_to_any().await?, OTHER_NAME).await?.context("no topic")?;
        let (id, mut leaders) = (TopicId(metadata.topics[0].topic_id), Leaders::new(Vec::new()));
        leaders.on_metadata(&metadata);
        let mut wire = client.connect_to(leaders.address(0).context("no leader")?).await?;
        // The fetch shows that this broker knows of the new name.
        let topic = FetchTopic::default().with_topic_id(id.0);
        let code = rpc::fetch(&mut wire, topic, FetchPartition::default(), BY_ID, 0).await?.error_code;
        ensure!(code == 0, "Fetch: error {code}");
        let first_id = Running::newest_image(&client.running).and_then(|it| Some(it.topic_known_as(id)?.id));
        let batch = BatchBuilder::new(client.rt.wall_ms() - RECORD_AGE_MS).with(NewRecord::value(TOPIC.as_bytes()));
        if producer::send(&mut wire, Some(first_id.context("purged")?), batch).await?.error_code == 0 {
            client
                .status
                .note(Err(Checker::DeletedTopics.breach(format_args!("a record for {TOPIC} is in {OTHER_NAME}"))));
        }
        self.delete(&mut wire, id).await
    }

    async fn delete(&self, wire: &mut Wire, id: TopicId) -> Result<()> {
        let answer = wire.ask(&requests::delete_topic_by_id(id.0).with_timeout_ms(TIMEOUT_MS), 6).await?;
        let code = answer.responses.first().context("no topic")?.error_code;
        ensure!(code == 0, "DeleteTopics: error {code}");
        self.client.log(format_args!("deletes {id:?}"));
        Ok(())
    }
}
