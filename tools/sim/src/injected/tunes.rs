//! The settings with which a mix aims at a bug.

use storage::disk::FaultOn;

use crate::mix::{ImportMix, Mix, SNAPSHOT_ENTRIES, Sizes, Tiered, TopicMix};
use crate::operator::Slip;
use crate::world::MS;

pub(super) fn as_drawn(_: &mut Mix) {}

/// Many crashes, each followed by a restart at once.
pub(super) fn quickly(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max) = (300, 50);
}

/// Several logs share a journal, whose files are often reused.
pub(super) fn on_one_busy_shard(mix: &mut Mix) {
    (mix.shards, mix.strike_pause_ms) = (1..=1, 1_000);
    (mix.records.partitions, mix.records.pause_ms_max, mix.records.sizes) = (3, 50, Sizes::Small);
}

pub(super) fn beside_a_quiet_topic(mix: &mut Mix) {
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (1, 0, 0);
    (mix.faults_ms, mix.strike_pause_ms, mix.down_ms_max) = (40_000, 5_000, 200);
}

pub(super) fn deleting_by_mistake(mix: &mut Mix) {
    (mix.faults_ms, mix.slips) = (4_000, vec![Slip::DeletedTopic]);
}

pub(super) fn in_blocks(mix: &mut Mix) {
    mix.records.sizes = Sizes::Blocks;
}

/// Logs fill and delete many segments between two crashes.
pub(super) fn reusing_segments(mix: &mut Mix) {
    in_blocks(mix);
    (mix.strike_pause_ms, mix.down_ms_max, mix.faults_ms, mix.audit_pause_ms) = (10_000, 50, 30_000, 1_000);
    (mix.records.partitions, mix.records.pause_ms_max) = (1, 200);
    mix.set("log.retention.check.interval.ms", "500");
    mix.records.set("internal.segment.bytes", &[32_768]);
    mix.records.set("retention.bytes", &[65_536]);
    mix.records.set("segment.ms", &[i64::MAX]);
}

/// Writes are so slow that most crashes interrupt one.
pub(super) fn during_writes(mix: &mut Mix) {
    quickly(mix);
    in_blocks(mix);
    mix.disk.write_ns = MS..=20 * MS;
    mix.records.pause_ms_max = 50;
}

/// For bugs that leave records on too few disks only for a moment.
pub(super) fn audited_often(mix: &mut Mix) {
    (mix.audit_pause_ms, mix.strike_pause_ms) = (500, 1_000);
}

pub(super) fn needing_every_replica(mix: &mut Mix) {
    (mix.audit_pause_ms, mix.strike_pause_ms, mix.down_ms_max, mix.min_insync_replicas) = (500, 4_000, 3_000, 3);
}

/// Connections break while their batches wait for a disk.
pub(super) fn retrying_often(mix: &mut Mix) {
    (mix.audit_pause_ms, mix.strike_pause_ms, mix.records.consumers) = (300, 300, 0);
}

/// Compactions follow each other closely, and tombstones go as soon as they may. The plain topic is nearly idle.
pub(super) fn compacting_eagerly(mix: &mut Mix) {
    mix.set("log.cleaner.backoff.ms", "100");
    mix.set("log.cleaner.io.max.bytes.per.second", "1000000");
    mix.set("log.cleaner.dedupe.buffer.size", "1000000");
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (1, 0, 0);
    (mix.table.partitions, mix.table.pause_ms_max, mix.table.sizes) = (1, 300, Sizes::Small);
    (mix.faults_ms, mix.table.live_keys) = (30_000, 10);
    mix.table.set("cleanup.policy", &["compact"]);
    mix.table.set("internal.segment.bytes", &[4_000]);
    for name in ["min.cleanable.dirty.ratio", "delete.retention.ms", "min.compaction.lag.ms"] {
        mix.table.set(name, &[0]);
    }
}

/// After a restart, the batches in memory begin in the middle of a segment.
pub(super) fn compacting_between_restarts(mix: &mut Mix) {
    compacting_eagerly(mix);
    (mix.strike_pause_ms, mix.down_ms_max) = (3_000, 200);
}

/// A compaction ends while the log's maintenance is busy, and the next one takes long to flush its segment.
pub(super) fn behind_slow_maintenance(mix: &mut Mix) {
    compacting_eagerly(mix);
    mix.table.set("internal.segment.bytes", &[1_000_000]);
    mix.table.set("segment.ms", &[400]);
    (mix.strike_pause_ms, mix.audit_pause_ms, mix.disk.flush_ns) = (15_000, 50, 50 * MS..=150 * MS);
}

