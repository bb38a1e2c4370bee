//! What `copy` is about to do: what it copies, how much room that needs, and what it cannot take.

use std::collections::BTreeMap;
use std::fmt;

use kafka_client::cluster::{Cluster, Partition};
use kafka_client::requests;
use operator::table::{or_dash, printable, table};
use serde::Serialize;
use takeover::topic::{Configs, TopicState};
use units::{count, size, time};

use super::access::{self, Access};
use super::topics::{Pair, Template};
use super::{Both, Clusters, survey};
use crate::{Result, sizes};

/// A lower `delete.retention.ms` gets a warning: a restart or a large topic may take that long.
const DELETE_RETENTION_MS_MIN: i64 = 3_600_000;
const ACLS_SHOWN_MAX: usize = 20;

#[derive(Serialize)]
pub(super) struct Plan {
    kafka_cluster_id: String,
    topics: Vec<Planned>,
    access: Access,
    /// On all replicas together. `None` if Kafka does not tell the sizes.
    needed_bytes: Option<u64>,
    free_bytes: Option<u64>,
    not_taken: Vec<String>,
    warnings: Vec<String>,
    #[serde(skip)]
    obstacles: usize,
    #[serde(skip)]
    new_topics: usize,
}

#[derive(Serialize)]
struct Planned {
    name: String,
    state: &'static str,
    partitions: usize,
    replicas: usize,
    /// Of one replica on Kafka's disks.
    bytes: Option<u64>,
    /// Those that will be set.
    configs: Configs,
}

impl Plan {
    /// Only a thorough plan reads records of the topics that have a copy, so that a restarted copier goes on soon.
    pub(super) fn new(
        both: &Both,
        clusters: &mut Clusters,
        template: &Template,
        pairs: &[Pair],
        is_thorough: bool,
    ) -> Result<Plan> {
        let mut access = Access::compare(both, clusters, pairs)?;
        let refused = template.create(both, &mut clusters.here, pairs, &access, true)?;
        let theirs = bytes_by_topic(&mut clusters.kafka, pairs.iter());
        let ours = bytes_by_topic(&mut clusters.here, pairs.iter().filter(|pair| pair.importing().is_some()));
        let mut plan = Plan {
            kafka_cluster_id: clusters.kafka.id().to_owned(),
            topics: Vec::new(),
            not_taken: std::mem::take(&mut access.left),
            warnings: access.remarks.drain(..).chain(access::missing_users(clusters)).collect(),
            access,
            obstacles: 0,
            new_topics: 0,
            needed_bytes: Some(0),
            free_bytes: free_bytes(&mut clusters.here),
        };
        let mut remarks = BTreeMap::<(bool, String), Vec<&str>>::new();
        for pair in pairs {
            let (name, obstacle) = (&pair.name, refused.get(&pair.name).cloned().or(pair.state.obstacle()));
            let mut planned = Planned {
                name: name.clone(),
                state: if refused.contains_key(name) { TopicState::NameTaken.word() } else { pair.state.word() },
                partitions: pair.partitions().len(),
                replicas: pair.here.as_ref().map_or(template.replicas as usize, |it| it.replicas),
                bytes: theirs.get(name).copied(),
                configs: Configs::new(),
            };
            if let Some(why) = obstacle.or(plan.access.obstacle(name).filter(|_| !pair.is_promoted())) {
                plan.obstacles += 1;
                plan.not_taken.push(format!("topic {name}: {why}"));
            } else if !pair.is_promoted() {
                let taken = template.configs_for(both, pair);
                let left = taken.left.iter().map(|(config, why)| (true, format!("{config} of TOPICS: {why}")));
                let warnings = warnings(pair, template, planned.replicas).into_iter().map(|warning| (false, warning));
                left.chain(warnings).for_each(|remark| remarks.entry(remark).or_default().push(name));
                let rest = planned.bytes.map(|bytes| bytes.saturating_sub(ours.get(name).copied().unwrap_or(0)));
                let rest = if template.offloads(pair) { Some(0) } else { rest };
                plan.needed_bytes = plan.needed_bytes.zip(rest).map(|(sum, rest)| sum + rest * planned.replicas as u64);
                planned.configs = taken.set;
                plan.new_topics += usize::from(pair.state == TopicState::New);
            }
            plan.topics.push(planned);
        }
        for ((is_not_taken, remark), topics) in remarks {
            let list = if is_not_taken { &mut plan.not_taken } else { &mut plan.warnings };
            list.push(remark.replacen("TOPICS", &some_of(&topics, "topic"), 1));
        }
        if plan.lacks_room() {
            let flags = "--set remote.storage.enable=true --set local.retention.ms=3600000";
            plan.warnings.push(format!("the copies do not fit: add disks, or tier them with {flags}"));
        }
        plan.survey(both, &mut clusters.kafka, pairs, is_thorough);
        Ok(plan)
    }

    fn survey(&mut self, both: &Both, kafka: &mut Cluster, pairs: &[Pair], is_thorough: bool) {
        let is_read = |pair: &&Pair| pair.state == TopicState::New || (is_thorough && pair.importing().is_some());
        let survey::FirstRecords { obstacles, unseen } = survey::first_records(kafka, pairs.iter().filter(is_read));
        self.obstacles += obstacles.len();
        self.not_taken.extend(obstacles.iter().map(|(name, why)| format!("topic {name}: {why}")));
        self.not_taken.extend(survey::left_behind(both, kafka, pairs));
        self.warnings.extend((!unseen.is_empty()).then(|| {
            format!("{}: Kafka has sent no records, so their format is not checked", some_of(&unseen, "partition"))
        }));
        self.warnings.extend(survey::hanging_transactions(kafka, pairs));
        self.warnings.extend(survey::repeated_deliveries(kafka));
    }

