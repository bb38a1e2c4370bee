//! A cluster goes on after it has lost the majority of its voters for good.

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, NODES};
use crate::support::load::create_topic;
use crate::support::manual::Manual;
use crate::support::pump::Pump;

#[test]
fn a_lost_majority_is_recovered_only_on_request_and_the_records_stay() {
    let mut cluster = Cluster::start();
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "kept", 3, &[]);
    let pump = Pump::start(&bootstrap, "kept", 3, 1);
    pump.advance_each(100);
    let ends = pump.finish();
    let data_dir = cluster[3].data_dir();
    cluster.add(4, 1, &Options::default());
    cluster.launch(&[4]);
    let page = |lost: &str| {
        let page = Manual::open(&bootstrap).replacing("--lost 1,2 --yes", format!("--lost {lost} --yes"));
        page.replacing("/var/lib/chronik", data_dir.display())
    };
    let refuses = |page: Manual, block, reason: &str| {
        let output = page.try_run("A lost majority", block);
        assert!(!output.status.success() && output.stderr.contains(reason), "{}", output.stderr);
    };
    refuses(page("1,2"), 1, "lock");
    cluster.kill(&[3, 2]);
    refuses(page("1,2"), 0, "nothing was changed");
    refuses(page("2"), 1, "is a majority");
    refuses(page("1,2"), 1, "broker 1 is not lost");
    cluster.wipe(1);
    refuses(page("1,2"), 1, "broker 4 still runs");
    cluster.kill(&[4]);
    let output = page("1,2").try_run("A lost majority", 1);
    assert!(output.status.success(), "{}", output.stderr);
    cluster.launch(&[3, 4]);
    cluster[4].await_logged("the state that is being replaced is kept in");
    // A lost voter that returns after all must not take part.
    super::assert_refused(&mut cluster[2], "no longer a member");
    std::fs::remove_dir_all(cluster[2].data_dir()).expect("it has run");
    cluster.launch(&[1, 2]);
    cluster.await_members(&NODES, &[4]);
    let pump = Pump::go_on(&bootstrap, "kept", &ends, 1);
    pump.advance_each(100);
    pump.finish();
}
