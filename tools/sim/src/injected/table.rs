//! One row for each bug that can be injected: its name, how to inject it, the mix that aims at it, and the checkers
//! that must notice it.

use super::Bug;
use crate::check::Checker::*;
use crate::mix::Feature::*;
use crate::mix::{Aim, GroupProtocol, Mix, SNAPSHOT_ENTRIES, Sizes, TopicMix};
use crate::nemesis::Strike::*;
use crate::world::MS;
use storage::disk::FaultOn;

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        name: "skip-flush",
        inject: |faults| faults.skip_flush = true,
        aim: Aim { features: &[], strikes: &[Power], tune: quickly },
        checkers: &[InSync, OneValue, Sequence, Offsets],
    },
    Bug {
        name: "forget-barrier",
        inject: |faults| faults.forget_barrier = true,
        aim: Aim { features: &[], strikes: &[Power], tune: on_one_busy_shard },
        checkers: &[InSync, OneValue, Sequence, Offsets],
    },
    Bug {
        name: "take-over-early",
        inject: |faults| faults.take_over_early = true,
        aim: Aim { features: &[], strikes: &[Kill], tune: during_writes },
        checkers: &[InSync, OneValue, Sequence, Offsets],
    },
    Bug {
        name: "never-probe-connections",
        inject: |faults| faults.never_probe = true,
        aim: Aim { features: &[Cluster, LoneFault], strikes: &[LongCut], tune: on_every_broker },
        checkers: &[EqualReplicas],
    },
    Bug {
        name: "keep-leading-without-disk",
        inject: |faults| faults.broker.keep_leading_without_disk = true,
        aim: Aim { features: &[Cluster, LoneFault, TinySegments], strikes: &[LongFillDisk], tune: as_drawn },
        checkers: &[Availability],
    },
    Bug {
        name: "refill-drained-brokers",
        inject: |faults| faults.broker.refill_drained_brokers = true,
        aim: Aim { features: &[Cluster, Balance], strikes: &[Kill], tune: with_time_to_recover },
        checkers: &[OneHistory, Balanced],
    },
    Bug {
        name: "session-drops-unread",
        inject: |faults| faults.broker.session_drops_unread = true,
        aim: Aim { features: &[FetchSessions], strikes: &[Kill], tune: with_time_to_recover },
        checkers: &[ReaderEnds],
    },
    Bug {
        name: "confirm-without-read-index",
        inject: |faults| faults.broker.confirm_without_read_index = true,
        aim: Aim { features: &[Cluster, FollowerReads], strikes: &[LongIsolate], tune: with_safe_reads },
        checkers: &[FreshReads],
    },
    Bug {
        name: "read-before-confirmed-offset",
        inject: |faults| faults.broker.read_before_confirmed_offset = true,
        aim: Aim { features: &[Cluster, FollowerReads, Sites], strikes: &[Delay], tune: with_safe_reads },
        checkers: &[FreshReads],
    },
    Bug {
        name: "elect-asynchronous",
        inject: |faults| faults.broker.elect_asynchronous = true,
        aim: Aim { features: &[Cluster, Sites], strikes: &[CutSites], tune: led_in_the_west },
        checkers: &[OneHistory, InSync, OneValue],
    },
    Bug {
        name: "trust-partial-answer",
        inject: |faults| faults.broker.trust_partial_answer = true,
        aim: Aim { features: &[Cluster, Dns], strikes: &[HideNames], tune: as_drawn },
        checkers: &[OneHistory],
    },
    Bug {
        name: "snapshot-without-acls",
        inject: |faults| faults.broker.snapshot_without_acls = true,
        aim: Aim { features: &[Security], strikes: &[Kill], tune: with_many_snapshots },
        checkers: &[Access],
    },
    Bug {
        name: "keep-deleted-acls",
        inject: |faults| faults.broker.keep_deleted_acls = true,
        aim: Aim { features: &[Security], strikes: &[Kill], tune: with_many_snapshots },
        checkers: &[Access],
    },
    Bug {
        name: "acknowledge-early",
        inject: |faults| faults.broker.log.acknowledge_early = true,
        aim: Aim { features: &[SlowFlushes], strikes: &[Power], tune: quickly },
        checkers: &[InSync, OneValue, Sequence, Offsets],
    },
    Bug {
        name: "keep-torn-tail",
        inject: |faults| faults.broker.log.keep_torn_tail = true,
        aim: Aim { features: &[SlowFlushes], strikes: &[Power], tune: tearing_writes },
        checkers: &[CleanTail],
    },
    Bug {
        name: "forget-producers",
        inject: |faults| faults.broker.log.forget_producers = true,
        aim: Aim { features: &[SlowFlushes], strikes: &[Kill], tune: on_one_busy_shard },
        checkers: &[Sequence],
    },
    Bug {
        name: "release-journal-early",
        inject: |faults| faults.broker.log.release_journal_early = true,
        aim: Aim { features: &[SlowFlushes], strikes: &[Power], tune: on_one_busy_shard },
        checkers: &[InSync, OneValue, Sequence, Offsets],
    },
    Bug {
        name: "skip-replay",
        inject: |faults| faults.broker.log.skip_replay = true,
        aim: Aim { features: &[SlowFlushes], strikes: &[Power], tune: on_one_busy_shard },
        checkers: &[InSync, OneValue, Sequence, Offsets],
    },
    Bug {
        name: "replay-what-was-cut",
        inject: |faults| faults.broker.log.replay_what_was_cut = true,
        aim: Aim { features: &[Cluster, SlowFlushes], strikes: &[Isolate], tune: beside_the_journal },
        checkers: &[InSync, EqualReplicas, OneValue],
    },
    Bug {
        name: "keep-cut-tail",
        inject: |faults| faults.broker.log.keep_tail_on_truncation = true,
        aim: Aim { features: &[Cluster, LoneFault], strikes: &[LongIsolate], tune: without_writes_after_truncation },
        checkers: &[EqualReplicas],
    },
    Bug {
        name: "serve-unreplicated",
        inject: |faults| faults.broker.serve_unreplicated = true,
        aim: Aim { features: &[Cluster], strikes: &[Isolate], tune: as_drawn },
        checkers: &[Offsets],
    },
    Bug {
        name: "acknowledge-unflushed",
        inject: |faults| faults.broker.acknowledge_unflushed = true,
        aim: Aim { features: &[Cluster, SlowFlushes], strikes: &[SlowDisk, StallDisk], tune: audited_often },
        checkers: &[InSync, EnoughCopies],
    },
    Bug {
        name: "skip-truncation",
        inject: |faults| faults.broker.skip_truncation = true,
        aim: Aim { features: &[Cluster, LoneFault], strikes: &[LongIsolate], tune: on_every_broker },
        checkers: &[InSync, EqualReplicas, OneValue],
    },
    Bug {
        name: "cut-to-high-watermark",
        inject: |faults| faults.broker.cut_to_high_watermark = true,
        aim: Aim { features: &[Cluster, SlowFlushes], strikes: &[PowerOfAll], tune: audited_between_flushes },
        checkers: &[InSync, EnoughCopies, OneValue],
    },
    Bug {
        name: "act-on-unconfirmed-shrink",
        inject: |faults| faults.broker.act_on_unconfirmed_shrink = true,
        aim: Aim { features: &[Cluster], strikes: &[LongIsolate], tune: with_one_copy },
        checkers: &[InSync, OneValue],
    },
    Bug {
        name: "expand-early",
        inject: |faults| faults.broker.expand_early = true,
        aim: Aim { features: &[Cluster, SlowFlushes], strikes: &[Kill], tune: every_second },
        checkers: &[InSync],
    },
    Bug {
        name: "lead-from-log-end",
        inject: |faults| faults.broker.lead_from_log_end = true,
        aim: Aim { features: &[Cluster], strikes: &[Kill, StallDisk], tune: with_unreplicated_records },
        checkers: &[InSync, EnoughCopies, OneValue],
    },
    Bug {
        name: "ignore-min-insync",
        inject: |faults| faults.broker.ignore_min_insync = true,
        aim: Aim { features: &[Cluster], strikes: &[StallDisk, FillDisk], tune: audited_often },
        checkers: &[EnoughCopies, InSync],
    },
    Bug {
        name: "answer-duplicates-at-once",
        inject: |faults| faults.broker.answer_duplicates_at_once = true,
        aim: Aim { features: &[Cluster], strikes: &[Isolate], tune: audited_often },
        checkers: &[InSync, EnoughCopies, OneValue],
    },
    Bug {
        name: "forget-unrecorded-epochs",
        inject: |faults| faults.broker.forget_unrecorded_epochs = true,
        aim: Aim { features: &[Cluster], strikes: &[BreakEpochJournals], tune: with_time_to_recover },
        checkers: &[LeaderEpochs],
    },
    Bug {
        name: "unclean-election",
        inject: |faults| faults.broker.unclean_election = true,
        aim: Aim { features: &[Cluster], strikes: &[Kill, Isolate], tune: every_second },
        checkers: &[OneHistory, OneValue, InSync],
    },
    Bug {
        name: "stay-eligible",
        inject: |faults| faults.broker.stay_eligible = true,
        aim: Aim { features: &[Cluster], strikes: &[Absence], tune: as_drawn },
        checkers: &[InSync],
    },
    Bug {
        name: "complete-reassignment-early",
        inject: |faults| faults.broker.complete_reassignment_early = true,
        aim: Aim { features: &[Cluster, Reassignment], strikes: &[Absence], tune: as_drawn },
        checkers: &[EnoughCopies],
    },
    Bug {
        name: "trust-new-directory",
        inject: |faults| faults.broker.trust_new_directory = true,
        aim: Aim { features: &[Cluster, LostDisk], strikes: &[PowerOfAll], tune: on_every_broker },
        checkers: &[InSync, EnoughCopies, OneValue],
    },
    Bug {
        name: "promote-in-name-only",
        inject: |faults| faults.broker.promote_in_name_only = true,
        aim: Aim { features: &[Cluster, Growth, ConfigChanges], strikes: &[Isolate], tune: audited_often },
        checkers: &[OneHistory],
    },
    Bug {
        name: "keep-slow-replica-out",
        inject: |faults| faults.broker.keep_slow_replica_out = true,
        aim: Aim { features: &[Cluster, LoneFault], strikes: &[LongSlowDisk], tune: on_every_broker },
        checkers: &[EqualReplicas],
    },
    Bug {
        name: "vote-twice",
        inject: |faults| faults.broker.vote_twice = true,
        aim: Aim { features: &[Cluster], strikes: &[PowerOfAll, Delay], tune: with_many_elections },
        checkers: &[OneHistory],
    },
    Bug {
        name: "send-before-flush",
        inject: |faults| faults.broker.send_before_flush = true,
        aim: Aim { features: &[Cluster, ConfigChanges], strikes: &[StallDisk, Isolate], tune: audited_often },
        checkers: &[OneHistory],
    },
    Bug {
        name: "find-deleted-records",
        inject: |faults| faults.broker.find_deleted_records = true,
        aim: Aim { features: &[DeleteRecords], strikes: &[Reset], tune: as_drawn },
        checkers: &[ByTime],
    },
    Bug {
        name: "compact-latest",
        inject: |faults| faults.broker.log.compact_latest = true,
        aim: Aim { features: &[Compaction, TinySegments], strikes: &[Reset], tune: compacting_eagerly },
        checkers: &[NewestValue],
    },
    Bug {
        name: "answer-commits-early",
        inject: |faults| faults.broker.answer_commits_early = true,
        aim: Aim { features: &[Cluster, Groups], strikes: &[Isolate], tune: every_second },
        checkers: &[CommittedOffsets, OneOwner],
    },
    Bug {
        name: "take-any-commit",
        inject: |faults| faults.broker.take_any_commit = true,
        aim: Aim { features: &[Groups], strikes: &[Reset], tune: as_drawn },
        checkers: &[CommittedOffsets],
    },
    Bug {
        name: "assign-before-revoke",
        inject: |faults| faults.broker.assign_before_revoke = true,
        aim: Aim { features: &[Groups], strikes: &[Reset], tune: |mix| mix.group_protocol = GroupProtocol::Consumer },
        checkers: &[OneOwner, CommittedOffsets],
    },
    Bug {
        name: "install-unfinished-segment",
        inject: |faults| faults.broker.log.install_unfinished_segment = true,
        aim: Aim { features: &[Compaction, SlowFlushes], strikes: &[Power], tune: behind_slow_maintenance },
        checkers: &[NewestValue, InSync],
    },
    Bug {
        name: "compact-past-discarded",
        inject: |faults| faults.broker.log.compact_past_discarded = true,
        aim: Aim { features: &[Compaction, DeleteRecords], strikes: &[Reset], tune: with_slow_compactions },
        checkers: &[DeletedKeys],
    },
    Bug {
        name: "stop-reads-at-memory",
        inject: |faults| faults.broker.log.stop_reads_at_memory = true,
        aim: Aim { features: &[Compaction, TinySegments], strikes: &[Kill], tune: compacting_between_restarts },
        checkers: &[ReaderEnds],
    },
    Bug {
        name: "expire-tombstones-alone",
        inject: |faults| faults.broker.log.expire_tombstones_alone = true,
        aim: Aim { features: &[Cluster, Compaction, TinySegments], strikes: &[Absence], tune: compacting_eagerly },
        checkers: &[DeletedKeys],
    },
    Bug {
        name: "trust-restored-directory",
        inject: |faults| faults.broker.trust_restored_directory = true,
        aim: Aim { features: &[Cluster, Restore], strikes: &[Reset], tune: audited_often },
        checkers: &[InSync, EnoughCopies, OneValue],
    },
    Bug {
        name: "hide-lost-directory",
        inject: |faults| faults.broker.hide_lost_directory = true,
        aim: Aim {
            features: &[Cluster, SeveralDirectories, LostDirectory],
            strikes: &[PowerOfAll],
            tune: on_every_broker,
        },
        checkers: &[InSync, EnoughCopies, OneValue],
    },
    Bug {
        name: "drop-damaged-batches",
        inject: |faults| faults.broker.log.drop_damaged_batches = true,
        aim: Aim { features: &[Cluster, BitRot, TinySegments], strikes: &[Rot], tune: every_second },
        checkers: &[InSync, Offsets],
    },
    Bug {
        name: "scrub-only-leaders",
        inject: |faults| faults.broker.scrub_only_leaders = true,
        aim: Aim { features: &[Cluster, BitRot, TinySegments], strikes: &[Rot], tune: every_second },
        checkers: &[Repaired],
    },
    Bug {
        name: "trust-first-segment",
        inject: |faults| faults.broker.trust_first_segment = true,
        aim: Aim { features: &[Cluster, BitRot, TinySegments], strikes: &[RemoveOldest], tune: every_second },
        checkers: &[Repaired, crate::check::Checker::Retention],
    },
    Bug {
        name: "no-markers-after-load",
        inject: |faults| faults.broker.no_markers_after_load = true,
        aim: Aim { features: &[Transactions, SlowFlushes], strikes: &[Kill], tune: with_slow_markers },
        checkers: &[TransactionsEnd, Progress],
    },
    Bug {
        name: "send-markers-early",
        inject: |faults| faults.broker.send_markers_early = true,
        aim: Aim { features: &[Transactions, SeveralDirectories], strikes: &[StallDisk, Power], tune: on_two_disks },
        checkers: &[WholeTransactions, CommittedView, ExactlyOnce],
    },
    Bug {
        name: "keep-producer-epoch",
        inject: |faults| faults.broker.keep_producer_epoch = true,
        aim: Aim { features: &[Transactions], strikes: &[Reset], tune: in_version::<2> },
        checkers: &[AbortedReads, WholeTransactions, CommittedView],
    },
    Bug {
        name: "skip-verification",
        inject: |faults| faults.broker.skip_verification = true,
        aim: Aim { features: &[Transactions], strikes: &[Reset], tune: in_version::<1> },
        checkers: &[AbortedReads, CommittedView, TransactionsEnd],
    },
    Bug {
        name: "ignore-require-stable",
        inject: |faults| faults.broker.ignore_require_stable = true,
        aim: Aim { features: &[Cluster, Sites, Transactions], strikes: &[Reset], tune: with_distant_coordinators },
        checkers: &[ExactlyOnce],
    },
    Bug {
        name: "lose-abort-entries",
        inject: |faults| faults.broker.log.lose_abort_entries = true,
        aim: Aim { features: &[Transactions], strikes: &[Kill], tune: transacting },
        checkers: &[AbortedReads, WholeTransactions],
    },
    Bug {
        name: "evict-open-transactions",
        inject: |faults| faults.broker.log.evict_open_transactions = true,
        aim: Aim { features: &[Transactions, TinySegments], strikes: &[Reset], tune: transacting },
        checkers: &[AbortedReads, WholeTransactions],
    },
    Bug {
        name: "keep-transaction-closed",
        inject: |faults| faults.broker.log.keep_transaction_closed = true,
        aim: Aim {
            features: &[Cluster, Transactions, FollowerReads],
            strikes: &[Isolate],
            tune: with_lone_coordinators,
        },
        checkers: &[AbortedReads, WholeTransactions, TransactionsEnd],
    },
    Bug {
        name: "let-aborted-supersede",
        inject: |faults| faults.broker.log.let_aborted_supersede = true,
        aim: Aim { features: &[Transactions, TinySegments], strikes: &[Reset], tune: compacting_transactions },
        checkers: &[NewestValue],
    },
    Bug {
        name: "remove-markers-early",
        inject: |faults| faults.broker.log.remove_markers_early = true,
        aim: Aim { features: &[Cluster, Transactions, TinySegments], strikes: &[Absence], tune: missing_markers },
        checkers: &[CommittedView, AbortedReads, WholeTransactions, NewestValue],
    },
];

