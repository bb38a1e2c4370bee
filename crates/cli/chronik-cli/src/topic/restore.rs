//! `chronik topic restore`: creates a topic from its records in the remote store. The broker reads the store, so this
//! command needs no credentials for it.
//!
//! *Invariants*: a name that several topics in the store have had is never guessed at: the operator gives the id.

use extensions::RESTORE_TAG;
use extensions::restore::{Page, Plan, Question, SEARCH_TIME_MAX, Source, StoredTopic};
use kafka_client::cluster::{Cluster, only};
use kafka_client::{check, requests};
use kafka_protocol::ResponseError;
use operator::table::{or_dash, printable};
use operator::{Common, Consent, Outcome, note};
use serde::de::DeserializeOwned;
use serde_json::json;
use units::{count, shown_value, size};

use super::change::await_leaders;
use crate::Result;
use crate::position::time_text;
use crate::terminal::{show, table};

const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];

#[derive(clap::Args)]
pub(crate) struct Restore {
    /// The topic's name in the store; without it, the topics in the store are listed
    topic: Option<String>,
    /// Its id in that list, if several topics have had the name
    #[arg(long, requires = "topic", allow_hyphen_values = true)]
    id: Option<String>,
    /// The cluster or the writer whose records count, if the list shows several
    #[arg(long, value_name = "ID", requires = "topic", allow_hyphen_values = true)]
    from_cluster: Option<String>,
    /// Restores what the store has, although objects of the newest uploads are missing
    #[arg(long, requires = "topic")]
    allow_missing: bool,
    /// Another name for it
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    name: Option<String>,
    /// The number of replicas of each partition [default: the cluster's]
    #[arg(short, long, value_name = "N", requires = "topic", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

impl Restore {
    pub(super) fn run(&self) -> Outcome {
        let cluster = &mut self.common.cluster()?;
        let stored = list(cluster)?;
        stored.unreadable.iter().for_each(|(id, why)| note(printable(&format!("cannot read the topic {id}: {why}"))));
        let Some(wanted) = &self.topic else {
            let json = json!({"topics": stored.topics, "unreadable": stored.unreadable});
            return show(&self.common, json, listing(&stored.topics));
        };
        let (id, name) = (self.choose(stored, wanted)?, self.name.as_ref().unwrap_or(wanted));
        let id = Source { id: &id, writer: self.from_cluster.as_deref(), allows_missing: self.allow_missing }.to_text();
        self.create(cluster, name, &id, true)?;
        let plan: Plan = ask(cluster, &Question::Plan { id: id.clone() })?;
        self.consent.ask(&cluster.any, &preview(&plan), &format!("create the topic {name} with these records"))?;
        self.create(cluster, name, &id, false)?;
        await_leaders(cluster, name, plan.topic.partitions);
        show(&self.common, json!({"restored": name, "found": plan}), report(name, &plan))
    }

    fn choose(&self, Page { mut topics, unreadable, .. }: Page, wanted: &str) -> Result<String> {
        if let Some(id) = self.id.as_ref().filter(|id| unreadable.contains_key(*id)) {
            return Ok(id.clone());
        }
        let has_name = |topic: &StoredTopic| topic.name == wanted || topic.writers.iter().any(|it| it.topic == wanted);
        topics.retain(|topic| has_name(topic) && self.id.as_ref().is_none_or(|id| *id == topic.id));
        let why = match &topics[..] {
            [topic] if unreadable.is_empty() || self.id.is_some() => return Ok(topic.id.clone()),
            [] if !unreadable.is_empty() => {
                format!("{wanted} may be among the topics that cannot be read; name one with --id")
            }
            [] => {
                let with_id = self.id.as_ref().map(|id| format!(" with the id {id}")).unwrap_or_default();
                format!("no topic {wanted}{with_id} was found in the store; `chronik topic restore` lists its topics")
            }
            [_] => format!("an unreadable topic may have the same name; confirm with --id:\n{}", listing(&topics)),
            _ => format!("{} topics had the name {wanted}; choose one with --id:\n{}", topics.len(), listing(&topics)),
        };
        Err(why.into())
    }

