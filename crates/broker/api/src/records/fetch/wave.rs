//! Divides the byte limit of a fetch response between its partitions, so that all shards can read at the same time. A
//! *wave* is a set of partitions that are read together. Pure.
//!
//! *Invariants*: earlier partitions get their room first. Clients and sessions rotate them, so none is starved (KIP-74).
//! *Why* there may be several waves: the size of a read from disk is known only afterwards. The room that it has not
//! needed goes to the next partitions.

use mesh::message::Unread;
use smallvec::SmallVec;

/// A read from disk takes a page of the cache, however little it returns.
const PAGE_BYTES: usize = storage::log::PAGE_BYTES as usize;

/// A partition that has records for the consumer.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    /// The partition's index in the list of partitions that the fetch reads.
    pub(super) index: usize,
    pub(super) bytes_max: usize,
    pub(super) unread: Unread,
}

/// Takes the partitions of the next wave from `waiting`, at least one, and lowers their limits to their part of `room`.
/// With `is_first`, the first one may exceed its limit by a batch.
pub(super) fn next(waiting: &mut &[Wanted], room: usize, is_first: bool) -> SmallVec<Wanted, 4> {
    // Leave room for records that have arrived since the shards were asked.
    let slack = room / (2 * waiting.len());
    let (mut wave, mut free) = (SmallVec::new(), room);
    while let Some((&wanted, rest)) = waiting.split_first() {
        let (size, cost_min) = match wanted.unread {
            Unread::InMemory { bytes } => (bytes + slack, 0),
            Unread::OnDisk { bytes_max } => (bytes_max.saturating_add(slack), bytes_max.min(PAGE_BYTES)),
        };
        let bytes_max = size.min(wanted.bytes_max);
        let cost = if is_first && wave.is_empty() { size } else { bytes_max.max(cost_min) };
        if cost > free && !wave.is_empty() {
            break;
        }
        wave.push(Wanted { bytes_max: bytes_max.min(free), ..wanted });
        (*waiting, free) = (rest, free.saturating_sub(cost));
    }
    wave
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const LONG: Unread = Unread::OnDisk { bytes_max: 1 << 30 };

    fn limits(count: usize, bytes_max: usize, unread: Unread, room: usize, is_first: bool) -> Vec<usize> {
        let waiting = vec![Wanted { index: 0, bytes_max, unread }; count];
        next(&mut &waiting[..], room, is_first).iter().map(|wanted| wanted.bytes_max).collect()
    }

    #[test]
    fn a_consumer_at_the_ends_of_many_logs_needs_one_wave() {
        assert_eq!(limits(1_024, MIB, Unread::InMemory { bytes: 4_000 }, 8 * MIB, true), [4_000 + 4_096; 1_024]);
        assert_eq!(limits(300, MIB, Unread::OnDisk { bytes_max: 170 }, MIB, true).len(), 300);
    }

    #[test]
    fn a_first_batch_of_unknown_size_may_take_all_room() {
        assert_eq!(limits(9, MIB, LONG, 4 * MIB, true), [MIB]);
        assert_eq!(limits(9, MIB, LONG, 4 * MIB, false), [MIB; 4]);
        assert_eq!(limits(9, MIB, LONG, 1_000, false), [1_000]);
    }

    #[test]
    fn tiny_limits_do_not_multiply_the_reads_from_disk() {
        assert_eq!(limits(30_000, 1, LONG, MIB, false), [1; 4]);
    }
}
