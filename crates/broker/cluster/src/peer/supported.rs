//! The inter-broker protocol versions and the metadata levels that a build supports. They are announced in the hello.
//!
//! *Which core*: any.
//! *Invariants*: a connection uses the newest protocol version that both ends support, so that the brokers of a cluster
//! can be upgraded one at a time. [`metadata::request::wire`] says how controller requests change.
//!
//! | protocol version | adds |
//! |---|---|
//! | 1 | the first release; its hellos do not say what it supports |
//! | 2 | followers report what they have deleted; brokers can ask for other leaders while their disk does not work |
//! | 3 | leaders report followers that have lost records; brokers can request the topic of committed offsets |
//! | 4 | followers can object to a truncation, and report a disk at its limit; leaders can step down, and say which tombstones all replicas have; replicas repair each other; brokers declare their defaults, join and leave; a broker answers a hello that names no broker id (DNS discovery); followers serve consumers |
//! | 5 | brokers report on themselves for the status page, and pass on changes of users, ACLs and quotas |
//! | 6 | brokers can request the topic of transactions |
//! | 7 | members tell each other their statuses; leaders pass on the producers of deleted batches; the requests and fields of metadata level 9 |
//! | 8 | a leader's frame leaves large batches to their own CRCs; the requests and fields of tiered storage |
//! | 9 | the requests and fields of metadata level 10 |
//! | 10 | leaders load and store the progress of share groups, and tell coordinators the offsets of their logs |
//! | 11 | leaders tell coordinators where a share group begins |
//! | 12 | followers grant the windows of replication streams |
//! | 13 | heartbeats name the followers to which replication has stalled, and ask to shed leaderships |
//! | 14 | heartbeats warn of slow and stalled disks, and their replies advise; brokers report each disk, and ask for sizes and for the time; a former leader asks its successor which records are committed |

use model::level;

/// The first protocol version in which followers report their log start offset.
pub const TELLS_LOG_START: u32 = 2;
/// The first protocol version in which leaders say which tombstones may go.
pub const TELLS_TOMBSTONES: u32 = 4;
/// The first protocol version in which brokers can ask to join.
pub(crate) const JOINS: u32 = 4;
/// The first protocol version in which followers say that their disks are at their limits.
pub const TELLS_FULL: u32 = 4;
/// The first protocol version in which followers serve consumers.
pub const TELLS_READS: u32 = 4;
/// The first protocol version in which members tell each other their statuses.
pub(crate) const TELLS_STATUS: u32 = 7;
/// The first protocol version in which leaders pass on what they remember of deleted batches.
pub const TELLS_PRODUCERS: u32 = 7;
/// The first protocol version in which the CRC of a leader's frame leaves out the records of large batches.
pub(crate) const TRUSTS_BATCH_CRCS: u32 = 8;
/// The first protocol version in which followers grant the windows of replication streams.
pub const GRANTS_WINDOWS: u32 = 12;

const NEWEST_VERSION: u32 = 14;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Supported {
    pub oldest_version: u32,
    pub newest_version: u32,
    pub metadata_level: u32,
    /// The broker's memory, which limits the partitions of its cluster. Only the metadata core announces it.
    pub memory_bytes: Option<u64>,
    /// Whether the broker keeps the metadata level from rising by itself.
    pub holds_upgrade: bool,
}

impl Supported {
    pub const OURS: Supported = Supported {
        oldest_version: 1,
        newest_version: NEWEST_VERSION,
        metadata_level: level::NEWEST,
        memory_bytes: None,
        holds_upgrade: false,
    };
    /// What the first release supports.
    pub const FIRST: Supported = Supported { newest_version: 1, metadata_level: level::FIRST, ..Supported::OURS };

    /// The version for a connection with this peer; `None`: there is none that both support.
    pub fn version_with(&self, peer: &Supported) -> Option<u32> {
        let newest = self.newest_version.min(peer.newest_version);
        (newest >= self.oldest_version.max(peer.oldest_version)).then_some(newest)
    }

    /// The error message for a peer that has no protocol version in common with this build.
    pub(crate) fn mismatch(&self, peer: &Supported) -> String {
        let Supported { oldest_version: oldest, newest_version: newest, .. } = self;
        let (peer_oldest, peer_newest) = (peer.oldest_version, peer.newest_version);
        format!("protocol versions {oldest} to {newest} here, {peer_oldest} to {peer_newest} there: none in common")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_choose_the_newest_version_that_both_speak() {
        let speaks = |oldest_version, newest_version| Supported { oldest_version, newest_version, ..Supported::FIRST };
        for (one, other, chosen) in [
            (speaks(1, 2), speaks(1, 1), Some(1)),
            (speaks(1, 2), speaks(2, 5), Some(2)),
            (speaks(3, 4), speaks(1, 2), None),
        ] {
            assert_eq!(one.version_with(&other), chosen);
            assert_eq!(other.version_with(&one), chosen);
        }
        assert_eq!(Supported::OURS.version_with(&Supported::FIRST), Some(1), "the first release can be upgraded");
    }
}