    fn lacks_room(&self) -> bool {
        self.needed_bytes.zip(self.free_bytes).is_some_and(|(needed, free)| needed > free)
    }

    /// Whether every selected topic, and every denial, can be copied.
    pub(super) fn is_whole(&self) -> bool {
        self.obstacles == 0 && !self.lacks_room() && self.access.refused_denials.is_empty()
    }

    /// What needs the operator's consent. A copy that only goes on needs none.
    pub(super) fn deed(&self) -> Option<String> {
        let topics = (self.new_topics > 0).then(|| format!("create {}", count(self.new_topics, "topic")));
        let deeds = Vec::from_iter(topics.into_iter().chain(self.access.missing().map(|what| format!("add {what}"))));
        (!deeds.is_empty()).then(|| deeds.join(", and "))
    }
}

/// `TOPICS` stands for the topics that a warning applies to.
fn warnings(pair: &Pair, template: &Template, replicas: usize) -> Vec<String> {
    let Some(kafka) = &pair.kafka else { return Vec::new() };
    let value = |name: &str| kafka.configs.get(name).map_or("", |it| it.text.as_str());
    let mut warnings = Vec::new();
    if replicas < kafka.replicas {
        warnings.push(format!(
            "TOPICS: {} in Kafka, but {replicas} in Chronik; see --replicas",
            count(kafka.replicas, "replica")
        ));
    }
    if let Some(ms) = pair.delete_retention_ms().filter(|ms| *ms < DELETE_RETENTION_MS_MIN) {
        let limit = if ms < 1000 { format!("{ms} ms") } else { time(ms as u64) };
        warnings
            .push(format!("TOPICS: the copy stops if it is behind for {limit}; raise delete.retention.ms in Kafka"));
    }
    if ["0.8", "0.9", "0.10"].iter().any(|old| value("message.format.version").starts_with(old)) {
        warnings.push("TOPICS: the copy stops at the first record in the format of Kafka 0.10 or earlier".to_owned());
    }
    if value("remote.storage.enable") == "true" {
        warnings.push("TOPICS: the records in Kafka's remote store are copied too, and need more room".to_owned());
    }
    if template.stays_local(pair) {
        warnings.push("TOPICS: not tiered, because a compacted topic cannot be".to_owned());
    }
    if template.offloads(pair) {
        warnings.push("TOPICS: tiered, so the room for the local records is not counted".to_owned());
    }
    if kafka.id.is_nil() {
        warnings.push("TOPICS: Kafka has no topic id, so do not delete and create it during the copy".to_owned());
    }
    warnings
}

/// Such as `topic a`, or `topics a, b, c and 7 more`.
pub(super) fn some_of(names: &[impl AsRef<str>], noun: &str) -> String {
    const NAMED_MAX: usize = 3;
    let named = Vec::from_iter(names.iter().take(NAMED_MAX).map(AsRef::as_ref)).join(", ");
    match names.len() {
        1 => format!("{noun} {named}"),
        ..=NAMED_MAX => format!("{noun}s {named}"),
        all => format!("{noun}s {named} and {} more", all - NAMED_MAX),
    }
}

fn bytes_by_topic<'a>(cluster: &mut Cluster, pairs: impl Iterator<Item = &'a Pair>) -> BTreeMap<String, u64> {
    let (partitions, mut sums) = (Vec::<Partition>::from_iter(pairs.flat_map(Pair::partitions)), BTreeMap::new());
    for (partition, size) in sizes::known(cluster, &partitions) {
        *sums.entry(partition.topic).or_default() += size.local_bytes;
    }
    sums
}

fn free_bytes(here: &mut Cluster) -> Option<u64> {
    let request = requests::describe_log_dirs_without_replicas();
    let directories = here.ask_brokers(|_, broker| Ok(broker.call(&request)?.results)).ok()?;
    directories.iter().filter_map(|it| u64::try_from(it.usable_bytes).ok()).reduce(u64::saturating_add)
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.topics.iter().map(|it| {
            let configs = Vec::from_iter(it.configs.iter().map(|(name, value)| format!("{name}={value}"))).join(" ");
            let [partitions, replicas] = [it.partitions, it.replicas].map(|number| number.to_string());
            [it.name.clone(), it.state.to_owned(), partitions, replicas, or_dash(it.bytes.map(size)), configs]
        });
        table(f, ["TOPIC", "STATE", "PARTITIONS", "REPLICAS", "SIZE", "CONFIGS TO SET"], rows)?;
        let needed = self.needed_bytes.map_or("room that Kafka does not tell this user".to_owned(), size);
        let free = self.free_bytes.map(|free| format!("; the brokers have {} free", size(free)));
        writeln!(f, "\nWith their replicas, the copies still need {needed}{}.", free.unwrap_or_default())?;
        writeln!(f, "Configs of brokers and consumer groups, and delegation tokens, are never copied.")?;
        if let Some(missing) = self.access.missing() {
            writeln!(f, "Chronik gets {missing} from Kafka.")?;
        }
        self.access
            .acls
            .iter()
            .take(ACLS_SHOWN_MAX)
            .try_for_each(|acl| writeln!(f, "  {}", printable(&acl.to_string())))?;
        if self.access.acls.len() > ACLS_SHOWN_MAX {
            writeln!(f, "  and more, which --json lists")?;
        }
        for (title, lines) in [("Not taken", &self.not_taken), ("Warnings", &self.warnings)] {
            if !lines.is_empty() {
                writeln!(f, "\n{title}:")?;
            }
            lines.iter().try_for_each(|line| writeln!(f, "  {}", printable(line)))?;
        }
        Ok(())
    }
}
