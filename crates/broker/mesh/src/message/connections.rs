//! How a client's connection reaches a shard, and when another shard takes it over.
//!
//! *Not here*: when a connection asks to move, and how it moves (`api::connection::moves`).

use model::ShardId;

pub struct ClientConnection {
    pub accepted: net::stream::Accepted,
    /// An index into the listeners of the settings.
    pub listener: usize,
    /// What it brings from its former shard, which only `api::connection` can read. `None` for a new connection.
    pub moving: Option<Box<dyn std::any::Any + Send>>,
}

#[derive(Clone, Copy)]
pub struct Destination {
    pub shard: ShardId,
    pub reason: MoveReason,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MoveReason {
    /// The connection mostly uses the partitions of the other shard.
    Partitions,
    /// The connection is heavy, and shares its shard with other heavy ones.
    Crowding,
}

/// Asks a shard whether it takes a connection.
#[derive(Clone, Copy)]
pub struct MoveQuestion {
    pub reason: MoveReason,
    /// The connection's part of the `heavy_traffic` of its shard.
    pub heavy_traffic: usize,
    pub from: CoreLoad,
}

#[derive(Clone, Copy)]
pub struct CoreLoad {
    pub connections: usize,
    /// The traffic of the shard's heavy connections, in bytes a second.
    pub heavy_traffic: usize,
    /// The part of the time in which its thread runs.
    pub busy: f64,
}

impl MoveQuestion {
    /// Whether a shard with this load should take the connection.
    pub fn suits(self, to: CoreLoad) -> bool {
        let MoveQuestion { reason, heavy_traffic, from } = self;
        let part_of_traffic = heavy_traffic as f64 / from.heavy_traffic.max(1) as f64;
        let busy_after = to.busy + from.busy * part_of_traffic.max(1.0 / from.connections.max(1) as f64);
        let is_no_busier = busy_after <= from.busy + 0.1;
        match reason {
            MoveReason::Partitions => {
                keeps_counts_even(from.connections, to.connections) && (is_no_busier || busy_after <= 0.8)
            }
            MoveReason::Crowding => {
                is_no_busier && spreads_traffic(heavy_traffic, from.heavy_traffic, to.heavy_traffic)
            }
        }
    }
}

/// Whether a connection may move between shards with these numbers of connections, whose load may rise later.
pub fn keeps_counts_even(from: usize, to: usize) -> bool {
    to <= from + from / 4 + 1
}

/// Whether the shard that takes a connection stays well below the traffic that the other has now. The margin keeps loads
/// that vary from sending connections back and forth.
pub fn spreads_traffic(of_connection: usize, from: usize, to: usize) -> bool {
    let after = to + of_connection;
    of_connection > 0 && after + after / 4 <= from
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loads are given as connections, heavy traffic and busy time.
    fn moves(reason: MoveReason, heavy_traffic: usize, from: (usize, usize, f64), to: (usize, usize, f64)) -> bool {
        let load = |(connections, heavy_traffic, busy)| CoreLoad { connections, heavy_traffic, busy };
        MoveQuestion { reason, heavy_traffic, from: load(from) }.suits(load(to))
    }

    #[test]
    fn a_move_to_its_partitions_makes_no_shard_the_bottleneck() {
        let moves = |traffic, from, to| moves(MoveReason::Partitions, traffic, from, to);
        assert!(moves(0, (1, 0, 0.3), (1, 0, 0.3)));
        assert!(moves(0, (16, 0, 1.0), (16, 0, 1.0)), "busy shards exchange connections, which relieves both");
        assert!(!moves(0, (1, 0, 0.9), (0, 0, 0.5)), "this producer needs two cores");
        assert!(!moves(100, (50, 100, 0.6), (50, 100, 0.6)), "so does this one, among quiet connections");
        assert!(!moves(0, (8, 0, 0.2), (8, 0, 0.9)));
        assert!(!moves(0, (8, 0, 0.0), (12, 0, 0.0)), "its load may rise later");
    }

    #[test]
    fn a_heavy_connection_leaves_only_for_a_shard_with_much_less_work() {
        let moves = |traffic, from, to| moves(MoveReason::Crowding, traffic, from, to);
        assert!(moves(100, (2, 200, 0.4), (50, 0, 0.0)), "quiet connections do not count");
        assert!(moves(100, (3, 300, 0.9), (1, 100, 0.3)));
        assert!(!moves(100, (1, 100, 0.9), (0, 0, 0.0)), "it is alone already");
        assert!(!moves(100, (2, 200, 0.4), (1, 100, 0.2)), "the shards would only swap their loads");
        assert!(!moves(100, (20, 2000, 0.5), (17, 1700, 0.4)), "loads vary by that much");
        assert!(!moves(100, (2, 200, 0.4), (0, 0, 0.7)), "the other shard is busy with its partitions");
    }
}
