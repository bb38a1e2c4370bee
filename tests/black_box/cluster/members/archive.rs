//! A new broker gets the metadata from the archive: a folder, or a real S3 server.

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Backup, Cluster, LIMIT, NODES};
use crate::support::store::{SECRET, Store};
use crate::support::{eventually, temporary_folder};

const FREQUENT_SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=4096";

#[test]
fn a_new_broker_gets_the_metadata_from_a_folder_also_in_an_aged_cluster() {
    let folder = temporary_folder("archive-");
    let options = archiving(&format!("file://{}", folder.path().display()));
    let mut cluster = Cluster::new(3, &options).started();
    join_through_archive(&mut cluster, 4, &options);
    cluster.age(5, &options);
    join_through_archive(&mut cluster, 6, &options);
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_new_broker_gets_the_metadata_from_s3() {
    let store = Store::seaweedfs();
    let options = store.log_in(archiving(&store.url()), SECRET);
    join_through_archive(&mut Cluster::new(3, &options).started(), 4, &options);
}

#[test]
fn a_rehearsed_recovery_that_shares_the_archive_leaves_the_cluster_alone() {
    let folder = temporary_folder("archive-");
    let options = Options::default().arguments(&["--metadata-archive", &format!("file://{}", folder.path().display())]);
    let mut cluster = Cluster::new(3, &options).started();
    assert_eq!(cluster.create_topic(1, "kept"), 0);
    // No other broker runs, as on a spare machine.
    cluster.kill(&NODES);
    let original = Backup::of(&cluster, 1);
    let data_dir = format!("--data-dir={}", cluster[1].data_dir().display());
    let command = ["recover-metadata", "--node-id=1", &data_dir, "--lost=2,3", "--yes"];
    let (status, output) = Broker::run_to_end(&command, LIMIT);
    assert!(status.success(), "{output}");
    cluster[1].launch_only();
    cluster[1].await_logged("the archive has the snapshot");
    cluster.kill(&[1]);
    original.restore(&cluster);

    cluster.launch(&NODES);
    cluster.restart_each();
    cluster.await_members(&NODES, &[]);
    assert!(NODES.iter().all(|node| !cluster[*node].log().contains("is taken from the archive")));
    assert_eq!(cluster.topics(2), ["kept"]);
}

fn archiving(archive: &str) -> Options {
    Options::with(&[FREQUENT_SNAPSHOTS, "balance.interval.ms=1000"]).arguments(&["--metadata-archive", archive])
}

fn join_through_archive(cluster: &mut Cluster, new: i32, options: &Options) {
    let nodes = cluster.running();
    let uploads =
        || nodes.iter().map(|node| cluster[*node].log().matches("the archive has the snapshot").count()).sum();
    let (earlier, mut topics): (usize, _) = (uploads(), cluster.topics(2).len());
    eventually(LIMIT, "the archive has a new snapshot", || {
        assert_eq!(cluster.create_topic_with(2, &format!("topic-{topics}"), 1, 3), 0);
        topics += 1;
        (uploads() > earlier).then_some(())
    });
    cluster.add(new, 2, options);
    cluster.launch(&[new]);
    assert!(cluster[new].log().contains("is taken from the archive"), "{}", cluster[new].log());
    assert_eq!(cluster.topics(new).len(), topics);
}
