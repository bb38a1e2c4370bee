//! The load under which a cluster is changed: a plain topic and a compacted one, each with a producer and a consumer.

use super::{Topic, advance};
use crate::support::cluster::Cluster;
use crate::support::load::create_topic;
use crate::support::pump::Pump;
use crate::support::reader::Reader;

pub(super) struct Load {
    pub(super) pump: Pump,
    reader: Reader,
    table: [Topic; 1],
}

impl Load {
    /// Creates the topics `plain`, with this many partitions, and `table`.
    pub(super) fn start(cluster: &Cluster, partitions: usize, seed: u64) -> Load {
        let bootstrap = cluster.bootstrap();
        create_topic(&bootstrap, "plain", partitions as i32, &[("segment.bytes", "1048576")]);
        let pump = Pump::start(&bootstrap, "plain", partitions, seed);
        let reader = Reader::start(&bootstrap, "plain", partitions);
        let mut load = Load { pump, reader, table: [Topic::start(&bootstrap, "table", "compact", seed ^ 1)] };
        advance(&load.table, 150);
        load.advance();
        load
    }

    /// Waits until every client has got further.
    pub(super) fn advance(&mut self) {
        self.pump.advance_each(50);
        advance(&self.table, 50);
        let [table] = &mut self.table;
        table.await_commits();
        table.member.check_committed();
    }

    /// Stops the producers, and waits for the consumers. Returns `table`, and the end offsets of `plain`.
    pub(super) fn finish(self, cluster: &Cluster) -> (Topic, Vec<i64>) {
        let ([mut table], ends) = (self.table, self.pump.finish());
        self.reader.await_all(&ends);
        table.finish(&cluster.bootstrap());
        (table, ends)
    }
}