/// DeleteRecords removes the first of the many segments that one slow compaction merges, and leaves the others.
pub(super) fn with_slow_compactions(mix: &mut Mix) {
    compacting_eagerly(mix);
    mix.set("log.cleaner.io.max.bytes.per.second", "30000");
    (mix.shards, mix.table.deleted_at_once_max) = (1..=1, 8);
    mix.table.set("cleanup.policy", &["compact,delete"]);
    mix.table.set("internal.segment.bytes", &[1_000_000]);
    mix.table.set("segment.ms", &[400]);
}

/// Some flush cycles use the journal, and others write to the same positions in the segment itself.
pub(super) fn beside_the_journal(mix: &mut Mix) {
    (mix.shards, mix.records.partitions, mix.records.plain_producers) = (1..=1, 6, 6);
    (mix.strike_pause_ms, mix.audit_pause_ms, mix.records.pause_ms_max) = (2_000, 300, 400);
    mix.records.set("segment.ms", &[i64::MAX]);
}

/// Leaders change while a follower lacks records that were written with acks=1.
pub(super) fn with_unreplicated_records(mix: &mut Mix) {
    audited_often(mix);
    (mix.records.partitions, mix.records.idempotent_producers, mix.records.plain_producers) = (3, 0, 3);
    mix.records.consumers = 2;
}

/// The last write of a short run is often torn, and no producer retries it.
pub(super) fn tearing_writes(mix: &mut Mix) {
    in_blocks(mix);
    (mix.strike_pause_ms, mix.down_ms_max, mix.fails_after_restart) =
        (300, 200, Some((FaultOn::Write, "/partitions/")));
    (mix.shards, mix.records.partitions, mix.records.consumers) = (1..=1, 1, 0);
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.last_batches) = (0, 6, 0);
    (mix.faults_ms, mix.records.pause_ms_max, mix.disk.write_ns) = (2_000, 20, 5 * MS..=20 * MS);
}

/// A leader is cut off shortly before the producers finish, so that nothing overwrites what it must truncate.
pub(super) fn without_writes_after_truncation(mix: &mut Mix) {
    (mix.records.partitions, mix.records.idempotent_producers, mix.records.plain_producers) = (3, 0, 3);
    (mix.strike_pause_ms, mix.records.pause_ms_max, mix.records.consumers) = (16_500, 200, 0);
    mix.records.last_batches = 0;
}

/// All voters start at about the same time, again and again. The topic is nearly idle.
pub(super) fn with_many_elections(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max, mix.audit_pause_ms) = (1_000, 2, 1_000);
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (1, 0, 0);
    mix.disk.flush_ns = 10 * MS..=50 * MS;
}

/// Whichever broker is struck, it leads a partition that takes records with acks=1.
pub(super) fn on_every_broker(mix: &mut Mix) {
    (mix.records.partitions, mix.records.plain_producers, mix.strike_pause_ms) = (3, 3, 4_000);
}

pub(super) fn leaving_slow_followers_out(mix: &mut Mix) {
    on_every_broker(mix);
    mix.set("replica.lag.slow.ms", "20");
}

/// A producer that need not wait for the slow disk fills segments several times as fast as that disk begins them.
pub(super) fn outrunning_a_slow_disk(mix: &mut Mix) {
    (mix.shards, mix.records.partitions, mix.records.idempotent_producers) = (1..=1, 2, 2);
    (mix.records.pause_ms_max, mix.records.consumers, mix.disk.sync_dir_ns) = (80, 0, 3 * MS..=3 * MS);
    mix.records.set("internal.segment.bytes", &[2_000]);
}

pub(super) fn every_second(mix: &mut Mix) {
    mix.strike_pause_ms = 1_000;
}

/// A broker is in sync again before the next fault.
pub(super) fn with_time_to_recover(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max, mix.records.partitions) = (3_000, 2_000, 3);
    mix.records.set("segment.ms", &[i64::MAX]);
}

pub(super) fn with_a_topic_without_placement(mix: &mut Mix) {
    with_time_to_recover(mix);
    mix.records.set(metadata::image::PLACEMENT, &[""]);
}

/// Makes faults rare, so that brokers run for long. This exposes leaks, which every restart would undo.
pub(super) fn with_rare_faults(mix: &mut Mix) {
    mix.strike_pause_ms = mix.faults_ms / 2;
}

/// For bugs that the next flush repairs.
pub(super) fn audited_between_flushes(mix: &mut Mix) {
    (mix.audit_pause_ms, mix.disk.flush_ns, mix.strike_pause_ms, mix.down_ms_max) = (50, 20 * MS..=40 * MS, 4_000, 200);
    (mix.records.pause_ms_max, mix.records.consumers) = (200, 0);
}

