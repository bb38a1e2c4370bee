//! What the years do to a cluster: new disks, new machines, new addresses.

use super::{Cluster, LIMIT};
use crate::support::broker::{Broker, Options, free_port};
use crate::support::clients::copy_folder;
use crate::support::eventually;
use crate::support::manual::Manual;

impl Cluster {
    /// Replaces every disk, adds the broker `new`, and removes the first one. No member is then as the cluster created it.
    pub(crate) fn age(&mut self, new: i32, options: &Options) {
        let nodes = self.nodes();
        nodes.iter().for_each(|node| self.replace_disk(*node));
        self.add(new, nodes[1], options);
        self.launch(&[new]);
        self.remove_node(nodes[0]);
        self.await_healthy();
    }

    pub(crate) fn replace_disk(&mut self, node: i32) {
        self.await_healthy();
        self.wipe(node);
        self.launch(&[node]);
        self.await_healthy();
    }

    /// Runs `chronik broker remove` for a broker that may be down, and forgets it.
    pub(crate) fn remove_node(&mut self, node: i32) {
        let page = Manual::open(&self.bootstrap());
        let output = page.shell(&format!("chronik broker remove {node} --yes -b $BROKERS"));
        assert!(output.status.success(), "{}", output.stderr);
        self.remove(node);
    }

    /// Stops all brokers. Returns a cluster with copies of their directories, at other addresses, and not started yet.
    pub(crate) fn restored_elsewhere(&mut self, options: impl Fn(i32) -> Options) -> Cluster {
        self.brokers.values().for_each(|broker| broker.signal(libc::SIGTERM));
        self.brokers.values_mut().for_each(|broker| _ = broker.wait(LIMIT));
        let listeners = Vec::from_iter(self.brokers.keys().map(|node| (*node, None, free_port())));
        let brokers = self.brokers.iter().map(|(node, broker)| {
            let restored = Broker::new(options(*node).in_cluster(*node, &listeners).shards(1));
            copy_folder(&broker.data_dir(), &restored.data_dir(), "always");
            (*node, restored)
        });
        Cluster { brokers: brokers.collect(), raft_ports: listeners.iter().map(|it| (it.0, it.2)).collect() }
    }

    /// Waits until `health` passes, and returns the kinds of its notes.
    pub(crate) fn await_healthy(&self) -> Vec<String> {
        let page = Manual::open(&self.bootstrap());
        let health = eventually(2 * LIMIT, "the cluster is healthy", || {
            let output = page.shell("chronik health -b $BROKERS --json");
            serde_json::from_str::<serde_json::Value>(&output.stdout).ok().filter(|_| output.status.success())
        });
        let troubles = health["troubles"].as_array().expect("a list");
        troubles.iter().map(|it| it["kind"].as_str().expect("a name").to_owned()).collect()
    }
}