fn as_drawn(_: &mut Mix) {}

/// Many crashes, each followed by a restart at once.
fn quickly(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max) = (300, 50);
}

/// Several logs share a journal, whose files are often reused.
fn on_one_busy_shard(mix: &mut Mix) {
    (mix.shards, mix.strike_pause_ms) = (1..=1, 1_000);
    (mix.records.partitions, mix.records.pause_ms_max, mix.records.sizes) = (3, 50, Sizes::Small);
}

fn in_blocks(mix: &mut Mix) {
    mix.records.sizes = Sizes::Blocks;
}

/// Writes are so slow that most crashes interrupt one.
fn during_writes(mix: &mut Mix) {
    quickly(mix);
    in_blocks(mix);
    mix.disk.write_ns = MS..=20 * MS;
    mix.records.pause_ms_max = 50;
}

/// For bugs that leave records on too few disks only for a moment.
fn audited_often(mix: &mut Mix) {
    (mix.audit_pause_ms, mix.strike_pause_ms) = (500, 1_000);
}

/// Compactions follow each other closely, and tombstones go as soon as they may. The plain topic is nearly idle.
fn compacting_eagerly(mix: &mut Mix) {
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
fn compacting_between_restarts(mix: &mut Mix) {
    compacting_eagerly(mix);
    (mix.strike_pause_ms, mix.down_ms_max) = (3_000, 200);
}

/// A compaction ends while the log's maintenance is busy, and the next one takes long to flush its segment.
fn behind_slow_maintenance(mix: &mut Mix) {
    compacting_eagerly(mix);
    mix.table.set("internal.segment.bytes", &[1_000_000]);
    mix.table.set("segment.ms", &[400]);
    (mix.strike_pause_ms, mix.audit_pause_ms, mix.disk.flush_ns) = (15_000, 50, 50 * MS..=150 * MS);
}

/// DeleteRecords removes the first of the many segments that one slow compaction merges, and leaves the others.
fn with_slow_compactions(mix: &mut Mix) {
    compacting_eagerly(mix);
    mix.set("log.cleaner.io.max.bytes.per.second", "30000");
    (mix.shards, mix.table.deleted_at_once_max) = (1..=1, 8);
    mix.table.set("cleanup.policy", &["compact,delete"]);
    mix.table.set("internal.segment.bytes", &[1_000_000]);
    mix.table.set("segment.ms", &[400]);
}

/// Some flush cycles use the journal, and others write to the same positions in the segment itself.
fn beside_the_journal(mix: &mut Mix) {
    (mix.shards, mix.records.partitions, mix.records.plain_producers) = (1..=1, 6, 6);
    (mix.strike_pause_ms, mix.audit_pause_ms, mix.records.pause_ms_max) = (2_000, 300, 400);
    mix.records.set("segment.ms", &[i64::MAX]);
}

/// Leaders change while a follower lacks records that were written with acks=1.
fn with_unreplicated_records(mix: &mut Mix) {
    audited_often(mix);
    (mix.records.partitions, mix.records.idempotent_producers, mix.records.plain_producers) = (3, 0, 3);
    mix.records.consumers = 2;
}

/// The last write of a short run is often torn, and no producer retries it.
fn tearing_writes(mix: &mut Mix) {
    in_blocks(mix);
    (mix.strike_pause_ms, mix.down_ms_max, mix.fails_after_restart) =
        (300, 200, Some((FaultOn::Write, "/partitions/")));
    (mix.shards, mix.records.partitions, mix.records.consumers) = (1..=1, 1, 0);
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.last_batches) = (0, 6, 0);
    (mix.faults_ms, mix.records.pause_ms_max, mix.disk.write_ns) = (2_000, 20, 5 * MS..=20 * MS);
}

