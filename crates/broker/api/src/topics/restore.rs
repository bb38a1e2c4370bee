//! Serves `chronik topic restore`, which creates a topic from its records in the remote store. Kafka has no API for
//! that, so two requests take a tagged field.
//!
//! | request | field | effect |
//! |---|---|---|
//! | DescribeCluster | a [`Question`], as JSON | the same field of the response has the answer |
//! | a topic of CreateTopics | a [`Source`] | the topic gets the partitions, configs and records found there |
//!
//! *Invariants*: a client names only a folder; the tiers always come from the store. A shard runs one search at a time.

mod configs;

use bytes::Bytes;
use extensions::restore::{Page, Plan, Question, Source, StoredPartition, StoredTopic, Writer};
use futures_util::stream::{self, StreamExt};
use kafka_protocol::ResponseError;
use metadata::controller::{NewTopic, PARTITIONS_PER_REQUEST_MAX, Restored};
use model::TopicId;
use model::kafka_id;
use remote_store::Store;
use tier::find::{self, Found, Scope, Survey};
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
    #[error(
        "these clusters have written to the topic: {0}; `chronik topic restore` shows when. Name the writer to restore from with --from-cluster"
    )]
    WhichCluster(String),
    #[error("the topic has {0} partitions, but at most {PARTITIONS_PER_REQUEST_MAX} can be restored")]
    TooManyPartitions(i32),
    #[error(
        "the object {key} is {flaw}: wait until the store is complete, put the object back, or restore the rest with --allow-missing"
    )]
    Damaged { key: String, flaw: &'static str },
    #[error(transparent)]
    Store(TierError),
}

