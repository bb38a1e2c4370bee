//! The features that a mix may have, and which of them need or exclude each other.

use std::collections::BTreeSet;
use std::fmt;

use clap::ValueEnum;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::Constraints;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Feature {
    /// Three or five brokers instead of one.
    Cluster,
    /// A compacted topic beside the plain one.
    Compaction,
    /// Retention by time or size that deletes within seconds.
    Retention,
    /// Consumers send DeleteRecords.
    DeleteRecords,
    /// Topic configs change while the topics are in use.
    ConfigChanges,
    /// A consumer group, and offsets that are committed without one.
    Groups,
    /// Consumers begin each read in a fetch session.
    FetchSessions,
    /// A topic is deleted, created again and undeleted, under clients that keep running.
    TopicDeletion,
    /// Segments of a few batches.
    TinySegments,
    /// Flushes of files take milliseconds.
    SlowFlushes,
    /// Flushes of directories take up to 200 ms.
    SlowDirectoryFlushes,
    /// Brokers stay down for longer than tombstones are kept.
    LongAbsences,
    /// One broker of a cluster gets an older copy of its data directory.
    Restore,
    /// Brokers have two data directories, on two disks. The second disk may fail as a whole.
    SeveralDirectories,
    /// One broker of a cluster gets a new, empty second disk.
    LostDirectory,
    /// Replicas move, also to more or fewer brokers; moves are replaced, cancelled and throttled.
    Reassignment,
    /// One broker of a cluster gets a new, empty disk for its metadata, and joins again.
    LostDisk,
    /// One of three brokers, or three of five, create the cluster. The others join during the faults.
    Growth,
    /// Brokers gain and lose votes.
    VoterChanges,
    /// The balancer moves replicas: brokers are drained, are down for too long, and get their share back.
    Balance,
    /// Consumers with racks read from followers.
    FollowerReads,
    /// Five brokers in two distant sites. Placements and the active site change, and the link is cut.
    Sites,
    /// Brokers find each other by DNS, whose answers are partial or missing at times.
    Dns,
    /// Bits flip in the sealed segments of a cluster.
    BitRot,
    /// Brokers have an authorizer and a listener with SASL. Users and ACLs come and go, and snapshots are frequent.
    Security,
    /// A cluster of three gets a single fault, and must stay available.
    LoneFault,
    /// All brokers restart when the clients have written everything.
    FinalRestart,
    /// A topic with transactional producers and read_committed consumers.
    Transactions,
    /// All clients have quotas, and one tries to exceed its own.
    Tenant,
    /// One broker of a cluster starts or restarts with other settings, which would delete more.
    OtherSettings,
    /// After the faults, the operator of a cluster makes a few slips.
    CarelessOperator,
    /// Topics keep their older records in a store, which has faults of its own.
    Tiering,
    /// A topic is copied from a model of Kafka with the same offsets, and promoted.
    Import,
    /// A share group works on one of the topics.
    Queues,
    /// Producers compress their batches, and the topic of ordinary records may have a `compression.type` of its own.
    Compression,
}

/// These draw from the operator's dice.
const OF_OPERATOR: [Feature; 2] = [Feature::OtherSettings, Feature::CarelessOperator];
/// The features that are switched on by the random generator of share groups, and not by the main one.
const DRAWN_WITH_QUEUE_DICE: [Feature; 2] = [Feature::Queues, Feature::Compression];

/// The features with which a broker loses records that it has flushed.
pub(super) const LOSSES: [Feature; 3] = [Feature::Restore, Feature::LostDirectory, Feature::LostDisk];

impl Feature {
    /// The share of the seeds that draw this feature.
    fn share(self) -> f64 {
        match self {
            Feature::Cluster | Feature::Compaction => 0.6,
            Feature::TinySegments | Feature::FinalRestart => 0.5,
            Feature::LoneFault | Feature::Dns | Feature::Compression => 0.15,
            Feature::Sites | Feature::CarelessOperator => 0.2,
            Feature::LostDisk | Feature::Growth | Feature::VoterChanges | Feature::Import => 0.25,
            _ => 0.3,
        }
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no feature is hidden").get_name())
    }
}

pub(super) fn draw_features(
    [dice, operator_dice, tiering_dice, import_dice, queue_dice]: [&mut SmallRng; 5],
    Constraints { with, without, aim, .. }: &Constraints,
) -> BTreeSet<Feature> {
    let all = Feature::value_variants().iter().copied();
    let is_drawn = |feature: &Feature| match OF_OPERATOR.contains(feature) {
        true => operator_dice.random_bool(feature.share()),
        false if *feature == Feature::Tiering => tiering_dice.random_bool(feature.share()),
        false if *feature == Feature::Import => import_dice.random_bool(feature.share()),
        false if DRAWN_WITH_QUEUE_DICE.contains(feature) => queue_dice.random_bool(feature.share()),
        false => dice.random_bool(feature.share()),
    };
    let mut features: BTreeSet<Feature> = all.filter(is_drawn).collect();
    if let Some(aim) = aim {
        features = aim.features.iter().copied().collect();
    }
    features.retain(|feature| !without.contains(feature));
    let of_clusters = [
        Feature::FollowerReads,
        Feature::Sites,
        Feature::Dns,
        Feature::Balance,
        Feature::BitRot,
        Feature::LostDisk,
        Feature::Growth,
        Feature::VoterChanges,
        Feature::Restore,
        Feature::LostDirectory,
        Feature::Reassignment,
        Feature::LoneFault,
        Feature::OtherSettings,
        Feature::CarelessOperator,
    ];
    if with.iter().any(|feature| of_clusters.contains(feature)) {
        features.insert(Feature::Cluster);
    }
    features.extend(with);
    // Only sealed segments rot.
    if features.contains(&Feature::BitRot) && !without.contains(&Feature::TinySegments) && dice.random_bool(0.8) {
        features.insert(Feature::TinySegments);
    }
    if !features.contains(&Feature::Cluster) {
        features.retain(|feature| !of_clusters.contains(feature));
    }
    // These would be further faults.
    let not_lone = [
        Feature::Sites,
        Feature::Dns,
        Feature::Reassignment,
        Feature::BitRot,
        Feature::LostDisk,
        Feature::Growth,
        Feature::VoterChanges,
        Feature::Balance,
        Feature::Restore,
        Feature::LostDirectory,
        Feature::LongAbsences,
        Feature::SlowDirectoryFlushes,
    ];
    if with.iter().any(|feature| not_lone.contains(feature)) {
        features.remove(&Feature::LoneFault);
    }
    if features.contains(&Feature::LoneFault) {
        features.retain(|feature| !not_lone.contains(feature));
    }
    if with.contains(&Feature::LostDirectory) || !without.contains(&Feature::SeveralDirectories) {
        features.extend(features.contains(&Feature::LostDirectory).then_some(Feature::SeveralDirectories));
    } else {
        features.remove(&Feature::LostDirectory);
    }
    features
}
