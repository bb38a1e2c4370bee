//! Divides the file descriptors between the broker's own needs and the connections of clients.
//!
//! *Which core*: any; pure.
//!
//! Open segment files may use half of the descriptors that the broker reserves, divided among the shards, but at most
//! 8,192 per GiB of memory.

/// For the files of logs, however many those are: at least this many, and this part of a high limit.
const FOR_LOGS: u64 = 16 << 10;
const FOR_LOGS_PART: u64 = 8;
/// For a shard's rings, its journals, and the files of a flush cycle.
const FOR_A_SHARD: u64 = 160;
/// For a shard's journals, barrier file and checkpoint in each further data directory.
const FOR_A_DIRECTORY: u64 = 8;

/// The descriptors that a broker with `shards` and `dirs` data directories needs itself. `peers` has the number of shards
/// of each other broker.
pub fn descriptors_needed(shards: usize, dirs: usize, peers: impl Iterator<Item = u32>) -> u64 {
    let shards = shards as u64;
    // With equal counts, a partition is on the same shard of both brokers. Otherwise any two shards may share one.
    let pairs = |peer: u64| if peer == shards { shards } else { shards * peer };
    FOR_LOGS
        + shards * (FOR_A_SHARD + (dirs as u64 - 1) * FOR_A_DIRECTORY)
        + peers.map(|peer| 2 * pairs(peer.into())).sum::<u64>()
}

/// Maximum number of client connections if the process may have `open_files_max` open files and sockets. Clients get at
/// least half of them.
pub fn connections_max(open_files_max: u64, needed: u64) -> usize {
    let needed = needed + (open_files_max / FOR_LOGS_PART).saturating_sub(FOR_LOGS);
    usize::try_from(open_files_max - needed.min(open_files_max / 2)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_broker_keeps_the_descriptors_that_it_needs_but_at_most_half() {
        let connections = [0, 300, 1024, 65_536, 524_288].map(|open_files_max| connections_max(open_files_max, 20_000));
        assert_eq!(connections, [0, 150, 512, 45_536, 455_136]);
    }

    #[test]
    fn the_need_grows_with_the_shards_and_their_replication_streams() {
        let needed = |shards, peers: &[u32]| descriptors_needed(shards, 1, peers.iter().copied());
        assert_eq!(descriptors_needed(63, 12, [].into_iter()) - needed(63, &[]), 63 * 11 * 8);
        assert_eq!((needed(1, &[]), needed(63, &[])), (16_544, 26_464));
        assert_eq!(needed(63, &[63, 63]) - needed(63, &[]), 4 * 63);
        assert_eq!(needed(63, &[63, 64]) - needed(63, &[]), 2 * 63 + 2 * 4_032);
    }
}
