//! The mix of a run: which features it uses, with which settings, under which faults. Every seed draws its own.
//!
//! *Why* each seed leaves out about half of the features and most kinds of faults (swarm testing): some bugs need
//! several features together, and others need many faults of the same two kinds, which a run with everything would
//! dilute.

mod display;
mod feature;
mod import;
mod queue;
mod tiering;
mod topic;

pub(crate) use feature::Feature;
pub(crate) use import::{ImportMix, SOURCE_NAME};
pub(crate) use queue::{LOCK_NS, QueueMix};
pub(crate) use tiering::Tiered;
pub(crate) use topic::{RECORD_AGE_MS, Sizes, TopicMix};

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use clap::ValueEnum;
use metadata::image::PLACEMENT;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use records::batch::Compression;
use storage::disk::{FaultOn, SimDiskOptions};

use crate::nemesis::{self, Strike};
use crate::operator::Slip;
use crate::world::MS;
use feature::{LOSSES, draw_features};

/// With [`Feature::Sites`], this many brokers are in the east: the first ones.
pub(crate) const EAST_BROKERS: usize = 3;
/// With [`Feature::Sites`]. Whichever site is active, two replicas are synchronous.
pub(crate) const PLACEMENTS: [&str; 5] =
    ["east:3,west:2:async", "east:2,west:2:async", "west:2,east:2:async", "east:2,west:2", ""];

pub(crate) const SNAPSHOT_ENTRIES: &str = "metadata.log.max.entries.between.snapshots";

/// If these were in force, the broker would delete every segment of the partitions that it leads.
pub(crate) const OTHER_SETTINGS: &[(&str, &str)] = &[
    ("log.retention.ms", "1000"),
    ("log.retention.bytes", "1"),
    ("log.cleaner.delete.retention.ms", "0"),
    ("offsets.retention.minutes", "1"),
];

/// What the members of the group speak, with [`Feature::Groups`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupProtocol {
    Classic,
    /// KIP-848.
    Consumer,
    /// Both, by turns.
    Changing,
}

/// How a seed's mix is narrowed down.
#[derive(Clone, Default)]
pub(crate) struct Constraints {
    pub with: Vec<Feature>,
    pub without: Vec<Feature>,
    /// The operator makes these slips, if there are any, instead of the ones that the seed draws.
    pub slips: Vec<Slip>,
    pub aim: Option<&'static Aim>,
}

/// A mix that is chosen to hit one kind of bug. The seed still draws all settings that `tune` leaves alone.
pub(crate) struct Aim {
    /// The mix has these features, and no others.
    pub features: &'static [Feature],
    pub strikes: &'static [Strike],
    pub tune: fn(&mut Mix),
}