/// The topic is nearly idle.
pub(super) fn with_many_snapshots(mix: &mut Mix) {
    mix.set(SNAPSHOT_ENTRIES, "10");
    (mix.strike_pause_ms, mix.down_ms_max, mix.records.pause_ms_max, mix.records.consumers) = (2_000, 200, 500, 0);
}

pub(super) fn with_one_copy(mix: &mut Mix) {
    mix.min_insync_replicas = 1;
}

pub(super) fn with_safe_reads(mix: &mut Mix) {
    mix.set("follower.read.policy", "safe");
    (mix.strike_pause_ms, mix.records.partitions, mix.records.consumers) = (4_000, 3, 0);
}

pub(super) fn reading_from_lagging_followers(mix: &mut Mix) {
    with_safe_reads(mix);
    (mix.strike_pause_ms, mix.records.pause_ms_max) = (1_000, 200);
    mix.records.set("replica.placement", &["east:3,west:2:async"]);
}

/// The controller is in the east, and fences the leaders when the link is cut.
pub(super) fn led_in_the_west(mix: &mut Mix) {
    mix.strike_pause_ms = 4_000;
    mix.records.set("replica.placement", &["west:2,east:2:async"]);
}

/// Every broker restarts, and leads again.
pub(super) fn with_changing_leaders(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max, mix.records.partitions) = (1_500, 200, 3);
}

pub(super) fn restoring_a_voter(mix: &mut Mix) {
    (mix.slips, mix.faults_ms, mix.audit_pause_ms) = (vec![Slip::RestoredVoter], 4_000, 1_000);
}

/// Each partition needs a plain producer, because the restored broker refuses the sequences of the others.
pub(super) fn hiding_a_restore(mix: &mut Mix) {
    (mix.slips, mix.faults_ms) = (vec![Slip::HiddenRestore], 4_000);
    (mix.records.plain_producers, mix.records.pause_ms_max) = (3, 100);
}

pub(super) fn filling_disks(mix: &mut Mix) {
    (mix.slips, mix.faults_ms, mix.records.consumers) = (vec![Slip::FullDisks], 3_000, 0);
}

/// The east is lost soon, and only the west's asynchronous replicas are left.
pub(super) fn failing_over(mix: &mut Mix) {
    (mix.slips, mix.faults_ms, mix.distance_ms) = (vec![Slip::Failover], 4_000, 1);
    mix.records.set("replica.placement", &["east:3,west:2:async"]);
}

/// A short run with little else than transactions.
pub(super) fn transacting(mix: &mut Mix) {
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (0, 0, 0);
    (mix.payments.idempotent_producers, mix.payments.pause_ms_max) = (0, 200);
    (mix.faults_ms, mix.strike_pause_ms, mix.down_ms_max) = (10_000, 1_000, 200);
}

pub(super) fn in_version<const VERSION: u8>(mix: &mut Mix) {
    transacting(mix);
    mix.transaction_versions = [VERSION; 3];
}

/// Transactions stay prepared for long.
pub(super) fn with_slow_markers(mix: &mut Mix) {
    transacting(mix);
    (mix.disk.flush_ns, mix.payments.pause_ms_max) = (20 * MS..=40 * MS, 20);
}

/// One disk loses an outcome and the other keeps a marker. The transaction then times out.
pub(super) fn on_two_disks(mix: &mut Mix) {
    in_version::<2>(mix);
    mix.set("log.dirs", "/data,/more");
    (mix.shards, mix.payments.pause_ms_max, mix.transaction_timeouts_ms) = (1..=1, 1, &[300]);
    (mix.faults_ms, mix.down_ms_max) = (20_000, 600);
}

/// A coordinator needs no other broker to decide, so it also sends markers while it is cut off.
pub(super) fn with_lone_coordinators(mix: &mut Mix) {
    transacting(mix);
    mix.set("transaction.state.log.num.partitions", "3");
    mix.set("transaction.state.log.replication.factor", "1");
    mix.set("transaction.state.log.min.isr", "1");
    (mix.faults_ms, mix.strike_pause_ms, mix.payments.pause_ms_max) = (20_000, 3_000, 20);
}

/// The answer to a commit is faster than its markers.
pub(super) fn with_distant_coordinators(mix: &mut Mix) {
    transacting(mix);
    (mix.distance_ms, mix.payments.pause_ms_max) = (50, 20);
}

