//! Processes with copies of data directories, beside brokers that run.

use super::assert_refused;
use crate::support::broker::Options;
use crate::support::clients::copy_folder;
use crate::support::cluster::{Backup, Cluster, LIMIT, NODES};
use crate::support::{eventually, load};

#[test]
fn a_clone_exits_and_takes_its_originals_place_only_on_the_operators_word() {
    let mut cluster = Cluster::start();
    cluster[1].connect().create_topic_on("single", &[3], &[]);
    cluster.produce(1, "single", 0, -1, b"before the copy");
    assert!(cluster[3].stop(LIMIT).success());
    let mut clone = cluster.outsider(3, 1, &Options::default()).0;
    copy_folder(&cluster[3].data_dir(), &clone.data_dir(), "always");
    cluster.launch(&[3]);
    cluster.produce(1, "single", 0, -1, b"after the copy");

    assert_refused(&mut clone, "broker 3 runs already");
    eventually(LIMIT, "a broker shows the refusal", || {
        [1, 2].iter().any(|node| cluster[*node].scrape()["chronik_duplicate_refused"] == 1.0).then_some(())
    });
    assert!(cluster[3].stop(LIMIT).success());
    assert_refused(&mut clone, "is a clone of a broker that was running elsewhere");
    cluster.launch(&[3]);
    assert_eq!(load::read_all(&cluster.bootstrap(), "single", 0).len(), 2);

    assert!(cluster[3].stop(LIMIT).success());
    std::fs::remove_file(clone.data_dir().join("metadata/duplicate")).expect("the message names it");
    clone.launch_only();
    // It is admitted. To serve clients, it would need its address in the others' `--peers`.
    clone.await_logged("metadata: connected to broker 1");
}

/// The observer might as well have been reached by the clone first.
#[test]
fn an_observer_refuses_a_second_process_but_only_a_voter_ends_it() {
    let mut cluster = Cluster::with_learners(3, 4, |_| Options::default()).started();
    cluster.await_members(&NODES, &[4]);
    assert!(cluster[3].stop(LIMIT).success());
    let mut clone = cluster.outsider(3, 4, &Options::default()).0;
    copy_folder(&cluster[3].data_dir(), &clone.data_dir(), "always");
    cluster.launch(&[3]);
    cluster.await_healthy();
    cluster.kill(&[1, 2]);
    clone.launch_only();
    clone.await_logged("broker 3 runs already");
    clone.await_logged("this data directory is a copy, so this broker waits");
    assert!(!clone.data_dir().join("metadata/duplicate").exists());
}

#[test]
fn restored_voters_elect_no_controller_while_an_observer_with_newer_metadata_runs() {
    let mut cluster = Cluster::with_learners(3, 4, |_| Options::default()).started();
    cluster.await_members(&NODES, &[4]);
    cluster.kill(&NODES);
    let backups = NODES.map(|node| Backup::of(&cluster, node));
    cluster.launch(&NODES);
    assert_eq!(cluster.create_topic(4, "later"), 0);
    cluster.kill(&NODES);
    backups.into_iter().for_each(|backup| backup.restore(&cluster));
    // Two that have not heard the observer yet would be a majority.
    for nodes in [&[1, 2][..], &[3]] {
        cluster.launch_only(nodes);
        nodes.iter().for_each(|node| cluster[*node].await_logged("the brokers [4] have newer metadata than every"));
    }
    cluster.kill(&[4]);
    cluster.await_ready(&NODES);
    assert_eq!(cluster.topics(1), [] as [String; 0]);
}
