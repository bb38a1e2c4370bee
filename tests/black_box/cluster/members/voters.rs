//! The voters change at an operator's request, and when one broker grows to three.

use crate::support::broker::Options;
use crate::support::clients::run_tool;
use crate::support::cluster::{Cluster, NODES};
use crate::support::manual::Manual;

#[test]
#[ignore = "needs cargo xtask tools"]
fn our_subcommands_and_kafkas_quorum_tool_add_and_remove_voters() {
    let mut cluster = Cluster::start();
    cluster.add(4, 1, &Options::default());
    cluster.launch(&[4]);
    let page = Manual::open(&cluster.bootstrap());
    assert!(page.run("Changing the voters").ends_with("the voters are [2, 3, 4]\n"));
    // The tool reads the ids from the files of the broker that is added.
    let properties = cluster[1].data_dir().with_file_name("controller.properties");
    let text = include_str!("../../../../docs/reference/from-kafka.md")
        .split("```properties")
        .nth(1)
        .expect("the page has the file");
    let text = text.split("```").next().expect("it ends").replace("node.id=4", "node.id=1");
    let text = text.replace("/var/lib/chronik", &cluster[1].data_dir().display().to_string());
    std::fs::write(&properties, text).expect("it can be written");
    let tool = |arguments: &str| run_tool("MetadataQuorumCommand", &cluster[4].bootstrap(), arguments);
    tool(&format!("--command-config {} add-controller", properties.display()));
    cluster.await_members(&[1, 2, 3, 4], &[]);
    let controller = cluster.quorum(4).leader_id.0;
    let meta = std::fs::read_to_string(cluster[controller].data_dir().join("meta.properties")).expect("it is there");
    let directory_id = meta.lines().find_map(|line| line.strip_prefix("directory.id=")).expect("it has an id");
    tool(&format!("remove-controller --controller-id {controller} --controller-directory-id={directory_id}"));
    let voters: Vec<i32> = (1..=4).filter(|node| *node != controller).collect();
    cluster.await_members(&voters, &[controller]);
    cluster.kill(&voters[..1]);
    cluster.controller(&[voters[1], voters[2], controller]);
    assert_eq!(cluster.create_topic_of(controller, "after", 2), 0);
}

#[test]
fn a_standalone_broker_grows_to_three_voters() {
    let mut cluster = Cluster::new(3, &Options::default());
    let in_cluster = std::mem::take(&mut cluster[1].options);
    cluster.launch(&[1]);
    assert_eq!(cluster.create_topic(1, "early"), 0);
    cluster.produce(1, "early", 0, -1, b"before");
    cluster.kill(&[1]);
    cluster[1].options = in_cluster;
    NODES.iter().for_each(|node| cluster[*node].options.arguments.retain(|argument| argument != "--bootstrap"));
    cluster.launch(&[1, 2]);
    cluster.await_members(&[1], &[2]);
    cluster.launch(&[3]);
    cluster.await_members(&NODES, &[]);
    cluster.produce(3, "early", 0, -1, b"after");
    Manual::open(&cluster.bootstrap()).run("From one broker to three");
    cluster.await_reassigned(1);
    assert_eq!(cluster.replicas(1, "early", 0).len(), 3);
    cluster.kill(&[1]);
    cluster.controller(&[2, 3]);
    cluster[1].options = Options::default();
    super::assert_refused(&mut cluster[1], "run `raft-cluster`");
}