/// A leader is cut off shortly before the producers finish, so that nothing overwrites what it must truncate.
fn without_writes_after_truncation(mix: &mut Mix) {
    (mix.records.partitions, mix.records.idempotent_producers, mix.records.plain_producers) = (3, 0, 3);
    (mix.strike_pause_ms, mix.records.pause_ms_max, mix.records.consumers) = (16_500, 200, 0);
    mix.records.last_batches = 0;
}

/// All voters start at about the same time, again and again. The topic is nearly idle.
fn with_many_elections(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max, mix.audit_pause_ms) = (1_000, 2, 1_000);
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (1, 0, 0);
    mix.disk.flush_ns = 10 * MS..=50 * MS;
}

/// Whichever broker is struck, it leads a partition that takes records with acks=1.
fn on_every_broker(mix: &mut Mix) {
    (mix.records.partitions, mix.records.plain_producers, mix.strike_pause_ms) = (3, 3, 4_000);
}

fn every_second(mix: &mut Mix) {
    mix.strike_pause_ms = 1_000;
}

/// A broker is in sync again before the next fault.
fn with_time_to_recover(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max, mix.records.partitions) = (3_000, 2_000, 3);
    mix.records.set("segment.ms", &[i64::MAX]);
}

/// For bugs that the next flush repairs.
fn audited_between_flushes(mix: &mut Mix) {
    (mix.audit_pause_ms, mix.disk.flush_ns, mix.strike_pause_ms, mix.down_ms_max) = (50, 20 * MS..=40 * MS, 4_000, 200);
    (mix.records.pause_ms_max, mix.records.consumers) = (200, 0);
}

