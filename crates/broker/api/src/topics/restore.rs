//! Serves `chronik topic restore`, which creates a topic from its records in the remote store. Kafka has no API for
//! that, so two requests take a tagged field.
//!
//! | request | field | effect |
//! |---|---|---|
//! | DescribeCluster | a [`Question`], as JSON | the same field of the response has the answer |
//! | a topic of CreateTopics | a folder's id, or `ID@CLUSTER` | the topic gets the partitions, configs and records found there |
//!
//! *Invariants*: a client names only a folder; the tiers always come from the store. A shard runs one search at a time,
//! within a time limit.

mod configs;

use bytes::Bytes;
use extensions::restore::{Page, Plan, Question, SEARCH_TIME_MAX, StoredPartition, StoredTopic};
use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use kafka_protocol::ResponseError;
use metadata::controller::{NewTopic, PARTITIONS_PER_REQUEST_MAX, Restored};
use model::TopicId;
use model::kafka_id;
use remote_store::{Store, StoreError};
use tier::find::{self, Found};
use tier::{Origin, TierError};

use crate::RequestContext;
use crate::broker::Broker;
use crate::tags::{Refusal, json};
use crate::wire::error::{Code, KafkaCode};

const TOPICS_PER_PAGE: usize = 256;
const TOPICS_AT_ONCE: usize = 8;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    #[error("the request is malformed, or restores a topic together with others")]
    Malformed,
    #[error("this broker has no store: start every broker with --remote-storage URL")]
    NoStore,
    #[error("the store has no topic with this id; `chronik topic restore` lists those that it has")]
    Unknown,
    #[error("these clusters have written to the topic: {0}; name the one to restore from with --from-cluster")]
    WhichCluster(String),
    #[error("the topic has {0} partitions, but at most {PARTITIONS_PER_REQUEST_MAX} can be restored")]
    TooManyPartitions(i32),
    #[error("the object {key} is {flaw}: put it back, or move that partition's newest manifest out of the store")]
    Damaged { key: String, flaw: &'static str },
    #[error(transparent)]
    Store(TierError),
}

impl From<TierError> for RestoreError {
    fn from(error: TierError) -> RestoreError {
        match error {
            // Its own remedy is for a topic that exists.
            TierError::Damaged { key, flaw, .. } | TierError::Unlisted { key, flaw } => {
                RestoreError::Damaged { key, flaw }
            }
            other => RestoreError::Store(other),
        }
    }
}

impl KafkaCode for RestoreError {
    fn code(&self) -> Code {
        match self {
            RestoreError::Malformed | RestoreError::NoStore | RestoreError::WhichCluster(_) => {
                ResponseError::InvalidRequest.code()
            }
            RestoreError::Unknown => ResponseError::ResourceNotFound.code(),
            RestoreError::TooManyPartitions(_) => ResponseError::InvalidPartitions.code(),
            RestoreError::Damaged { .. } | RestoreError::Store(_) => ResponseError::KafkaStorageError.code(),
        }
    }
}

pub(crate) async fn answer(context: &RequestContext, question: &[u8]) -> Result<Bytes, Refusal> {
    look_up(&context.broker, question).await.map_err(Refusal::of)
}

async fn look_up(broker: &Broker, question: &[u8]) -> Result<Bytes, RestoreError> {
    Ok(match serde_json::from_slice(question).map_err(|_| RestoreError::Malformed)? {
        Question::Topics { after } => {
            let after = after.map(|id| parse_id(id.as_bytes())).transpose()?;
            json(&search(broker, async |store| page(broker, store, after).await).await?)
        }
        Question::Plan { id } => json(&plan(broker, &id).await?),
    })
}

/// Gives the only topic of a request what the store has in the folder with this id.
pub(crate) async fn fill(broker: &Broker, topics: &mut [NewTopic], id: &[u8]) -> Result<(), RestoreError> {
    let ([topic], Ok(id)) = (topics, str::from_utf8(id)) else { return Err(RestoreError::Malformed) };
    let (folder, Found { origin, tiers, .. }) = find_topic(broker, id).await?;
    let mut tiers = std::collections::BTreeMap::from_iter(tiers);
    topic.partitions = origin.partitions;
    topic.configs = configs::inherited(&origin.configs).into_iter().map(|(name, value)| (name, Some(value))).collect();
    topic.restored =
        Some(Restored { folder, tiers: (0..origin.partitions).map(|index| tiers.remove(&index)).collect() });
    Ok(())
}