#[derive(Clone)]
pub(crate) struct Mix {
    features: BTreeSet<Feature>,
    pub brokers: usize,
    /// Each start of a broker draws its number of shards from this range.
    pub shards: RangeInclusive<usize>,
    /// Broker settings, in addition to those of every simulated broker.
    pub settings: Vec<(&'static str, &'static str)>,
    /// With [`Feature::OtherSettings`], the node id of the broker that gets [`OTHER_SETTINGS`].
    pub odd_broker: Option<usize>,
    pub min_insync_replicas: usize,
    /// The plain topic.
    pub records: TopicMix,
    /// The compacted topic. It exists only with [`Feature::Compaction`].
    pub table: TopicMix,
    /// The topic with transactions. It exists only with [`Feature::Transactions`].
    pub payments: TopicMix,
    /// The copy of another cluster's topic. It exists only with [`Feature::Import`].
    pub imported: TopicMix,
    /// The version of the transaction protocol, 1 or 2, of each regular transactional producer.
    pub transaction_versions: [u8; 3],
    /// While the faults last, each producer draws its timeout from these.
    pub transaction_timeouts_ms: &'static [u64],
    /// After epoch 32,766, a transactional id gets a new producer id.
    pub first_producer_epoch: i16,
    /// A budget so small that brokers forget producers between their transactions. All brokers share it.
    pub producer_bytes_max: Option<usize>,
    /// Whether each shard keeps only one file open, and has the smallest memory limits for log tails, indexes and
    /// entries of aborted transactions.
    pub has_tiny_log_limits: bool,
    /// A budget so small that fetches wait for one another.
    pub fetched_bytes_max: Option<usize>,
    /// A pool so small that replication streams compete for their windows.
    pub window_bytes_max: Option<usize>,
    /// A limit so low that ordinary connections count as heavy, and spread over the shards.
    pub heavy_traffic_min: Option<usize>,
    pub disk: SimDiskOptions,
    /// The faults to draw from; each entry is equally likely.
    pub strikes: Vec<Strike>,
    /// What the operator does after the faults, in this order.
    pub slips: Vec<Slip>,
    /// With [`Feature::Restore`]: whether the restore is hidden at an unsafe moment, rather than put off or announced.
    pub restores_recklessly: bool,
    /// How long faults are injected.
    pub faults_ms: u64,
    /// The mean time between two faults.
    pub strike_pause_ms: u64,
    /// The longest time that a crashed broker stays down, or a disk stays broken.
    pub down_ms_max: u64,
    /// An operation that fails soon after half of the restarts, and a part of its path. This exposes bugs where an
    /// interrupted recovery leaves a log in a wrong state.
    pub fails_after_restart: Option<(FaultOn, &'static str)>,
    /// Whether replicas are moved between the data directories of their brokers.
    pub moves_between_dirs: bool,
    pub group_protocol: GroupProtocol,
    /// With [`Feature::Queues`].
    pub queue: QueueMix,
    /// The codec of the producers' batches.
    pub compression: Compression,
    /// How long a packet takes from one site to the other.
    pub distance_ms: u64,
    /// The time between two examinations of the disks.
    pub audit_pause_ms: u64,
}

impl Mix {
    pub(crate) fn draw(seed: u64, constraints: &Constraints) -> Mix {
        // The world draws from the seed itself.
        let dice = &mut SmallRng::seed_from_u64(!seed);
        // With dice of their own, the operator, tiering, the import and queues leave the rest of a seed's mix as it is.
        let operator_dice = &mut SmallRng::seed_from_u64(!seed.rotate_left(32));
        let tiering_dice = &mut SmallRng::seed_from_u64(!seed.rotate_left(48));
        let import_dice = &mut SmallRng::seed_from_u64(!seed.rotate_left(16));
        let queue_dice = &mut SmallRng::seed_from_u64(!seed.rotate_left(24));
        let features = draw_features([dice, operator_dice, tiering_dice, import_dice, queue_dice], constraints);
        let has = |feature| features.contains(&feature);
        let is_cluster = has(Feature::Cluster);
        let mut mix = Mix {
            brokers: match is_cluster {
                true if has(Feature::Sites) || has(Feature::Balance) && has(Feature::Growth) => 5,
                true if has(Feature::Balance) => pick(dice, &[4, 5]),
                true if has(Feature::LoneFault) || constraints.aim.is_some() => 3,
                true if has(Feature::Reassignment) => pick(dice, &[3, 5]),
                true => pick(dice, &[3, 3, 3, 3, 5]),
                false => 1,
            },
            shards: if is_cluster { 1..=pick(dice, &[1, 2]) } else { 1..=3 },
            settings: vec![
                ("log.cleaner.backoff.ms", pick(dice, &["100", "500", "2000"])),
                ("log.cleaner.io.max.bytes.per.second", pick(dice, &["100000", "1000000", "134217728"])),
                // The smaller table holds a few dozen keys, so that a compaction takes several passes.
                ("log.cleaner.dedupe.buffer.size", pick(dice, &["4000", "134217728", "134217728"])),
                ("offsets.topic.num.partitions", pick(dice, &["1", "2"])),
            ],
            min_insync_replicas: match is_cluster {
                // With one copy, the restored directory could be the only one that had a record.
                true if LOSSES.into_iter().any(has) || constraints.aim.is_some() => 2,
                true => pick(dice, &[1, 2, 2, 2]),
                false => 1,
            },
            records: TopicMix::plain(dice, &features),
            table: TopicMix::compacted(dice, &features),
            disk: draw_disk(dice, &features),
            strikes: draw_strikes(dice, &features),
            // A busy log is compacted every 5 s, and a tombstone lasts for two compactions.
            faults_ms: if has(Feature::Compaction) { pick(dice, &[20_000, 20_000, 40_000]) } else { 20_000 },
            strike_pause_ms: match is_cluster {
                true if has(Feature::LoneFault) => 3_000,
                true => pick(dice, &[300, 1_000, 3_000]),
                false => pick(dice, &[300, 300, 1_000, 3_000]),
            },
            down_ms_max: pick(dice, &[200, 2_000, 2_000]),
            fails_after_restart: None,
            moves_between_dirs: false,
            group_protocol: GroupProtocol::Classic,
            queue: QueueMix::default(),
            compression: Compression::None,
            distance_ms: 0,
            audit_pause_ms: 2_000,
            payments: TopicMix::transactional(dice, &features),
            imported: TopicMix::imported(import_dice, &features),
            transaction_versions: [1, 2, pick(dice, &[1, 2])],
            transaction_timeouts_ms: &[300, 1_000, 3_000, 3_000],
            first_producer_epoch: pick(dice, &[0, 32_740, 32_760]),
            producer_bytes_max: None,
            has_tiny_log_limits: constraints.aim.is_none() && seed.is_multiple_of(3),
            fetched_bytes_max: (constraints.aim.is_none() && seed.is_multiple_of(4)).then_some(8 << 10),
            window_bytes_max: (constraints.aim.is_none() && seed % 5 < 2).then_some(16 << 10),
            heavy_traffic_min: (constraints.aim.is_none() && seed % 7 < 3).then_some(1),
            odd_broker: None,
            slips: Vec::new(),
            restores_recklessly: constraints.aim.is_none() && seed.is_multiple_of(2) && may_fork(&features),
            features,
        };
        if mix.has(Feature::Transactions) {
            mix.set("transaction.state.log.num.partitions", pick(dice, &["1", "2"]));
        }
        if mix.has(Feature::SeveralDirectories) {
            mix.set("log.dirs", pick(dice, &["/data,/more", "/more,/data", "/more"]));
            // Either would be a further fault.
            if !mix.has(Feature::LoneFault) && constraints.aim.is_none() {
                mix.moves_between_dirs = is_cluster && dice.random();
                mix.set("log.dir.usage.max.percent", pick(dice, &["-1", "90"]));
            }
        }
        if mix.has(Feature::Balance) {
            mix.set("balance.interval.ms", pick(dice, &["500", "3000"]));
            mix.set("balance.absence.ms", pick(dice, &["1000", "5000"]));
        } else {
            mix.set("balance.mode", "off");
        }
        if mix.table.sizes == Sizes::Mixed {
            // At a low rate, one compaction of so many bytes would take longer than a run.
            mix.set("log.cleaner.io.max.bytes.per.second", "134217728");
        }
        if mix.has(Feature::BitRot) {
            // With the longer interval, readers and starts find most of the damage.
            mix.set("log.scrub.interval.ms", pick(dice, &["2000", "20000"]));
            mix.set("log.scrub.bytes.per.second", "100000000");
        }
        if mix.has(Feature::FollowerReads) {
            mix.set("follower.read.policy", pick(dice, &["unsafe", "safe"]));
        }
        // The checker for a lost disk needs every entry of the metadata log.
        let loses_disk =
            [Feature::LostDirectory, Feature::LostDisk, Feature::Restore].into_iter().any(|it| mix.has(it));
        if mix.has(Feature::Security) && !loses_disk {
            mix.set(SNAPSHOT_ENTRIES, pick(dice, &["10", "40", "100000"]));
        }
        if mix.has(Feature::Sites) {
            mix.distance_ms = pick(dice, &[1, 20, 50]);
            [&mut mix.records, &mut mix.table, &mut mix.payments]
                .into_iter()
                .for_each(|it| it.set(PLACEMENT, &[pick(dice, &PLACEMENTS[..4])]));
            mix.imported.set(PLACEMENT, &[pick(import_dice, &PLACEMENTS[..4])]);
        }
        if mix.has(Feature::OtherSettings) {
            mix.odd_broker = Some(operator_dice.random_range(1..=mix.brokers));
        }
        if mix.has(Feature::CarelessOperator) {
            mix.slips = draw_slips(operator_dice, &mix.features, &constraints.slips);
            // A slip may take one copy away.
            mix.min_insync_replicas = 2;
        }
        if mix.has(Feature::Cluster) && !mix.has(Feature::LoneFault) && constraints.aim.is_none() {
            let slip = match seed % 23 {
                0..4 => Some(Slip::SickBrokers),
                4 => Some(Slip::FlappingLink),
                5..7 => Some(Slip::NetworkGap),
                7..9 => Some(Slip::Overload),
                9..12 => Some(Slip::DiskPause),
                12..14 => Some(Slip::WrongClock),
                14 => Some(Slip::EmptyMount),
                15 => Some(Slip::CutOffLeader),
                16..18 => Some(Slip::PlannedMoves),
                _ => None,
            };
            mix.slips.splice(..0, slip.filter(|_| constraints.slips.is_empty()));
            mix.strikes.extend(seed.is_multiple_of(5).then_some(Strike::DropLarge));
        }
        if mix.has(Feature::Tiering) {
            mix.draw_tiering(tiering_dice, import_dice);
        }
        if mix.has(Feature::Queues) {
            mix.draw_queue(queue_dice);
        }
        if mix.has(Feature::Compression) {
            mix.draw_compression(queue_dice);
        }
        if let Some(aim) = constraints.aim {
            mix.strikes = aim.strikes.to_vec();
            // The least load: an aim adds what it needs.
            (mix.records.sizes, mix.records.consumers) = (Sizes::Small, 1);
            (aim.tune)(&mut mix);
        } else if mix.strikes.contains(&Strike::BreakDisk) {
            mix.fails_after_restart = Some((pick(dice, &[FaultOn::Flush, FaultOn::Write]), "/partitions/"));
        }
        if mix.has(Feature::Groups) && constraints.aim.is_none() {
            mix.group_protocol =
                pick(dice, &[GroupProtocol::Classic, GroupProtocol::Consumer, GroupProtocol::Changing]);
        }
        let has_slow_follower = mix.strikes == [Strike::SlowDiskThenKill];
        if mix.has(Feature::Transactions) && constraints.aim.is_none() && !has_slow_follower && dice.random_ratio(1, 4)
        {
            mix.producer_bytes_max = Some(pick(dice, &[0, 2_000]));
            // Outside a transaction, the retry of a forgotten producer is stored twice.
            for topic in [&mut mix.records, &mut mix.table, &mut mix.payments, &mut mix.imported] {
                topic.idempotent_producers = 0;
            }
        }
        if mix.slips.contains(&Slip::Overload) {
            // One flush on the slowest disk may take longer than the simulator's usual limit.
            mix.set("replica.lag.time.max.ms", "10000");
        }
        if has_slow_follower {
            mix.rely_on_back_pressure();
        } else if is_cluster && constraints.aim.is_none() && dice.random_ratio(1, 3) {
            mix.set("replica.lag.slow.ms", "20");
        }
        mix
    }