/// The topic is nearly idle.
fn with_many_snapshots(mix: &mut Mix) {
    mix.set(SNAPSHOT_ENTRIES, "10");
    (mix.strike_pause_ms, mix.down_ms_max, mix.records.pause_ms_max, mix.records.consumers) = (2_000, 200, 500, 0);
}

fn with_one_copy(mix: &mut Mix) {
    mix.min_insync_replicas = 1;
}

fn with_safe_reads(mix: &mut Mix) {
    mix.set("follower.read.policy", "safe");
    (mix.strike_pause_ms, mix.records.partitions, mix.records.consumers) = (4_000, 3, 0);
}

/// The controller is in the east, and fences the leaders when the link is cut.
fn led_in_the_west(mix: &mut Mix) {
    mix.strike_pause_ms = 4_000;
    mix.records.set("replica.placement", &["west:2,east:2:async"]);
}

/// A short run with little else than transactions.
fn transacting(mix: &mut Mix) {
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (0, 0, 0);
    (mix.payments.idempotent_producers, mix.payments.pause_ms_max) = (0, 200);
    (mix.faults_ms, mix.strike_pause_ms, mix.down_ms_max) = (10_000, 1_000, 200);
}

fn in_version<const VERSION: u8>(mix: &mut Mix) {
    transacting(mix);
    mix.transaction_versions = [VERSION; 3];
}

