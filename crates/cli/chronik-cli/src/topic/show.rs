//! `chronik topic list` and `describe`.

use extensions::import::{SOURCE, STOPPED};
use kafka_client::cluster::{Cluster, Partition, keys, only, partitions_of};
use kafka_protocol::messages::BrokerId;
use model::kafka_id;
use operator::table::{ids, or_dash, printable};
use operator::{Common, Outcome, deleted, note};
use serde::Serialize;
use serde_json::json;
use units::{count, size};

use crate::configs::{self, Resource};
use crate::position::known_ranges;
use crate::terminal::{show, table};
use crate::{Result, sizes};

#[derive(clap::Args)]
pub(crate) struct List {
    /// Also lists the cluster's own topics
    #[arg(long)]
    internal: bool,
    /// Lists the deleted topics that can still be brought back instead
    #[arg(long, conflicts_with = "internal")]
    deleted: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listed {
    name: String,
    partitions: usize,
    replicas: usize,
}

impl List {
    pub(super) fn run(self) -> Outcome {
        if self.deleted {
            return deleted::list(&deleted::ListArgs { common: self.common });
        }
        let mut topics = self.common.cluster()?.persist(|cluster| cluster.metadata(None))?;
        topics.retain(|_, topic| self.internal || !topic.is_internal);
        let topics = Vec::from_iter(topics.into_iter().map(|(name, topic)| Listed {
            name,
            partitions: topic.partitions.len(),
            // A partition that is being moved has more.
            replicas: topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0),
        }));
        let rows = topics.iter().map(|it| [it.name.clone(), it.partitions.to_string(), it.replicas.to_string()]);
        show(&self.common, json!({"topics": topics}), table(["TOPIC", "PARTITIONS", "REPLICAS"], rows))
    }
}

#[derive(clap::Args)]
pub(crate) struct Describe {
    /// The topic
    topic: String,
    /// Also shows the configs that have their defaults
    #[arg(long)]
    all_configs: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Described {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    local_bytes: Option<u64>,
    remote_bytes: Option<u64>,
}

/// The state of a topic that is a copy, until its promotion.
#[derive(Serialize)]
struct TakeOver {
    /// As `CLUSTER_ID/TOPIC_ID`.
    source: String,
    /// Why the copy has stopped for good.
    stopped: Option<String>,
}

impl TakeOver {
    fn of(cluster: &mut Cluster, topic: &str) -> Result<Option<TakeOver>> {
        let configs = Resource::Topic(topic).describe_some(cluster, Some(&[SOURCE, STOPPED]))?;
        let value = |name: &str| configs.iter().find(|it| it.name == name)?.value.clone().filter(|it| !it.is_empty());
        Ok(value(SOURCE).map(|source| TakeOver { source, stopped: value(STOPPED) }))
    }

    fn lines(&self) -> String {
        let state = match &self.stopped {
            Some(why) => format!("the copy has stopped: {}", printable(why)),
            None => "`chronik take-over status` shows its lag, and `chronik health` tells if it has stalled".to_owned(),
        };
        let cluster_id = printable(self.source.rsplit_once('/').map_or(&self.source, |(cluster_id, _)| cluster_id));
        format!("it is a copy from the cluster {cluster_id}, and refuses producers until it is promoted\n{state}\n")
    }
}

impl Describe {
    pub(super) fn run(&self) -> Outcome {
        /// Everybody wants to know how long records stay.
        const ALWAYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
        let (cluster, name) = (&mut self.common.cluster()?, &self.topic);
        let topics = cluster.topics(std::slice::from_ref(name))?;
        let (ranges, topic) = (known_ranges(cluster, &partitions_of(&topics)), only(topics.into_values().collect())?);
        let sizes = sizes::known(cluster, &keys(&ranges));
        let plain = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let partitions = Vec::from_iter(topic.partitions.iter().map(|it| {
            let partition = Partition::new(name, it.partition_index);
            let (range, size) = (ranges.get(&partition), sizes.get(&partition));
            Described {
                partition: it.partition_index,
                leader: Some(*it.leader_id).filter(|id| *id >= 0),
                replicas: plain(&it.replica_nodes),
                in_sync: plain(&it.isr_nodes),
                start_offset: range.map(|range| range.start),
                end_offset: range.map(|range| range.end),
                local_bytes: size.map(|size| size.local_bytes),
                remote_bytes: size.and_then(|size| Some(size.remote?.bytes)),
            }
        }));
        let mut configs = Resource::Topic(name).describe(cluster).map_err(note).ok();
        if let Some(configs) = &mut configs {
            configs.retain(|it| self.all_configs || it.source != "default" || ALWAYS.contains(&&*it.name));
        }
        let take_over = if configs.is_some() { TakeOver::of(cluster, name)? } else { None };
        let of_copy = take_over.as_ref().map(TakeOver::lines).unwrap_or_default();
        let id = kafka_id::to_text(topic.topic_id);
        let rows = partitions.iter().map(|it| {
            let [start, end] = [it.start_offset, it.end_offset].map(or_dash);
            let [local, remote] = [it.local_bytes, it.remote_bytes].map(|bytes| or_dash(bytes.map(size)));
            [
                it.partition.to_string(),
                or_dash(it.leader),
                ids(&it.replicas),
                ids(&it.in_sync),
                start,
                end,
                local,
                remote,
            ]
        });
        let text = [
            format!("topic {name} (id {id}) has {}\n{of_copy}", count(partitions.len(), "partition")),
            table(["PARTITION", "LEADER", "REPLICAS", "IN SYNC", "START", "END", "LOCAL", "REMOTE"], rows),
            configs.as_deref().map(configs::listing).unwrap_or_default(),
        ];
        show(
            &self.common,
            json!({"name": name, "id": id, "partitions": partitions, "configs": configs, "take_over": take_over}),
            text.join("\n"),
        )
    }
}