async fn page(broker: &Broker, store: &Store, after: Option<TopicId>) -> Result<Page, TierError> {
    let mut folders = find::folders(store).await?;
    folders.retain(|folder| Some(*folder) > after);
    folders.sort_unstable();
    folders.truncate(TOPICS_PER_PAGE);
    let next = folders.get(TOPICS_PER_PAGE - 1).map(|last| kafka_id::to_text(last.0));
    let mut page = Page { next, ..Page::default() };
    let read = async |folder| (folder, find::origin(store, folder).await);
    let mut origins = stream::iter(folders).map(&read).buffered(TOPICS_AT_ONCE);
    while let Some((folder, origin)) = origins.next().await {
        match origin {
            Ok(origin) => page.topics.extend(origin.map(|origin| describe(broker, folder, &origin))),
            // One damaged topic must not keep the others from being restored.
            Err(error) => {
                _ = page.unreadable.insert(kafka_id::to_text(folder.0), RestoreError::from(error).to_string())
            }
        }
    }
    Ok(page)
}

async fn plan(broker: &Broker, id: &str) -> Result<Plan, RestoreError> {
    let (folder, Found { origin, tiers, .. }) = find_topic(broker, id).await?;
    let partitions = tiers.into_iter().filter_map(|(partition, tier)| {
        let (start_offset, end_offset, stored) = (tier.start_offset, tier.end_offset, tier.stored?);
        Some(StoredPartition { partition, start_offset, end_offset, bytes: stored.bytes, newest_ms: stored.newest_ms })
    });
    let (topic, configs) = (describe(broker, folder, &origin), configs::inherited(&origin.configs));
    Ok(Plan { topic, partitions: partitions.collect(), configs, old_configs: origin.configs })
}

/// A rehearsal of a restore leaves its own records in the folder, so the cluster is never guessed at.
async fn find_topic(broker: &Broker, id: &str) -> Result<(TopicId, Found), RestoreError> {
    let (folder, cluster) = id.split_once('@').map_or((id, None), |(folder, cluster)| (folder, Some(cluster)));
    let folder = parse_id(folder.as_bytes())?;
    let found = search(broker, async |store| find::topic(store, folder, cluster).await).await?;
    let found = found.ok_or(RestoreError::Unknown)?;
    if cluster.map_or(found.clusters.len() > 1, |cluster| !found.clusters.contains(cluster)) {
        return Err(RestoreError::WhichCluster(Vec::from_iter(found.clusters).join(", ")));
    }
    match found.origin.partitions {
        count if count as usize > PARTITIONS_PER_REQUEST_MAX => Err(RestoreError::TooManyPartitions(count)),
        _ => Ok((folder, found)),
    }
}

async fn search<T>(broker: &Broker, work: impl AsyncFnOnce(&Store) -> Result<T, TierError>) -> Result<T, RestoreError> {
    let store = broker.shard.cx.store.as_ref().ok_or(RestoreError::NoStore)?;
    let searched = async {
        let _place = broker.memory.store_searches.acquire(1).await;
        // Boxed, so that the ordinary requests of these APIs need no room for it.
        Box::pin(work(store)).await
    };
    let late = async {
        broker.rt.sleep(SEARCH_TIME_MAX).await;
        Err(StoreError::Late(SEARCH_TIME_MAX).into())
    };
    Ok(or(searched, late).await?)
}

fn describe(broker: &Broker, folder: TopicId, origin: &Origin) -> StoredTopic {
    let image = broker.image();
    StoredTopic {
        name: origin.topic.clone(),
        id: kafka_id::to_text(folder.0),
        cluster_id: origin.cluster_id.clone(),
        partitions: origin.partitions,
        written_ms: origin.written_ms,
        used_by: image.listed_topics().find(|topic| topic.tier_folder() == folder).map(|topic| topic.name.to_string()),
    }
}

fn parse_id(text: &[u8]) -> Result<TopicId, RestoreError> {
    str::from_utf8(text).ok().and_then(kafka_id::from_text).map(TopicId).ok_or(RestoreError::Malformed)
}
