//! A cluster goes on after it has lost the majority of its voters for good.

use std::process::ExitStatus;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::create_topic;
use crate::support::pump::Pump;

fn recover(cluster: &Cluster, node: i32, more: &[&str]) -> (ExitStatus, String) {
    let (id, data_dir) = (node.to_string(), cluster[node].data_dir().display().to_string());
    Broker::run_to_end(&[&["recover-metadata", "--node-id", &id, "--data-dir", &data_dir], more].concat(), LIMIT)
}

#[test]
fn a_lost_majority_is_recovered_only_on_request_and_the_records_stay() {
    let mut cluster = Cluster::start();
    let (bootstrap, id) = (cluster.bootstrap(), cluster.metadata(1).cluster_id.expect("it has one").to_string());
    create_topic(&bootstrap, "kept", 3, &[]);
    let pump = Pump::start(&bootstrap, "kept", 3, 1);
    pump.advance_each(100);
    let ends = pump.finish();
    cluster.add(4, 1, &Options::default());
    cluster.launch(&[4]);
    let refuses = |cluster: &Cluster, more: &[&str], reason: &str| {
        let (status, output) = recover(cluster, 3, more);
        assert!(!status.success() && output.contains(reason), "{output}");
    };
    let confirmed = ["--lost", "1,2", "--cluster-id", &id];
    refuses(&cluster, &confirmed, "lock");
    cluster.kill(&[3, 4, 2]);
    refuses(&cluster, &[], "nothing was changed");
    refuses(&cluster, &["--lost", "1,2", "--cluster-id", "another"], "belongs to cluster");
    refuses(&cluster, &["--lost", "2", "--cluster-id", &id], "is a majority");
    refuses(&cluster, &confirmed, "broker 1 is not lost");
    cluster.wipe(1);
    let (status, output) = recover(&cluster, 3, &confirmed);
    assert!(status.success(), "{output}");
    cluster.launch(&[3, 4]);
    // A lost voter that returns after all must not take part.
    super::assert_refused(&mut cluster[2], "no longer a member");
    std::fs::remove_dir_all(cluster[2].data_dir()).expect("it has run");
    cluster.launch(&[1, 2]);
    cluster.await_members(&NODES, &[4]);
    let pump = Pump::go_on(&bootstrap, "kept", &ends, 1);
    pump.advance_each(100);
    pump.finish();
}
