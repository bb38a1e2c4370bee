//! The inter-broker protocol versions and the metadata levels that a build supports. They are announced in the hello.
//!
//! *Which core*: any.
//! *Invariants*: a connection uses the newest protocol version that both ends support, so that the brokers of a cluster
//! can be upgraded one at a time. [`metadata::request::wire`] says how controller requests change.
//!
//! | protocol version | adds |
//! |---|---|
//! | 13 | the oldest that this build speaks |
//! | 14 | heartbeats warn of slow and stalled disks, and their replies advise; brokers report each disk, and ask for sizes and for the time; a former leader asks its successor which records are committed |

use metadata::request::wire::OLDEST_VERSION;
use model::level;

/// The first protocol version of the builds that raise old metadata, and do not serve with it.
const RAISES_OLD_METADATA: u32 = 14;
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
        oldest_version: OLDEST_VERSION,
        newest_version: NEWEST_VERSION,
        metadata_level: level::NEWEST,
        memory_bytes: None,
        holds_upgrade: false,
    };

    pub(crate) fn serves_old_levels(&self) -> bool {
        self.newest_version < RAISES_OLD_METADATA
    }

    /// The version for a connection with this peer; `None`: there is none that both support.
    pub fn version_with(&self, peer: &Supported) -> Option<u32> {
        let newest = self.newest_version.min(peer.newest_version);
        (newest >= self.oldest_version.max(peer.oldest_version)).then_some(newest)
    }

    /// The error message for a peer that has no protocol version in common with this build.
    pub(crate) fn mismatch(&self, peer: &Supported) -> String {
        let Supported { oldest_version: oldest, newest_version: newest, .. } = self;
        let (peer_oldest, peer_newest) = (peer.oldest_version, peer.newest_version);
        format!(
            "protocol versions {oldest} to {newest} here, {peer_oldest} to {peer_newest} there: none in common. Stop all \
             brokers for this upgrade; see docs/reference/releases.md"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_choose_the_newest_version_that_both_speak() {
        let speaks = |oldest_version, newest_version| Supported { oldest_version, newest_version, ..Supported::OURS };
        for (one, other, chosen) in [
            (speaks(1, 2), speaks(1, 1), Some(1)),
            (speaks(1, 2), speaks(2, 5), Some(2)),
            (speaks(3, 4), speaks(1, 2), None),
        ] {
            assert_eq!(one.version_with(&other), chosen);
            assert_eq!(other.version_with(&one), chosen);
        }
    }
}