/// Transactions stay prepared for long.
fn with_slow_markers(mix: &mut Mix) {
    transacting(mix);
    (mix.disk.flush_ns, mix.payments.pause_ms_max) = (20 * MS..=40 * MS, 20);
}

/// One disk loses an outcome and the other keeps a marker. The transaction then times out.
fn on_two_disks(mix: &mut Mix) {
    in_version::<2>(mix);
    mix.set("log.dirs", "/data,/more");
    (mix.shards, mix.payments.pause_ms_max, mix.transaction_timeouts_ms) = (1..=1, 1, &[300]);
    (mix.faults_ms, mix.down_ms_max) = (20_000, 600);
}

/// A coordinator needs no other broker to decide, so it also sends markers while it is cut off.
fn with_lone_coordinators(mix: &mut Mix) {
    transacting(mix);
    mix.set("transaction.state.log.num.partitions", "3");
    mix.set("transaction.state.log.replication.factor", "1");
    mix.set("transaction.state.log.min.isr", "1");
    (mix.faults_ms, mix.strike_pause_ms, mix.payments.pause_ms_max) = (20_000, 3_000, 20);
}

/// The answer to a commit is faster than its markers.
fn with_distant_coordinators(mix: &mut Mix) {
    transacting(mix);
    (mix.distance_ms, mix.payments.pause_ms_max) = (50, 20);
}

/// Transactions write keys, and compactions follow each other closely.
fn compacting_transactions(mix: &mut Mix) {
    compacting_eagerly(mix);
    mix.payments = TopicMix { name: mix.payments.name, is_transactional: true, partitions: 2, ..mix.table.clone() };
    mix.payments.set("internal.segment.bytes", &[2_000]);
    transacting(mix);
}

/// A replica is away for so long that the others compact the markers of its open transactions.
fn missing_markers(mix: &mut Mix) {
    compacting_transactions(mix);
    (mix.faults_ms, mix.strike_pause_ms) = (30_000, 8_000);
}