/// Transactions write keys, and compactions follow each other closely.
pub(super) fn compacting_transactions(mix: &mut Mix) {
    compacting_eagerly(mix);
    mix.payments = TopicMix { name: mix.payments.name, is_transactional: true, partitions: 2, ..mix.table.clone() };
    mix.payments.set("internal.segment.bytes", &[2_000]);
    transacting(mix);
}

/// A replica is away for so long that the others compact the markers of its open transactions.
pub(super) fn missing_markers(mix: &mut Mix) {
    compacting_transactions(mix);
    (mix.faults_ms, mix.strike_pause_ms) = (30_000, 8_000);
}

pub(super) fn with_little_memory_for_fetches(mix: &mut Mix) {
    with_time_to_recover(mix);
    (mix.fetched_bytes_max, mix.records.sizes) = (Some(8 << 10), Sizes::Blocks);
}

/// Connections live long, and most begin on another shard than their partition's.
pub(super) fn with_connections_that_move(mix: &mut Mix) {
    with_time_to_recover(mix);
    (mix.shards, mix.strike_pause_ms) = (3..=3, 8_000);
}

/// Every connection counts as heavy.
pub(super) fn with_connections_that_spread(mix: &mut Mix) {
    with_connections_that_move(mix);
    mix.heavy_traffic_min = Some(1);
}

pub(super) fn with_a_small_pool_of_windows(mix: &mut Mix) {
    with_time_to_recover(mix);
    mix.window_bytes_max = Some(16 << 10);
}

/// A short run in which segments leave the disks as soon as they are uploaded.
pub(super) fn tiering_eagerly(mix: &mut Mix) {
    (mix.faults_ms, mix.strike_pause_ms, mix.down_ms_max) = (5_000, 3_000, 200);
    (mix.records.idempotent_producers, mix.records.plain_producers) = (1, 0);
    mix.set("remote.log.manager.task.interval.ms", "200");
    mix.set("remote.log.delete.delay.ms", "2000");
    for topic in [&mut mix.records, &mut mix.payments] {
        topic.tiered = Tiered::Always;
        topic.set("remote.storage.enable", &[true]);
        topic.set("internal.segment.bytes", &[2_000]);
        topic.set("local.retention.bytes", &[1]);
    }
}

/// Audits fall between an upload and its commit.
pub(super) fn evicting_before_slow_commits(mix: &mut Mix) {
    tiering_eagerly(mix);
    (mix.audit_pause_ms, mix.disk.flush_ns) = (100, 20 * MS..=40 * MS);
    mix.records.set("local.retention.bytes", &[4_000]);
}

pub(super) fn electing_a_stale_leader(mix: &mut Mix) {
    tiering_eagerly(mix);
    (mix.slips, mix.faults_ms, mix.records.consumers) = (vec![Slip::StaleLeader], 3_000, 0);
}

pub(super) fn rehearsing(mix: &mut Mix) {
    electing_a_stale_leader(mix);
    (mix.slips, mix.records.pause_ms_max) = (vec![Slip::Rehearsal], 400);
}

/// No consumer has brought the blocks into memory when the store fails.
pub(super) fn with_cold_uploads(mix: &mut Mix) {
    tiering_eagerly(mix);
    (mix.faults_ms, mix.strike_pause_ms, mix.records.consumers, mix.records.pause_ms_max) = (9_000, 4_000, 0, 200);
}

pub(super) fn tiering_transactions(mix: &mut Mix) {
    tiering_eagerly(mix);
    transacting(mix);
}

/// A short take-over of one partition, and little else.
pub(super) fn importing(mix: &mut Mix) {
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (0, 0, 0);
    (mix.imported.partitions, mix.imported.idempotent_producers, mix.imported.last_batches) = (1, 2, 2);
    (mix.faults_ms, mix.strike_pause_ms, mix.audit_pause_ms) = (4_000, 1_000, 1_000);
    let import = import_of(mix);
    (import.source_ms, import.down_ms_max, import.moves_start, import.loses_tail) = (3_000, 200, false, false);
}

fn import_of(mix: &mut Mix) -> &mut ImportMix {
    mix.imported.import.as_mut().expect("the topic is imported")
}

pub(super) fn with_two_copiers(mix: &mut Mix) {
    importing(mix);
    import_of(mix).copiers = 2;
}

pub(super) fn with_a_lost_tail(mix: &mut Mix) {
    importing(mix);
    import_of(mix).loses_tail = true;
}

