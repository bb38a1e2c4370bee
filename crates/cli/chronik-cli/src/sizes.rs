//! The sizes of partitions, on their leaders' disks and in the remote store.

use std::collections::BTreeSet;

use extensions::remote::Remote;
use extensions::{DELETED_TAG, deleted};
use kafka_client::Client;
use kafka_client::cluster::{Answers, Cluster, Each, Partition, Topics, by_topic, partitions_of};
use kafka_protocol::messages::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use units::{count, size};

pub(crate) struct Size {
    pub local_bytes: u64,
    /// `None` if the store has no records of the partition. Apache Kafka does not report this.
    pub remote: Option<Remote>,
}

/// Leaves out a partition if its leader does not answer, or if the user lacks Describe on the cluster.
pub(crate) fn known(cluster: &mut Cluster, partitions: &[Partition]) -> Each<Size> {
    let mut sizes = Each::new();
    let _incomplete = cluster.ask_leaders_once(partitions, &mut sizes, &ask);
    sizes
}

/// A line for a preview. It is empty if none of the partitions is known to have records in the store.
pub(crate) fn remote_note(cluster: &mut Cluster, partitions: &[Partition]) -> String {
    let sizes = known(cluster, partitions);
    let remote = || sizes.values().filter_map(|it| it.remote);
    let bound = if sizes.len() < partitions.len() { "the partitions that answer" } else { "these partitions" };
    match remote().map(|it| it.bytes).sum() {
        0 => String::new(),
        bytes => format!(
            "This also applies to the remote store. In all, it holds {} of {bound}, with the only copy of up to {}.\n",
            size(bytes),
            count(remote().map(|it| it.exclusive_offsets as usize).sum::<usize>(), "record")
        ),
    }
}

/// The topics that a disk has no room to keep once they are deleted, as far as the brokers tell.
pub(crate) fn purged_at_once(cluster: &mut Cluster, topics: &Topics) -> BTreeSet<String> {
    let (request, mut names) = (request(&partitions_of(topics)), BTreeSet::new());
    let replicas = topics.values().flat_map(|topic| &topic.partitions).flat_map(|it| &it.replica_nodes);
    for broker in BTreeSet::from_iter(replicas) {
        let Ok(response) = cluster.broker(broker.0).and_then(|broker| broker.call(&request)) else { continue };
        for dir in response.results.iter().filter(|dir| dir.unknown_tagged_fields.contains_key(&DELETED_TAG)) {
            let mut sizes = Vec::from_iter(dir.topics.iter().map(|topic| {
                let sizes = topic.partitions.iter().map(|it| it.partition_size.max(0).cast_unsigned());
                (sizes.map(deleted::space_of).sum::<u64>(), topic.name.to_string())
            }));
            sizes.sort_unstable();
            let mut sum = 0;
            for (bytes, name) in sizes {
                sum += bytes;
                if !deleted::fit(sum, dir.usable_bytes.max(0).cast_unsigned()) {
                    names.insert(name);
                }
            }
        }
    }
    names
}

fn request(partitions: &[Partition]) -> DescribeLogDirsRequest {
    let topic = |name, indexes| DescribableLogDirTopic::default().with_topic(name).with_partitions(indexes);
    DescribeLogDirsRequest::default().with_topics(Some(by_topic(partitions, |it| it.index, topic)))
}

fn ask(leader: &mut Client, partitions: &[Partition]) -> Answers<Size> {
    let mut sizes = Each::new();
    for topic in leader.call(&request(partitions))?.results.into_iter().flat_map(|dir| dir.topics) {
        for it in topic.partitions.iter().filter(|it| !it.is_future_key) {
            let remote = Remote::from_fields(&it.unknown_tagged_fields);
            let size = Size { local_bytes: it.partition_size.max(0).cast_unsigned(), remote };
            sizes.insert(Partition::new(&topic.name, it.partition_index), Ok(size));
        }
    }
    Ok(sizes)
}
