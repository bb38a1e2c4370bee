//! A leader and two followers are cut off from the controller, and the other replicas go on without them.
//!
//! The policy is a setting of each broker, so one cut shows what both policies answer.

use kafka_protocol::ResponseError::NotLeaderOrFollower;

use super::Answer::{Empty, Error, ReadFrom, Records};
use super::{TOPIC, await_serving, fetch, options, rack};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::network::Network;

const OLD_LEADER: i32 = 4;
const SAFE: i32 = 5;
const UNSAFE: i32 = 6;
const CUT_OFF: [i32; 3] = [OLD_LEADER, SAFE, UNSAFE];

#[test]
#[ignore = "needs network namespaces"]
fn a_safe_read_never_misses_an_acknowledged_record_where_an_unsafe_one_does() {
    let network = Network::new(6);
    let mut cluster = start(&network);
    cluster[1].connect().create_topic_on(TOPIC, &[OLD_LEADER, SAFE, UNSAFE, 1, 2], &[]);
    cluster.await_alike(&[1, 2, OLD_LEADER, SAFE, UNSAFE], 1);
    cluster.produce(1, TOPIC, 0, -1, b"before the cut");
    [SAFE, UNSAFE].into_iter().for_each(|node| await_serving(&cluster, node, 1));

    // All three lose the controller together. One that kept it for a session longer would learn of the next leader.
    let (controller, mut voters) = (cluster.controller(&NODES), NODES);
    voters.sort_by_key(|voter| *voter != controller);
    voters.into_iter().for_each(|voter| network.cut_at_once(voter, &CUT_OFF));
    eventually(LIMIT, "a voter leads", || cluster.leader(1, TOPIC, 0).filter(|leader| NODES.contains(leader)));
    cluster.produce(1, TOPIC, 0, -1, b"after the cut");
    let read = |node| fetch(&cluster[node], &rack(node), 1, 0);
    assert_eq!(read(SAFE), ReadFrom(OLD_LEADER));
    assert_eq!(read(OLD_LEADER), Error(NotLeaderOrFollower.code()));
    // This read comes last: it shows that the old leader still had its followers during the other two.
    assert_eq!(read(UNSAFE), Empty { high_watermark: 1 });

    network.heal();
    eventually(LIMIT, "the safe follower serves again", || {
        let answer = read(SAFE);
        assert!(!matches!(answer, Empty { .. }), "a stale answer: {answer:?}");
        // A produce that was retried may have left its record twice.
        matches!(answer, Records { high_watermark: 2.. }).then_some(())
    });
}

/// Starts three voters, and the brokers of [`CUT_OFF`] as learners.
fn start(network: &Network) -> Cluster {
    let placed = |node| network.place(node, options(node, if node == UNSAFE { "unsafe" } else { "safe" }));
    let mut cluster = Cluster::build(&[1; 3], placed).started();
    for node in CUT_OFF {
        cluster.add(node, 1, &placed(node));
        let listeners = [node, 1].map(|node| (node, placed(node).host, cluster.raft_port(node)));
        cluster[node].options.command = placed(node).in_cluster(node, &listeners).command;
    }
    cluster.launch(&CUT_OFF);
    cluster.await_members(&NODES, &CUT_OFF);
    cluster
}