/// The copier is down for longer than the source keeps tombstones.
pub(super) fn with_a_late_copier(mix: &mut Mix) {
    importing(mix);
    (mix.faults_ms, mix.imported.is_compacted) = (12_000, true);
    let import = import_of(mix);
    (import.source_ms, import.down_ms_max, import.copiers) = (12_000, 10_000, 1);
    import.delete_retention_ms = Some(500);
}

/// The members of the other group need their topic.
pub(super) fn moving_a_group(mix: &mut Mix) {
    importing(mix);
    mix.records.idempotent_producers = 1;
    let import = import_of(mix);
    (import.down_ms_max, import.copiers) = (5_000, 1);
}

/// One shard learns of the promotion long after the partition's shard.
pub(super) fn promoting_between_stalls(mix: &mut Mix) {
    importing(mix);
    (mix.shards, mix.strike_pause_ms, mix.faults_ms) = (3..=3, 250, 3_000);
    (mix.imported.idempotent_producers, mix.imported.consumers, mix.audit_pause_ms) = (4, 0, 3_000);
    import_of(mix).source_ms = 1_000;
}

/// Audits fall between the last import and its flush.
pub(super) fn promoting_before_slow_flushes(mix: &mut Mix) {
    importing(mix);
    (mix.audit_pause_ms, mix.disk.flush_ns, mix.faults_ms) = (100, 50 * MS..=150 * MS, 9_000);
    import_of(mix).source_ms = 7_000;
}

/// All members of the share group work on one partition.
pub(super) fn queueing(mix: &mut Mix) {
    (mix.records.partitions, mix.records.idempotent_producers, mix.records.consumers) = (1, 1, 0);
    (mix.faults_ms, mix.strike_pause_ms, mix.down_ms_max, mix.queue.is_reset) = (10_000, 2_000, 50, false);
    mix.queue.is_slow = false;
    mix.queue.begins_at_end = false;
}

pub(super) fn queueing_large_batches(mix: &mut Mix) {
    queueing(mix);
    mix.faults_ms = 3_000;
    mix.records.sizes = Sizes::Mixed;
    mix.queue.is_slow = true;
}

pub(super) fn queueing_from_the_end(mix: &mut Mix) {
    queueing(mix);
    mix.faults_ms = 3_000;
    mix.queue.begins_at_end = true;
}

pub(super) fn queueing_before_slow_flushes(mix: &mut Mix) {
    queueing(mix);
    (mix.faults_ms, mix.strike_pause_ms, mix.disk.flush_ns) = (20_000, 1_000, 20 * MS..=40 * MS);
    (mix.shards, mix.records.plain_producers, mix.records.pause_ms_max) = (1..=1, 0, 50);
}

pub(super) fn queueing_transactions(mix: &mut Mix) {
    queueing(mix);
    mix.queue.topic = mix.payments.name;
}

/// Whichever broker loses the controller, it leads a partition with a backlog.
pub(super) fn queueing_behind_a_firewall(mix: &mut Mix) {
    queueing(mix);
    (mix.records.partitions, mix.records.idempotent_producers, mix.records.plain_producers) = (3, 3, 0);
    (mix.shards, mix.records.pause_ms_max, mix.queue.is_slow) = (1..=1, 300, true);
    (mix.slips, mix.faults_ms, mix.strike_pause_ms) = (vec![Slip::Firewall], 4_000, 5_000);
    mix.set("offsets.topic.num.partitions", "1");
}

pub(super) fn losing_queued_records(mix: &mut Mix) {
    queueing(mix);
    (mix.slips, mix.faults_ms, mix.strike_pause_ms) = (vec![Slip::LossyQueue], 3_000, 4_000);
    (mix.shards, mix.records.plain_producers, mix.records.pause_ms_max) = (1..=1, 0, 1_000);
}

/// The slip comes before any other fault, and the clients do little.
pub(super) fn with_only(mix: &mut Mix, slip: Slip) {
    (mix.slips, mix.faults_ms, mix.strike_pause_ms) = (vec![slip], 3_000, 4_000);
    (mix.records.consumers, mix.records.pause_ms_max) = (0, 1_000);
}

pub(super) fn with_sick_brokers(mix: &mut Mix) {
    with_only(mix, Slip::SickBrokers);
}

pub(super) fn with_a_flapping_link(mix: &mut Mix) {
    with_only(mix, Slip::FlappingLink);
}

pub(super) fn with_a_gap_in_the_network(mix: &mut Mix) {
    with_only(mix, Slip::NetworkGap);
}

pub(super) fn with_overloaded_disks(mix: &mut Mix) {
    with_only(mix, Slip::Overload);
}

pub(super) fn with_a_pause_of_all_disks(mix: &mut Mix) {
    with_only(mix, Slip::DiskPause);
}