impl From<TierError> for RestoreError {
    fn from(error: TierError) -> RestoreError {
        match error {
            TierError::Damaged { key, flaw, .. } | TierError::Unlisted { key, flaw, .. } => {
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
    let broker = &context.broker;
    context.session.stay_open_during(&broker.rt, look_up(broker, question)).await.map_err(Refusal::of)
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
pub(crate) async fn fill(
    context: &RequestContext,
    topics: &mut [NewTopic],
    id: &[u8],
    validate_only: bool,
) -> Result<(), RestoreError> {
    let ([topic], Ok(id)) = (topics, str::from_utf8(id)) else { return Err(RestoreError::Malformed) };
    let broker = &context.broker;
    let search = find_topic(broker, Source::parse(id), !validate_only);
    let (folder, Found { origin, mut tiers }, _) = context.session.stay_open_during(&broker.rt, search).await?;
    topic.partitions = origin.partitions;
    topic.configs = configs::inherited(&origin.configs).into_iter().map(|(name, value)| (name, Some(value))).collect();
    topic.restored =
        Some(Restored { folder, tiers: (0..origin.partitions).map(|index| tiers.remove(&index)).collect() });
    Ok(())
}

async fn page(broker: &Broker, store: &Store, after: Option<TopicId>) -> Result<Page, RestoreError> {
    let mut folders = find::folders(store).await?;
    folders.retain(|folder| Some(*folder) > after);
    folders.sort_unstable();
    folders.truncate(TOPICS_PER_PAGE);
    let next = folders.get(TOPICS_PER_PAGE - 1).map(|last| kafka_id::to_text(last.0));
    let mut page = Page { next, ..Page::default() };
    let read = async |folder| (folder, Survey::take(store, folder, Scope::Writers).await);
    let mut surveys = stream::iter(folders).map(&read).buffered(TOPICS_AT_ONCE);
    while let Some((folder, survey)) = surveys.next().await {
        let is_nameless = |survey: &Survey| survey.writers.values().all(|origin| origin.topic.is_empty());
        match survey.and_then(|it| it.flaw.clone().filter(|_| is_nameless(&it)).map_or(Ok(it), Err)) {
            Ok(survey) => {
                let first = by_descent(&survey)
                    .into_iter()
                    .find(|it| !survey.is_superseded(*it) && !survey.writers[it].topic.is_empty());
                page.topics
                    .extend(first.map(|owner| describe(broker, folder, &survey.writers[&owner], writers(&survey))));
            }
            // One damaged topic must not keep the others from being restored.
            Err(error) => {
                _ = page.unreadable.insert(kafka_id::to_text(folder.0), RestoreError::from(error).to_string())
            }
        }
    }
    Ok(page)
}

async fn plan(broker: &Broker, id: &str) -> Result<Plan, RestoreError> {
    let (folder, Found { origin, tiers }, writers) = find_topic(broker, Source::parse(id), true).await?;
    let partitions = tiers.into_iter().filter_map(|(partition, tier)| {
        let (start_offset, end_offset, stored) = (tier.start_offset, tier.end_offset, tier.stored?);
        Some(StoredPartition {
            partition,
            start_offset,
            end_offset,
            bytes: stored.bytes,
            newest_ms: stored.newest_ms,
            lacks_objects: !tier.flaws.is_empty(),
        })
    });
    let (topic, configs) = (describe(broker, folder, &origin, writers), configs::inherited(&origin.configs));
    Ok(Plan { topic, partitions: partitions.collect(), configs, old_configs: origin.configs })
}

async fn find_topic(
    broker: &Broker,
    source: Source<'_>,
    checks_uploads: bool,
) -> Result<(TopicId, Found, Vec<Writer>), RestoreError> {
    let folder = parse_id(source.id.as_bytes())?;
    let (found, writers) = search(broker, async |store| {
        let scope = if checks_uploads || source.allows_missing { Scope::Objects } else { Scope::Heads };
        let mut survey = Survey::take(store, folder, scope).await?;
        if scope == Scope::Heads && candidates(&survey, source.writer).is_empty() {
            survey = Survey::take(store, folder, Scope::Objects).await?;
        }
        let writers = writers(&survey);
        // A rehearsal leaves its own records in the folder, so the writer is never guessed at.
        let line = match candidates(&survey, source.writer)[..] {
            _ if writers.is_empty() => return Err(RestoreError::Unknown),
            _ if broker.shard.cx.config.injected.restore_any_writer.is_on() => {
                by_descent(&survey).into_iter().rev().collect()
            }
            [owner] => survey.line(owner),
            _ => return Err(RestoreError::WhichCluster(Vec::from_iter(writers.iter().map(introduce)).join(", "))),
        };
        Ok((survey.restore(&line, source.allows_missing, checks_uploads).await?.ok_or(RestoreError::Unknown)?, writers))
    })
    .await?;
    match found.origin.partitions {
        count if count as usize > PARTITIONS_PER_REQUEST_MAX => Err(RestoreError::TooManyPartitions(count)),
        _ => Ok((folder, found, writers)),
    }
}

/// The writers that an operator may mean. One that was declared gone counts only if no other does.
fn candidates(survey: &Survey, wanted: Option<&str>) -> Vec<u64> {
    let is_meant =
        |owner: &u64| wanted.is_none_or(|it| it == format!("{owner:x}") || it == survey.writers[owner].cluster_id);
    let meant = survey.writers.keys().copied().filter(is_meant);
    let (gone, others): (Vec<_>, Vec<_>) = meant.partition(|owner| survey.is_superseded(*owner));
    if others.is_empty() { gone } else { others }
}

fn by_descent(survey: &Survey) -> Vec<u64> {
    let mut owners = Vec::from_iter(survey.writers.keys().copied());
    owners.sort_by_cached_key(|owner| (survey.line(*owner).len(), survey.writers[owner].written_ms));
    owners
}

fn writers(survey: &Survey) -> Vec<Writer> {
    let writer = |owner: u64| {
        let Origin { cluster_id, topic, written_ms, .. } = survey.writers[&owner].clone();
        let copy_of = survey.line(owner).get(1).map(|parent| format!("{parent:x}"));
        Writer { id: format!("{owner:x}"), cluster_id, topic, written_ms, copy_of }
    };
    by_descent(survey).into_iter().map(writer).collect()
}

fn introduce(writer: &Writer) -> String {
    let descent = writer.copy_of.as_ref().map(|parent| format!(", a copy of {parent}")).unwrap_or_default();
    format!("{} (writer {}{descent})", writer.cluster_id, writer.id)
}

async fn search<T>(
    broker: &Broker,
    work: impl AsyncFnOnce(&Store) -> Result<T, RestoreError>,
) -> Result<T, RestoreError> {
    let store = broker.shard.cx.store.as_ref().ok_or(RestoreError::NoStore)?;
    let _place = broker.memory.store_searches.acquire(1).await;
    // Boxed, so that the ordinary requests of these APIs need no room for it.
    Box::pin(work(store)).await
}

fn describe(broker: &Broker, folder: TopicId, origin: &Origin, writers: Vec<Writer>) -> StoredTopic {
    let image = broker.image();
    StoredTopic {
        name: origin.topic.clone(),
        id: kafka_id::to_text(folder.0),
        cluster_id: origin.cluster_id.clone(),
        partitions: origin.partitions,
        written_ms: origin.written_ms,
        used_by: image.listed_topics().find(|topic| topic.tier_folder() == folder).map(|topic| topic.name.to_string()),
        writers,
    }
}

fn parse_id(text: &[u8]) -> Result<TopicId, RestoreError> {
    str::from_utf8(text).ok().and_then(kafka_id::from_text).map(TopicId).ok_or(RestoreError::Malformed)
}