    fn create(&self, cluster: &mut Cluster, name: &str, id: &str, validate_only: bool) -> Result<()> {
        let request = requests::create_topic_from(name, self.replicas.unwrap_or(-1), RESTORE_TAG, id.to_owned())
            .with_timeout_ms(cluster.timeout_ms());
        let result = only(cluster.any.call_held(SEARCH_TIME_MAX, &request.with_validate_only(validate_only))?.topics)?;
        if result.error_code == ResponseError::TopicAlreadyExists.code() {
            return Err(format!("the cluster has a topic {name}: choose a free name with --as").into());
        }
        check("cannot restore the topic", result.error_code, result.error_message.as_ref())
    }
}

/// All pages in one.
fn list(cluster: &mut Cluster) -> Result<Page> {
    let mut all: Page = ask(cluster, &Question::Topics { after: None })?;
    while let after @ Some(_) = all.next.take() {
        let page: Page = ask(cluster, &Question::Topics { after })?;
        all.topics.extend(page.topics);
        all.unreadable.extend(page.unreadable);
        all.next = page.next;
    }
    all.topics.sort_by(|a, b| (&a.name, a.written_ms).cmp(&(&b.name, b.written_ms)));
    Ok(all)
}

fn ask<T: DeserializeOwned>(cluster: &mut Cluster, question: &Question) -> Result<T> {
    let request = requests::describe_cluster_extension(RESTORE_TAG, json!(question).to_string());
    let response = cluster.any.call_held(SEARCH_TIME_MAX, &request)?;
    check("cannot search the store", response.error_code, response.error_message.as_ref())?;
    let answer = response.unknown_tagged_fields.get(&RESTORE_TAG);
    let answer = answer.ok_or_else(|| "the broker's build cannot restore topics".to_owned())?;
    Ok(serde_json::from_slice(answer).map_err(|error| format!("the broker's answer is malformed: {error}"))?)
}

fn listing(topics: &[StoredTopic]) -> String {
    if topics.is_empty() {
        return "no topic was found in the store".to_owned();
    }
    let rows = topics.iter().map(|it| {
        let (written, used_by) = (time_text(it.written_ms), or_dash(it.used_by.as_ref()));
        [it.name.clone(), it.id.clone(), it.partitions.to_string(), written, it.cluster_id.clone(), used_by]
    });
    let list = table(["TOPIC", "ID", "PARTITIONS", "WRITTEN", "BY CLUSTER", "HERE AS"], rows);
    let shared = topics.iter().filter(|topic| topic.writers.len() > 1);
    let writers = shared.flat_map(|topic| topic.writers.iter().cloned().map(|writer| (topic.id.clone(), writer)));
    let rows =
        writers.map(|(id, it)| [it.topic, id, it.id, time_text(it.written_ms), it.cluster_id, or_dash(it.copy_of)]);
    match Vec::from_iter(rows) {
        rows if rows.is_empty() => list,
        rows => {
            let writers = table(["TOPIC", "ID", "WRITER", "WRITTEN", "BY CLUSTER", "COPY OF"], rows);
            format!("{list}\nSeveral clusters have written to these topics:\n{writers}")
        }
    }
}

fn preview(plan: &Plan) -> String {
    let rows = plan.partitions.iter().map(|it| {
        let [start, end] = [it.start_offset, it.end_offset].map(|offset| offset.to_string());
        [it.partition.to_string(), start, end, size(it.bytes), time_text(it.newest_ms)]
    });
    format!(
        "{}The store has records of {} of {}. Records that were never uploaded do not come back.\n{}",
        table(["PARTITION", "START", "END", "SIZE", "NEWEST RECORD"], rows),
        plan.partitions.len(),
        count(plan.topic.partitions, "partition"),
        notes(plan),
    )
}

fn report(name: &str, plan: &Plan) -> String {
    format!(
        "restored topic {name} with {} and {} in the store\n{}\n\
         Its groups have no committed offsets: set them before you start the consumers.",
        count(plan.topic.partitions, "partition"),
        size(plan.partitions.iter().map(|it| it.bytes).sum()),
        notes(plan),
    )
}

fn notes(plan: &Plan) -> String {
    let retention = RETENTION.into_iter().filter_map(|name| {
        let old = match plan.old_configs.get(name) {
            Some(value) if value == "-1" => return None,
            Some(value) => printable(&shown_value(name, value)),
            None => "its cluster's default".to_owned(),
        };
        Some(format!("{name} is unlimited, so that nothing expires; the old topic had {old}."))
    });
    let dropped = plan.old_configs.iter().filter(|(name, _)| !plan.configs.contains_key(*name));
    let dropped = dropped.map(|(name, value)| printable(&format!("{name}={value} is not taken over.")));
    let lacking = plan.partitions.iter().filter(|it| it.lacks_objects).map(|it| {
        format!("Partition {} lacks objects. `chronik partition list` will show any lost offsets.", it.partition)
    });
    let has_records = |index: &i32| plan.partitions.binary_search_by_key(index, |it| it.partition).is_ok();
    let empty = Vec::from_iter((0..plan.topic.partitions).filter(|index| !has_records(index)).map(|it| it.to_string()));
    let empty = (!empty.is_empty()).then(|| {
        format!("These partitions begin empty, which is wrong if the store is not complete yet: {}.", empty.join(", "))
    });
    Vec::from_iter(lacking.chain(empty).chain(retention).chain(dropped)).join("\n")
}
