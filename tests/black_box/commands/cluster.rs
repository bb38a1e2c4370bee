//! An operator's procedures on three brokers under load, with nothing but `chronik`.

use std::path::Path;

use crate::support::broker::Options;
use crate::support::clients::Output;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::manual::Manual;
use crate::support::pump::Pump;
use crate::support::wire::Wire;

struct Operator(Manual);

impl Operator {
    fn call(&self, line: &str) -> (Option<i32>, String) {
        let Output { status, stdout, stderr } = self.0.shell(&format!("chronik -b $BROKERS {line}"));
        (status.code(), stdout + &stderr)
    }

    #[track_caller]
    fn ends(&self, line: &str, code: i32, words: &str) {
        let (ended, said) = self.call(line);
        assert!(ended == Some(code) && said.contains(words), "{line} ended with {ended:?}:\n{said}");
    }

    fn shows(&self, line: &str, code: i32, words: &str) {
        eventually(LIMIT, words, || Some(self.call(line)).filter(|it| it.0 == Some(code) && it.1.contains(words)));
    }

    #[track_caller]
    fn confirms(&self, line: &str, words: &str) {
        self.ends(line, 1, "nothing was changed");
        self.ends(&format!("{line} --yes"), 0, words);
    }
}

#[test]
fn an_operator_needs_no_other_tool() {
    let mut cluster = Cluster::new(3, &Options::with(&["transaction.state.log.num.partitions=1"]));
    let (first, second) = (cluster[2].data_dir(), cluster[2].second_dir());
    cluster[2].set_log_dirs(&[&first, &second]);
    let cluster = &mut cluster.started();
    let it = &Operator(Manual::open(&cluster.bootstrap()));
    it.ends("topic create t -p 2 -r 1", 0, "");
    let pump = Pump::start(&cluster.bootstrap(), "t", 2, 1);
    pump.advance_each(100);
    move_between_brokers(it, cluster);
    for dir in [&first, &second] {
        it.ends(&format!("partition move t-0 --broker 2 --dir {}", dir.display()), 0, "");
        assert!(cluster[2].log_dir(dir).replicas.contains(&("t".to_owned(), 0)));
    }
    restart(it, cluster);
    pump.advance_each(100);
    pump.finish();
    cancel_too_late(it, &first);
    lose_the_coordinator(it, cluster);

    it.ends("broker remove-voter 3", 0, "warning: this will leave 2 voters");
    it.ends("broker voters", 0, "observer");
    it.shows("health", 3, "only 2 voters");
    it.ends("broker wait 1 --until stoppable --max-wait 0", 1, "1 of 2 voters");
    assert!(!cluster[1].is_stoppable());
    // As after a failover to a small site, no third broker can take a vote.
    it.ends("partition move --all --to 1,2 --yes", 0, "");
    assert!(cluster[3].stop(LIMIT).success());
    it.shows("broker wait 1 --until stoppable --max-wait 0", 0, "is stoppable");
    eventually(LIMIT, "the route agrees", || cluster[1].is_stoppable().then_some(()));
}

fn move_between_brokers(it: &Operator, cluster: &Cluster) {
    it.ends("partition replicate t --factor 4", 1, "only 3 replicas");
    it.ends("partition replicate t --factor 3 --throttle 1GB", 0, "2 moves complete");
    it.ends("partition throttle", 0, "not throttled");
    assert!(!it.call("balance plan").1.contains("by hand"));
    it.confirms("partition move t-0 --to 2,1", "min.insync.replicas=2");
    assert_eq!((cluster.replicas(1, "t", 0), cluster.await_leader("t", 0)), (vec![2, 1], 2));

    it.ends("partition throttle 1B", 0, "1 B/s");
    it.shows("health", 0, "nothing is moving");
    it.ends("partition move t-0 --to 3,2,1 --dry-run --json > plan.json", 0, "");
    it.ends("partition move --file plan.json --max-wait 0", 1, "the moves go on");
    it.ends("partition cancel --all", 0, "1 partition");
    it.ends("partition moves --wait", 0, "throttled to 1 B/s");
    it.ends("partition move --file plan.json --throttle 1GB", 0, "as before this command, moves are throttled");
    it.ends("partition throttle off", 0, "not throttled");
}

/// The replica of `t-0` on broker 2 is not in `dir` yet.
fn cancel_too_late(it: &Operator, dir: &Path) {
    let rate = "replica.catch.up.bytes.per.second.max";
    it.ends("produce t -p 0 < <(head -c 6M /dev/urandom | base64 -w 100000)", 0, "");
    it.ends(&format!("config set {rate}=1MiB"), 0, "");
    it.ends(&format!("partition move t-0 --broker 2 --dir {} --no-wait", dir.display()), 0, "1 move begun");
    it.shows("broker dirs 2 --json | tr -d ' \\n' | grep 'arriving.:{.t-0.:[1-9]'", 0, "");
    it.ends("partition cancel t-0", 1, "the copy has begun");
    it.ends(&format!("config unset {rate}"), 0, "");
    it.ends("partition moves --wait --max-wait unlimited", 0, "no replica");
}

fn restart(it: &Operator, cluster: &mut Cluster) {
    it.ends("broker wait 3 --until stoppable", 0, "is stoppable");
    assert!(cluster[3].stop(LIMIT).success());
    it.shows("broker wait 1 --until stoppable --max-wait 0", 1, "t-0: 1 replicas would be left");
    it.ends("broker wait 3 --until ready --max-wait 0", 1, "is not ready");
    it.ends("partition elect t-0", 3, "down, demoted or not in sync");
    it.ends("broker dirs", 3, "broker 3 has not listed");
    cluster.launch_only(&[3]);
    it.ends("broker wait 3 --until ready", 0, "is ready");
    assert!(cluster[3].is_ready());
    it.ends("partition elect --all", 0, "");
}

/// The only replica of the coordinator's log is lost while a transaction is open.
fn lose_the_coordinator(it: &Operator, cluster: &mut Cluster) {
    it.ends("topic create x -p 1", 0, "");
    it.ends("partition move x-0 --to 3,1,2", 0, "");
    it.ends("transaction describe p", 1, "there is no");
    it.ends("partition move __transaction_state-0 --to 3 --yes", 0, "");
    let mut wire = Wire::connect(&cluster[3].bootstrap());
    let instance = wire.start_instance("p", 600_000);
    wire.begin(&instance, "x", 0, b"hangs");
    let hanging = "--hanging --older-than 0";
    it.ends(&format!("transaction list {hanging}"), 0, "no hanging");
    cluster.wipe(3);
    cluster[3].options.arguments.push("--replace".into());
    cluster.launch(&[3]);
    it.shows(&format!("transaction list {hanging} --timeout 1"), 1, "nobody knows");
    it.confirms("partition elect --all --unclean", "__transaction_state-0");
    it.ends(&format!("transaction list {hanging}"), 3, "x-0");
    it.confirms(&format!("transaction abort {hanging}"), "aborted 1");
    it.ends("produce x <<< plain", 0, "");
    it.ends("consume x -n 1", 0, "plain");
    cluster.await_members(&[1, 2, 3], &[]);
}
