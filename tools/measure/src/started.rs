//! A cluster that is started for one run, and thrown away afterwards.

use anyhow::Result;
use harness::cluster::Cluster;
use harness::{PAUSE, poll};

use crate::topics::{LIMIT, Topics};

pub(crate) struct Started {
    pub cluster: Cluster,
    /// The `host:port` of each broker.
    pub addresses: Vec<String>,
}

impl Started {
    /// Waits until all brokers have registered: Kafka listens before that.
    pub(crate) fn new(cluster: Cluster) -> Result<Self> {
        let mut topics = Topics::at(&cluster.brokers[0])?;
        let addresses = poll(LIMIT, PAUSE, "all brokers have registered", || {
            Ok(Some(topics.brokers()?).filter(|addresses| addresses.len() == cluster.brokers.len()))
        })?;
        Ok(Self { cluster, addresses })
    }
}

impl Drop for Started {
    /// Kills the brokers: their data is not used again, and a clean stop of Kafka takes up to a minute.
    fn drop(&mut self) {
        self.cluster.brokers.iter_mut().for_each(|broker| broker.kill_if_running());
    }
}
