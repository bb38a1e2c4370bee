//! One row for each bug that can be injected: its name, the fields that turn it on, the mix that aims at it, and the
//! checkers that must notice it.

use super::Bug;
use super::tunes::*;
use crate::check::Checker::*;
use crate::mix::Feature::*;
use crate::mix::{Aim, GroupProtocol};
use crate::nemesis::StoreFault;
use crate::nemesis::Strike::*;
use crate::operator::Slip;

macro_rules! bugs {
    ($($name:literal: $($($field:ident).+)&+, $aim:expr, $checkers:expr;)*) => {
        pub(crate) const BUGS: &[Bug] =
            &[$(Bug { name: $name, inject: |faults| { $(faults.$($field).+ = true.into();)+ }, aim: $aim, checkers: &$checkers },)*];
    };
}

bugs! {
    "skip-flush": skip_flush,
        Aim { features: &[], strikes: &[Power], tune: quickly },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "forget-barrier": forget_barrier,
        Aim { features: &[], strikes: &[Power], tune: on_one_busy_shard },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "take-over-early": take_over_early,
        Aim { features: &[], strikes: &[Kill], tune: during_writes },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "never-probe-connections": never_probe,
        Aim { features: &[Cluster, LoneFault], strikes: &[LongCut], tune: on_every_broker },
        [EqualReplicas];
    "keep-leading-without-disk": broker.keep_leading_without_disk,
        Aim { features: &[Cluster, LoneFault, TinySegments], strikes: &[LongFillDisk], tune: as_drawn },
        [Availability];
    "keep-cut-off-leader": broker.keep_cut_off_leader,
        Aim { features: &[Cluster], strikes: &[Delay], tune: with_sick_brokers },
        [Availability];
    "forget-failures": broker.forget_failures,
        Aim { features: &[Cluster], strikes: &[Delay], tune: with_a_flapping_link },
        [Availability];
    "count-deafness": broker.count_deafness,
        Aim { features: &[Cluster], strikes: &[Delay], tune: with_a_gap_in_the_network },
        [Availability];
    "judge-stalls-by-age": broker.judge_stalls_by_age,
        Aim { features: &[Cluster], strikes: &[Delay], tune: with_overloaded_disks },
        [Availability];
    "hand-over-blindly": broker.hand_over_blindly,
        Aim { features: &[Cluster], strikes: &[Delay], tune: with_a_pause_of_all_disks },
        [Availability];
    "trust-own-clock": broker.trust_own_clock,
        Aim { features: &[Cluster], strikes: &[Delay], tune: |mix| with_only(mix, Slip::WrongClock) },
        [crate::check::Checker::Retention];
    "admit-empty-directory": broker.admit_empty_directory,
        Aim { features: &[Cluster], strikes: &[Delay], tune: |mix| with_only(mix, Slip::EmptyMount) },
        [NothingLost];
    "confirm-when-cut-off": broker.confirm_when_cut_off,
        Aim { features: &[Cluster], strikes: &[Delay], tune: |mix| with_only(mix, Slip::CutOffLeader) },
        [NothingLost];
    "refuse-at-handover": broker.refuse_at_handover,
        Aim { features: &[Cluster], strikes: &[Delay], tune: |mix| with_only(mix, Slip::PlannedMoves) },
        [Sequence];
    "refill-drained-brokers": broker.refill_drained_brokers,
        Aim { features: &[Cluster, Balance], strikes: &[Kill], tune: with_time_to_recover },
        [OneHistory, Balanced];
    "balance-across-sites": broker.balance_across_sites,
        Aim { features: &[Cluster, Sites, Balance, Growth], strikes: &[Delay], tune: with_a_topic_without_placement },
        [OneHistory];
    "keep-fetched-memory": broker.keep_fetched_memory,
        Aim { features: &[], strikes: &[Kill], tune: with_little_memory_for_fetches },
        [Progress];
    "keep-drive-budget": broker.leak_drive_budget,
        Aim { features: &[TinySegments], strikes: &[Kill], tune: with_rare_faults },
        [DriveBudget];
    "keep-copies-dirty": broker.keep_copies_dirty,
        Aim { features: &[Cluster, LoneFault], strikes: &[LongCut], tune: as_drawn },
        [EqualReplicas, Progress];
    "keep-large-window": broker.keep_large_window,
        Aim { features: &[Cluster], strikes: &[Kill], tune: with_a_small_pool_of_windows },
        [Windows];
    "move-forgets-offsets": broker.move_forgets_offsets,
        Aim { features: &[FetchSessions], strikes: &[Kill], tune: with_connections_that_spread },
        [Offsets];
    "reconnect-escapes-quota": broker.reconnect_escapes_quota,
        Aim { features: &[Tenant], strikes: &[Kill], tune: with_time_to_recover },
        [Quotas];
    "session-drops-unread": broker.session_drops_unread,
        Aim { features: &[FetchSessions], strikes: &[Kill], tune: with_time_to_recover },
        [ReaderEnds];
    "fetch-oversleeps": broker.fetch_oversleeps,
        Aim { features: &[FetchSessions], strikes: &[Kill], tune: with_time_to_recover },
        [ReaderEnds];
    "confirm-without-read-index": broker.confirm_without_read_index,
        Aim { features: &[Cluster, FollowerReads], strikes: &[LongIsolate], tune: with_safe_reads },
        [FreshReads];
    "read-before-confirmed-offset": broker.read_before_confirmed_offset,
        Aim { features: &[Cluster, FollowerReads, Sites], strikes: &[StallDisk, Delay], tune: reading_from_lagging_followers },
        [FreshReads];
    "elect-asynchronous": broker.elect_asynchronous,
        Aim { features: &[Cluster, Sites], strikes: &[CutSites], tune: led_in_the_west },
        [OneHistory, InSync, OneValue];
    "trust-partial-answer": broker.trust_partial_answer,
        Aim { features: &[Cluster, Dns], strikes: &[HideNames], tune: as_drawn },
        [OneHistory];
    "snapshot-without-acls": broker.snapshot_without_acls,
        Aim { features: &[Security], strikes: &[Kill], tune: with_many_snapshots },
        [Access];
    "keep-deleted-acls": broker.keep_deleted_acls,
        Aim { features: &[Security], strikes: &[Kill], tune: with_many_snapshots },
        [Access];
    "move-forgets-principal": broker.move_forgets_principal,
        Aim { features: &[Security], strikes: &[Kill], tune: with_connections_that_move },
        [Access];
    "acknowledge-early": broker.log.acknowledge_early,
        Aim { features: &[SlowFlushes], strikes: &[Power], tune: quickly },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "keep-torn-tail": broker.log.keep_torn_tail,
        Aim { features: &[SlowFlushes], strikes: &[Power], tune: tearing_writes },
        [CleanTail];
    "forget-producers": broker.log.forget_producers,
        Aim { features: &[SlowFlushes], strikes: &[Kill], tune: on_one_busy_shard },
        [Sequence, NoFatalError];
    "append-overtaking-batches": broker.append_overtaking_batches,
        Aim { features: &[], strikes: &[Reset], tune: quickly },
        [Sequence];
    "release-journal-early": broker.log.release_journal_early,
        Aim { features: &[SlowFlushes], strikes: &[Power], tune: on_one_busy_shard },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "reuse-journal-early": broker.log.reuse_journal_early,
        Aim { features: &[], strikes: &[Restart], tune: on_one_busy_shard },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "skip-end-marks": broker.log.skip_end_marks,
        Aim { features: &[crate::mix::Feature::Retention], strikes: &[Power, Kill], tune: reusing_segments },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "skip-replay": broker.log.skip_replay,
        Aim { features: &[SlowFlushes], strikes: &[Power], tune: on_one_busy_shard },
        [InSync, OneValue, Sequence, NoFatalError, Offsets];
    "replay-what-was-cut": broker.log.replay_what_was_cut,
        Aim { features: &[Cluster, SlowFlushes], strikes: &[Isolate], tune: beside_the_journal },
        [InSync, EqualReplicas, OneValue];
    "keep-cut-tail": broker.log.keep_tail_on_truncation,
        Aim { features: &[Cluster, LoneFault], strikes: &[LongIsolate], tune: without_writes_after_truncation },
        [EqualReplicas];
    "serve-unreplicated": broker.serve_unreplicated,
        Aim { features: &[Cluster], strikes: &[Isolate], tune: as_drawn },
        [Offsets];
    "acknowledge-unflushed": broker.acknowledge_unflushed,
        Aim { features: &[Cluster, SlowFlushes], strikes: &[SlowDisk, StallDisk], tune: audited_often },
        [InSync, EnoughCopies];
    "skip-truncation": broker.skip_truncation,
        Aim { features: &[Cluster, LoneFault], strikes: &[LongIsolate], tune: on_every_broker },
        [InSync, EqualReplicas, OneValue];
    "cut-to-high-watermark": broker.cut_to_high_watermark,
        Aim { features: &[Cluster, SlowFlushes], strikes: &[PowerOfAll], tune: audited_between_flushes },
        [InSync, EnoughCopies, OneValue];
    "act-on-unconfirmed-shrink": broker.act_on_unconfirmed_shrink,
        Aim { features: &[Cluster], strikes: &[LongIsolate], tune: with_one_copy },
        [InSync, OneValue];
    "expand-early": broker.expand_early,
        Aim { features: &[Cluster, SlowFlushes], strikes: &[Kill], tune: every_second },
        [InSync];
    "lead-from-log-end": broker.lead_from_log_end,
        Aim { features: &[Cluster], strikes: &[Kill, StallDisk], tune: with_unreplicated_records },
        [InSync, EnoughCopies, OneValue];
    "ignore-min-insync": broker.ignore_min_insync,
        Aim { features: &[Cluster], strikes: &[Kill], tune: needing_every_replica },
        [EnoughCopies, InSync];
    "answer-duplicates-at-once": broker.answer_duplicates_at_once,
        Aim { features: &[Cluster], strikes: &[StallDisk, Reset, Reset], tune: retrying_often },
        [InSync, EnoughCopies, OneValue];
    "forget-unrecorded-epochs": broker.forget_unrecorded_epochs,
        Aim { features: &[Cluster], strikes: &[BreakEpochJournals], tune: with_time_to_recover },
        [LeaderEpochs];
    "unclean-election": broker.unclean_election,
        Aim { features: &[Cluster], strikes: &[Kill, Isolate], tune: every_second },
        [OneHistory, OneValue, InSync];
    "stay-eligible": broker.stay_eligible,
        Aim { features: &[Cluster], strikes: &[Absence], tune: as_drawn },
        [InSync];
    "complete-reassignment-early": broker.complete_reassignment_early,
        Aim { features: &[Cluster, Reassignment], strikes: &[Absence], tune: as_drawn },
        [EnoughCopies];
    "trust-new-directory": broker.trust_new_directory,
        Aim { features: &[Cluster, LostDisk], strikes: &[PowerOfAll], tune: on_every_broker },
        [InSync, EnoughCopies, OneValue];
    "promote-in-name-only": broker.promote_in_name_only,
        Aim { features: &[Cluster, Growth, ConfigChanges], strikes: &[Isolate], tune: audited_often },
        [OneHistory];
    "keep-slow-replica-out": broker.keep_slow_replica_out,
        Aim { features: &[Cluster, LoneFault], strikes: &[LongSlowDisk], tune: leaving_slow_followers_out },
        [EqualReplicas];
    "drop-slow-followers": broker.drop_slow_followers,
        Aim { features: &[Cluster, LoneFault], strikes: &[SlowDiskThenKill], tune: outrunning_a_slow_disk },
        [Availability];
    "vote-twice": broker.vote_twice,
        Aim { features: &[Cluster], strikes: &[PowerOfAll, Delay], tune: with_many_elections },
        [OneHistory];
    "send-before-flush": broker.send_before_flush,
        Aim { features: &[Cluster, ConfigChanges], strikes: &[StallDisk, Isolate], tune: audited_often },
        [OneHistory];
    "find-deleted-records": broker.find_deleted_records,
        Aim { features: &[DeleteRecords], strikes: &[Reset], tune: as_drawn },
        [ByTime];
    "compact-latest": broker.log.compact_latest,
        Aim { features: &[Compaction, TinySegments], strikes: &[Reset], tune: compacting_eagerly },
        [NewestValue];
    "answer-commits-early": broker.answer_commits_early,
        Aim { features: &[Cluster, Groups], strikes: &[Isolate], tune: every_second },
        [CommittedOffsets, OneOwner];
    "overtake-commits": broker.reorder_offset_commits,
        Aim { features: &[Groups], strikes: &[Reset], tune: as_drawn },
        [CommitOrder];
    "take-any-commit": broker.take_any_commit,
        Aim { features: &[Groups], strikes: &[Reset], tune: as_drawn },
        [CommittedOffsets];
    "assign-before-revoke": broker.assign_before_revoke,
        Aim { features: &[Groups], strikes: &[Reset], tune: |mix| mix.group_protocol = GroupProtocol::Consumer },
        [OneOwner, CommittedOffsets];
    "install-unfinished-segment": broker.log.install_unfinished_segment,
        Aim { features: &[Compaction, SlowFlushes], strikes: &[Power], tune: behind_slow_maintenance },
        [NewestValue, InSync];
    "compact-past-discarded": broker.log.compact_past_discarded,
        Aim { features: &[Compaction, DeleteRecords], strikes: &[Reset], tune: with_slow_compactions },
        [DeletedKeys];
    "stop-reads-at-memory": broker.log.stop_reads_at_memory,
        Aim { features: &[Compaction, TinySegments], strikes: &[Kill], tune: compacting_between_restarts },
        [ReaderEnds];
    "expire-tombstones-alone": broker.log.expire_tombstones_alone,
        Aim { features: &[Cluster, Compaction, TinySegments], strikes: &[Absence], tune: compacting_eagerly },
        [DeletedKeys];
    "trust-restored-directory": broker.trust_restored_directory,
        Aim { features: &[Cluster, Restore], strikes: &[Reset], tune: audited_often },
        // A producer may meet the gap that its lost records have left before the disks are next examined.
        [InSync, EnoughCopies, OneValue, Sequence, NoFatalError];
    "own-retention-defaults": broker.own_retention_defaults,
        Aim { features: &[Cluster, OtherSettings, TinySegments], strikes: &[Kill], tune: with_changing_leaders },
        [crate::check::Checker::Retention, InSync, EnoughCopies];
    "vote-after-restore": broker.vote_after_restore,
        Aim { features: &[Cluster, CarelessOperator], strikes: &[Reset], tune: restoring_a_voter },
        [OneHistory, NothingLost, OneValue];
    "destroy-divergent-tail": broker.destroy_divergent_tail,
        Aim { features: &[Cluster, CarelessOperator], strikes: &[Reset], tune: hiding_a_restore },
        [NothingLost];
    "elect-without-asking": broker.elect_without_asking,
        Aim { features: &[Cluster, Sites, CarelessOperator], strikes: &[Reset], tune: failing_over },
        [OneHistory, NothingLost, OneValue];
    "hide-lost-directory": broker.hide_lost_directory,
        Aim {
            features: &[Cluster, SeveralDirectories, LostDirectory],
            strikes: &[PowerOfAll],
            tune: on_every_broker,
        },
        [InSync, EnoughCopies, OneValue];
    "drop-damaged-batches": broker.log.drop_damaged_batches,
        Aim { features: &[Cluster, BitRot, TinySegments], strikes: &[Rot], tune: every_second },
        [InSync, Offsets];
    "scrub-only-leaders": broker.scrub_only_leaders,
        Aim { features: &[Cluster, BitRot, TinySegments], strikes: &[Rot], tune: every_second },
        [Repaired];
    "trust-first-segment": broker.trust_first_segment,
        Aim { features: &[Cluster, BitRot, TinySegments], strikes: &[RemoveOldest], tune: every_second },
        [Repaired, crate::check::Checker::Retention];
    "no-markers-after-load": broker.no_markers_after_load,
        Aim { features: &[Transactions, SlowFlushes], strikes: &[Kill], tune: with_slow_markers },
        [TransactionsEnd, Progress];
    "send-markers-early": broker.send_markers_early,
        Aim { features: &[Transactions, SeveralDirectories], strikes: &[StallDisk, Power], tune: on_two_disks },
        [WholeTransactions, CommittedView, ExactlyOnce];
    "keep-producer-epoch": broker.keep_producer_epoch,
        Aim { features: &[Transactions], strikes: &[Reset], tune: in_version::<2> },
        [AbortedReads, WholeTransactions, CommittedView];
    "abort-on-refused-add": broker.abort_on_refused_add,
        Aim { features: &[Transactions], strikes: &[Reset], tune: in_version::<1> },
        [WholeTransactions];
    "skip-verification": broker.skip_verification,
        Aim { features: &[Transactions], strikes: &[Reset], tune: in_version::<1> },
        [AbortedReads, CommittedView, TransactionsEnd];
    "ignore-require-stable": broker.ignore_require_stable,
        Aim { features: &[Cluster, Sites, Transactions], strikes: &[Reset], tune: with_distant_coordinators },
        [ExactlyOnce];
    "lose-abort-entries": broker.log.lose_abort_entries,
        Aim { features: &[Transactions], strikes: &[Kill], tune: transacting },
        [AbortedReads, WholeTransactions];
    "evict-open-transactions": broker.log.evict_open_transactions,
        Aim { features: &[Transactions, TinySegments], strikes: &[Reset], tune: transacting },
        [AbortedReads, WholeTransactions];
    "keep-transaction-closed": broker.log.keep_transaction_closed,
        Aim {
            features: &[Cluster, Transactions, FollowerReads],
            strikes: &[Isolate],
            tune: with_lone_coordinators,
        },
        [AbortedReads, WholeTransactions, TransactionsEnd];
    "let-aborted-supersede": broker.log.let_aborted_supersede,
        Aim { features: &[Transactions, TinySegments], strikes: &[Reset], tune: compacting_transactions },
        [NewestValue];
    "remove-markers-early": broker.log.remove_markers_early,
        Aim { features: &[Cluster, Transactions, TinySegments], strikes: &[Absence], tune: missing_markers },
        [CommittedView, AbortedReads, WholeTransactions, NewestValue];
    "evict-before-commit": broker.evict_before_commit,
        Aim { features: &[Tiering, TinySegments], strikes: &[Kill], tune: evicting_before_slow_commits },
        [TierWhole, InSync];
    "sweep-referenced": broker.sweep_referenced,
        Aim { features: &[Tiering, TinySegments], strikes: &[Reset], tune: tiering_eagerly },
        [TierWhole];
    "await-space-in-metadata": broker.await_space_in_metadata,
        Aim { features: &[Cluster, CarelessOperator], strikes: &[Reset], tune: filling_disks },
        [Progress];
    "lead-beside-tier": broker.lead_beside_tier,
        Aim { features: &[Cluster, Tiering, CarelessOperator], strikes: &[Reset], tune: electing_a_stale_leader },
        [TierEqual];
    "evict-unchecked": broker.evict_unchecked,
        Aim { features: &[Tiering, TinySegments], strikes: &[Store(StoreFault::SpoiltUploads)], tune: tiering_eagerly },
        [TierWhole];
    "inherit-adoption": broker.inherit_adoption,
        Aim { features: &[Cluster, Tiering, CarelessOperator], strikes: &[Reset], tune: rehearsing },
        [TierWhole];
    "restore-any-writer": broker.restore_any_writer,
        Aim { features: &[Cluster, Tiering, CarelessOperator], strikes: &[Reset], tune: rehearsing },
        [TierEqual];
    "forget-purged-tier": broker.forget_purged_tier,
        Aim { features: &[Tiering, TopicDeletion], strikes: &[Reset], tune: tiering_eagerly },
        [TierEnds];
    "await-store-in-fetch": broker.await_store_in_fetch,
        Aim {
            features: &[Cluster, LoneFault, Tiering, TinySegments],
            strikes: &[Store(StoreFault::Frozen)],
            tune: with_cold_uploads,
        },
        [Availability];
    "upload-without-aborts": broker.upload_without_aborts,
        Aim { features: &[Tiering, Transactions, TinySegments], strikes: &[Reset], tune: tiering_transactions },
        [AbortedReads, WholeTransactions];
    "restart-leader-epochs": broker.restart_leader_epochs,
        Aim { features: &[TopicDeletion], strikes: &[Kill], tune: beside_a_quiet_topic },
        [Progress, NoSkip];
    "undelete-with-old-id": broker.undelete_with_old_id,
        Aim { features: &[TopicDeletion], strikes: &[Reset], tune: beside_a_quiet_topic },
        [DeletedTopics];
    "undelete-with-old-sequences": broker.undelete_with_old_sequences,
        Aim { features: &[TopicDeletion], strikes: &[Reset], tune: beside_a_quiet_topic },
        [NoFatalError];
    "drop-offsets-of-hidden-topics": broker.drop_offsets_of_hidden_topics,
        Aim { features: &[Cluster, CarelessOperator, Groups], strikes: &[Reset], tune: deleting_by_mistake },
        [CommittedOffsets];
    "import-anywhere": broker.import_anywhere,
        Aim { features: &[Import], strikes: &[Reset], tune: with_two_copiers },
        [SameOffsets];
    "check-import-in-handler": broker.check_import_in_handler,
        Aim { features: &[Import], strikes: &[Stall], tune: promoting_between_stalls },
        [OneWriter];
    "keep-producer-ids": import.copier.keep_producer_ids & broker.accept_own_producer_ids,
        Aim { features: &[Import], strikes: &[Reset], tune: importing },
        [Sequence, NoFatalError, SameOffsets, OneValue];
    "drop-markers": import.copier.drop_markers,
        Aim { features: &[Import], strikes: &[Reset], tune: importing },
        [AbortedReads, TransactionsEnd];
    "ignore-delete-retention": import.copier.ignore_delete_retention,
        Aim { features: &[Import], strikes: &[Reset], tune: with_a_late_copier },
        [DeletedKeys, AbortedReads, TransactionsEnd];
    "trust-source": import.copier.trust_source,
        Aim { features: &[Import], strikes: &[Reset], tune: with_a_lost_tail },
        [SameOffsets, AbortedReads];
    "skip-on-silence": import.skip_on_silence,
        Aim { features: &[Import], strikes: &[Reset], tune: importing },
        [SameOffsets];
    "promote-at-log-end": import.promote_at_log_end,
        Aim { features: &[Cluster, Import], strikes: &[Reset], tune: promoting_before_slow_flushes },
        [SameOffsets];
    "commit-before-records": import.commit_before_records,
        Aim { features: &[Import, Groups], strikes: &[Reset], tune: moving_a_group },
        [MovedGroups];
    "confirm-before-progress": broker.shares.answer_before_write,
        Aim { features: &[Queues, SlowFlushes], strikes: &[Power], tune: queueing_before_slow_flushes },
        [QueueOnce];
    "accept-old-leader": broker.shares.accept_old_leader,
        Aim { features: &[Cluster, Queues, CarelessOperator], strikes: &[Reset], tune: queueing_behind_a_firewall },
        [QueueOnce];
    "skip-cut": broker.shares.skip_cut,
        Aim { features: &[Cluster, Queues, CarelessOperator], strikes: &[Kill], tune: losing_queued_records },
        [QueueAll];
    "start-added-at-latest": broker.shares.start_added_at_latest,
        Aim { features: &[Cluster, Queues, CarelessOperator], strikes: &[Kill], tune: losing_queued_records },
        [QueueAll];
    "assign-before-start": broker.shares.assign_before_start,
        Aim { features: &[Queues], strikes: &[Kill], tune: queueing_from_the_end },
        [QueueStart];
    "acquire-before-read": broker.shares.acquire_before_read,
        Aim { features: &[Queues], strikes: &[Kill], tune: queueing },
        [OneLock, QueueOnce];
    "release-uncounted": broker.shares.release_uncounted,
        Aim { features: &[Queues], strikes: &[Kill], tune: queueing },
        [DeliveryCount];
    "deliver-aborted": broker.shares.deliver_aborted,
        Aim { features: &[Queues, Transactions], strikes: &[Kill], tune: queueing_transactions },
        [AbortedReads];
    "drop-cut-batch": broker.shares.omit_trimmed_batch,
        Aim { features: &[Queues, Compression], strikes: &[Kill], tune: queueing_large_batches },
        [Offsets];
}