    /// Some checkers need every entry of the metadata log, so their mixes have none.
    pub(crate) fn has_snapshots(&self) -> bool {
        self.settings.iter().any(|(name, _)| *name == SNAPSHOT_ENTRIES)
    }

    fn draw_compression(&mut self, dice: &mut SmallRng) {
        self.compression = pick(dice, &[Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]);
        self.records.set("compression.type", &[pick(dice, &["producer", "producer", "zstd", "uncompressed"])]);
    }

    /// Leaves out whatever rightly takes a slow follower out of the ISR: producers that do not wait for it, a lag limit
    /// below the default, and flushes that would take seconds on its disk.
    fn rely_on_back_pressure(&mut self) {
        for topic in [&mut self.records, &mut self.table, &mut self.payments, &mut self.imported] {
            topic.plain_producers = 0;
        }
        self.set("replica.lag.time.max.ms", "10000");
        self.disk.flush_ns = SimDiskOptions::default().flush_ns;
        // Long enough after the kill for `availability` to notice an outage.
        self.faults_ms = self.faults_ms.max(28_000);
    }

    pub(crate) fn may_delete_records(&self) -> bool {
        [Feature::Retention, Feature::DeleteRecords, Feature::Tiering].into_iter().any(|it| self.has(it))
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Whether one broker loses records that it has flushed.
    pub(crate) fn loses_records(&self) -> bool {
        LOSSES.into_iter().any(|loss| self.has(loss))
    }

    /// Whether drained brokers leave the cluster, and join it again.
    pub(crate) fn removes_brokers(&self) -> bool {
        self.has(Feature::Balance) && !self.loses_records()
    }

    /// How many brokers create the cluster: the first ones.
    pub(crate) fn founders(&self) -> usize {
        if self.has(Feature::Growth) { self.brokers - 2 } else { self.brokers }
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = &TopicMix> {
        let others = [
            (Feature::Compaction, &self.table),
            (Feature::Transactions, &self.payments),
            (Feature::Import, &self.imported),
        ];
        std::iter::once(&self.records).chain(others.into_iter().filter(|(it, _)| self.has(*it)).map(|(_, topic)| topic))
    }

    /// The topics of the coordinators that the clients use.
    pub(crate) fn internal_topics(&self) -> impl Iterator<Item = &'static str> {
        let has_transactions = self.has(Feature::Transactions);
        let has_groups = self.has(Feature::Groups) || self.has(Feature::Queues);
        let offsets = (has_transactions || has_groups).then_some("__consumer_offsets");
        offsets.into_iter().chain(has_transactions.then_some("__transaction_state"))
    }

    pub(crate) fn replication_factor(&self) -> i16 {
        if self.has(Feature::Sites) { -1 } else { self.brokers.min(3) as i16 }
    }

    /// The rack of the broker with this node id.
    pub(crate) fn rack(&self, broker: usize) -> Option<String> {
        let grows_into_racks = self.has(Feature::Growth) && self.brokers == 5 && !self.has(Feature::Balance);
        match self.has(Feature::Sites) {
            true => Some(format!("{}/{broker}", if broker <= EAST_BROKERS { "east" } else { "west" })),
            // The founders share a rack, so the controller moves two votes during the faults.
            false if grows_into_racks => Some(format!("rack-{}", broker.max(self.founders()))),
            false => self.has(Feature::FollowerReads).then(|| format!("rack-{broker}")),
        }
    }

    pub(crate) fn reads_safely(&self) -> bool {
        self.settings.contains(&("follower.read.policy", "safe"))
    }

    /// Replaces a broker setting.
    pub(crate) fn set(&mut self, name: &'static str, value: &'static str) {
        self.settings.retain(|(other, _)| *other != name);
        self.settings.push((name, value));
    }
}

fn draw_disk(dice: &mut SmallRng, features: &BTreeSet<Feature>) -> SimDiskOptions {
    let mut disk = SimDiskOptions::default();
    (disk.sector_bytes, disk.has_fua) = (pick(dice, &[512, 4096]), dice.random_ratio(1, 4));
    // Half of the drives commit cheaply while their flushes are fast, and a quarter have a queue that takes 128 MB/s.
    disk.commits_may_be_cheap = disk.sector_bytes == 4096;
    disk.queue_ns_per_kib = if disk.has_fua { 8_000 } else { 0 };
    if features.contains(&Feature::SlowFlushes) {
        // Flush cycles overlap, and more data accumulates for each write, so that a crash can lose more.
        disk.flush_ns = pick(dice, &[MS / 10..=10 * MS, 2 * MS..=30 * MS]);
    }
    if features.contains(&Feature::SlowDirectoryFlushes) {
        disk.sync_dir_ns = MS..=pick(dice, &[30, 200]) * MS;
    }
    disk
}

fn draw_strikes(dice: &mut SmallRng, features: &BTreeSet<Feature>) -> Vec<Strike> {
    if features.contains(&Feature::LoneFault) {
        let of_second_disk = features.contains(&Feature::SeveralDirectories) && dice.random();
        let lone: &[Strike] =
            if of_second_disk { &[Strike::FailSecondDisk, Strike::LongFillDisk] } else { &nemesis::LONE };
        return vec![pick(dice, lone)];
    }
    let is_cluster = features.contains(&Feature::Cluster);
    let mut strikes = if is_cluster { nemesis::OF_CLUSTERS.to_vec() } else { nemesis::OF_ONE_BROKER.to_vec() };
    strikes.shuffle(dice);
    strikes.truncate(dice.random_range(1..=if is_cluster { 5 } else { strikes.len() }));
    if features.contains(&Feature::SeveralDirectories) && dice.random() {
        strikes.push(Strike::FailSecondDisk);
    }
    strikes.extend(features.contains(&Feature::Sites).then_some(Strike::CutSites));
    strikes.extend(features.contains(&Feature::Dns).then_some(Strike::HideNames));
    if features.contains(&Feature::LongAbsences) {
        strikes.push(Strike::Absence);
    }
    if features.contains(&Feature::BitRot) {
        strikes.extend(vec![Strike::Rot; strikes.len()]);
        strikes.push(Strike::RemoveOldest);
    }
    if features.contains(&Feature::Retention) && !is_cluster && dice.random() {
        strikes.push(Strike::ClockByDays);
    }
    strikes
}

/// Whether the audit can follow a hidden restore. Rot may hit the last copy, and two histories would share one store.
fn may_fork(features: &BTreeSet<Feature>) -> bool {
    !features.contains(&Feature::BitRot) && !features.contains(&Feature::Tiering)
}

fn draw_slips(dice: &mut SmallRng, features: &BTreeSet<Feature>, forced: &[Slip]) -> Vec<Slip> {
    let mut slips = Slip::value_variants().to_vec();
    slips.retain(|slip| !Slip::ORDINARY.contains(slip));
    slips.retain(|slip| *slip != Slip::MissingDisk || features.contains(&Feature::SeveralDirectories));
    slips.retain(|slip| slip.needs().is_none_or(|feature| features.contains(&feature)));
    slips.retain(|slip| *slip != Slip::HiddenRestore || may_fork(features));
    slips.shuffle(dice);
    slips.truncate(dice.random_range(1..=2));
    if forced.is_empty() { slips } else { forced.to_vec() }
}

fn pick<T: Clone>(dice: &mut SmallRng, choices: &[T]) -> T {
    choices.choose(dice).expect("there is a choice").clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_two_features_meet_in_a_few_hundred_seeds() {
        let mixes: Vec<Mix> = (1..300).map(|seed| Mix::draw(seed, &Constraints::default())).collect();
        let features = || Feature::value_variants().iter().filter(|it| **it != Feature::LoneFault);
        for (one, other) in features().flat_map(|one| features().map(move |other| (*one, *other))) {
            assert!(mixes.iter().any(|mix| mix.has(one) && mix.has(other)), "{one} never meets {other}");
        }
    }

    #[test]
    fn every_feature_can_be_forced_into_the_mix_and_out_of_it() {
        for (feature, seed) in Feature::value_variants().iter().flat_map(|it| (1..50).map(move |seed| (*it, seed))) {
            assert!(Mix::draw(seed, &Constraints { with: vec![feature], ..Constraints::default() }).has(feature));
            assert!(!Mix::draw(seed, &Constraints { without: vec![feature], ..Constraints::default() }).has(feature));
        }
    }
}
