//! Bugs that tests can switch on, to prove that the simulator finds them.
//!
//! *Which core*: any. *Invariants*: no setting turns them on. A build without debug assertions, as every shipped
//! program is, has neither the switches nor the code behind them.
//! *Why* in the product itself: only a broker with a real fault shows whether the simulator's checkers notice it.

use std::fmt;

/// The switch of one fault. Without debug assertions it has no size and is always off, so the compiler drops the code
/// that it guards.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Fault {
    #[cfg(debug_assertions)]
    is_on: bool,
}

const _: () = assert!(cfg!(debug_assertions) || size_of::<(InjectedFaults, CopierFaults)>() == 0);

impl Fault {
    #[inline(always)]
    pub fn is_on(self) -> bool {
        #[cfg(debug_assertions)]
        return self.is_on;
        #[cfg(not(debug_assertions))]
        return false;
    }
}

impl From<bool> for Fault {
    fn from(is_on: bool) -> Fault {
        let fault = Fault {
            #[cfg(debug_assertions)]
            is_on,
        };
        assert_eq!(fault.is_on(), is_on, "only a build with debug assertions has injected faults");
        fault
    }
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.is_on().fmt(f)
    }
}

/// Deliberate faults of a broker; each field turns one on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InjectedFaults {
    pub log: LogFaults,
    pub shares: ShareFaults,
    /// A leader deletes segments that it has uploaded before the upload is committed.
    pub evict_before_commit: Fault,
    /// Local retention trusts the uploads without reading them.
    pub evict_unchecked: Fault,
    /// A copy of a cluster keeps `remote.log.delete.inherited`.
    pub inherit_adoption: Fault,
    /// A restore takes each partition from the cluster that has written to it last.
    pub restore_any_writer: Fault,
    /// A sweep removes objects that the tier refers to.
    pub sweep_referenced: Fault,
    /// A leader keeps a log that does not continue the tier.
    pub lead_beside_tier: Fault,
    /// The objects of a purged topic stay.
    pub forget_purged_tier: Fault,
    /// A fetch waits for the store, with all its partitions.
    pub await_store_in_fetch: Fault,
    /// Uploads lack the aborted transactions.
    pub upload_without_aborts: Fault,
    /// Consumers get records that are not replicated yet.
    pub serve_unreplicated: Fault,
    /// A follower reports records as flushed when it has only appended them.
    pub acknowledge_unflushed: Fault,
    /// A leader assumes that a follower's log is a prefix of its own, without comparing leader epochs.
    pub skip_truncation: Fault,
    /// A follower truncates its log to its high watermark before it opens a replication session.
    pub cut_to_high_watermark: Fault,
    /// The high watermark does not wait for ISR members whose removal is proposed but not committed.
    pub act_on_unconfirmed_shrink: Fault,
    /// A leader proposes to add replicas to the ISR before they have caught up.
    pub expand_early: Fault,
    /// A new leader uses its log end as the high watermark.
    pub lead_from_log_end: Fault,
    /// One replica in sync is enough, whatever `min.insync.replicas` says.
    pub ignore_min_insync: Fault,
    /// A duplicate batch is answered at once, whether the original batch is replicated or not.
    pub answer_duplicates_at_once: Fault,
    /// After a crash, leader epochs that the epoch journal lacks are not restored.
    pub forget_unrecorded_epochs: Fault,
    /// Any replica may lead, whatever the topic's configs say.
    pub unclean_election: Fault,
    /// An unclean election takes the first live replica, and a follower objects to it only if their logs overlap.
    pub elect_without_asking: Fault,
    /// A replica that leaves the ISR stays an eligible leader replica, although enough others remain in sync.
    pub stay_eligible: Fault,
    /// A broker that has restarted leads without comparing its log with the other replicas', and followers truncate
    /// even records that they know to be committed.
    pub trust_restored_directory: Fault,
    /// A follower destroys the records that its leader lacks, even if they may have been acknowledged.
    pub destroy_divergent_tail: Fault,
    /// The replicas of a data directory that was replaced begin empty, and the controller is not told.
    pub hide_lost_directory: Fault,
    /// A reassignment completes without waiting for the added replicas.
    pub complete_reassignment_early: Fault,
    /// A broker that returns with a new data directory stays in sync and eligible to lead.
    pub trust_new_directory: Fault,
    /// The image shows a learner as promoted, but raft does not count its vote.
    pub promote_in_name_only: Fault,
    /// A follower that was found slow stays out of the ISR, however fast it becomes.
    pub keep_slow_replica_out: Fault,
    /// A leader that cannot reach its followers keeps leading.
    pub keep_cut_off_leader: Fault,
    /// A broker gets its leaderships back at once, however often it has failed.
    pub forget_failures: Fault,
    /// A controller counts the time in which it heard nobody against the other brokers.
    pub count_deafness: Fault,
    /// A disk has stalled if a write is old, however many others it completes.
    pub judge_stalls_by_age: Fault,
    /// The controller gives the partitions of a broker whose disk stalls to brokers whose disks stall too.
    pub hand_over_blindly: Fault,
    /// A leader leaves slow followers out of the ISR, although the operator has not asked for that.
    pub drop_slow_followers: Fault,
    /// The balancer takes a broker that it has drained for one that lacks its share.
    pub refill_drained_brokers: Fault,
    /// The balancer evens out the brokers of all sites together.
    pub balance_across_sites: Fault,
    /// A broker deletes by its own defaults, whatever those of the other brokers are.
    pub own_retention_defaults: Fault,
    /// A raft voter forgets its vote.
    pub vote_twice: Fault,
    /// A raft voter whose directory was restored from a copy votes and campaigns as if it had forgotten nothing.
    pub vote_after_restore: Fault,
    /// A raft voter sends messages before the entries or votes that they acknowledge are durable.
    pub send_before_flush: Fault,
    /// A broker whose disk does not work keeps its leaderships.
    pub keep_leading_without_disk: Fault,
    /// A shard applies no metadata while a truncation waits for space.
    pub await_space_in_metadata: Fault,
    /// Group coordinators treat records as replicated as soon as they are appended.
    pub answer_commits_early: Fault,
    /// A connection starts a pipelined offset commit before the previous commit has reached the coordinator, so the two
    /// commits can be reordered.
    pub reorder_offset_commits: Fault,
    /// Group coordinators accept commits from members that have left the group.
    pub take_any_commit: Fault,
    /// A fetch session stops reading a partition whose records did not fit into a response.
    pub session_drops_unread: Fault,
    /// A fetch that waits for records sleeps until its deadline, even if new records arrive.
    pub fetch_oversleeps: Fault,
    /// A fetch does not give the memory for its records back.
    pub keep_fetched_memory: Fault,
    /// Each step of a log's maintenance leaks a reservation of the drive's I/O budget, so the budget runs out.
    pub leak_drive_budget: Fault,
    /// A log that has waited for a group of copies is never planned for a flush cycle again.
    pub keep_copies_dirty: Fault,
    /// A leader goes on with its stream's window when the follower grants a smaller one.
    pub keep_large_window: Fault,
    /// A fetch session that moves to another shard begins each partition at offset 0 there.
    pub move_forgets_offsets: Fault,
    /// A connection that moves to another shard is anonymous there.
    pub move_forgets_principal: Fault,
    /// The first produce request of a connection waits for no quota.
    pub reconnect_escapes_quota: Fault,
    /// A member of a KIP-848 group gets partitions that their owner has not revoked yet.
    pub assign_before_revoke: Fault,
    /// Lookups by timestamp return records below the log start offset.
    pub find_deleted_records: Fault,
    /// The scrubber leaves out the logs of followers.
    pub scrub_only_leaders: Fault,
    /// A log whose oldest segments are missing begins with those that are left.
    pub trust_first_segment: Fault,
    /// A leader confirms a `safe` read without a read index.
    pub confirm_without_read_index: Fault,
    /// A follower serves a `safe` read without waiting for the high watermark that its leader has confirmed.
    pub read_before_confirmed_offset: Fault,
    /// An asynchronous replica is elected as if it were in sync.
    pub elect_asynchronous: Fault,
    /// Brokers create a cluster with those that DNS happens to name, however few.
    pub trust_partial_answer: Fault,
    /// Snapshots of the metadata leave out the ACLs.
    pub snapshot_without_acls: Fault,
    /// The controller confirms the deletion of ACLs, and keeps them.
    pub keep_deleted_acls: Fault,
    /// A new coordinator sends no markers for the transactions that its predecessor has decided.
    pub no_markers_after_load: Fault,
    /// A coordinator sends markers before the transaction's outcome is replicated.
    pub send_markers_early: Fault,
    /// The end of a transaction of version 2 does not raise the producer's epoch.
    pub keep_producer_epoch: Fault,
    /// A refused AddPartitionsToTxn makes a committed transaction count as aborted.
    pub abort_on_refused_add: Fault,
    /// A leader appends a batch of version 1 without asking whether its transaction is still open.
    pub skip_verification: Fault,
    /// OffsetFetch returns an offset that an open transaction may replace, even with `require_stable`.
    pub ignore_require_stable: Fault,
    /// A leader appends the batch of a producer that it does not know, although the batch before it was refused.
    pub append_overtaking_batches: Fault,
    /// A broker stamps and expires by its own clock, whatever the others say.
    pub trust_own_clock: Fault,
    /// An empty directory replaces one with the only copy of a partition.
    pub admit_empty_directory: Fault,
    /// A leader without a controller confirms acks=1 by its own flush.
    pub confirm_when_cut_off: Fault,
    /// A leader that is replaced refuses its waiting produces, without asking its successor.
    pub refuse_at_handover: Fault,
    /// A leader appends an import at its log end, whichever end the sender expects.
    pub import_anywhere: Fault,
    /// Only the handler of a produce request checks whether the topic is importing; the leader does not.
    pub check_import_in_handler: Fault,
    /// An import may have producer ids that this cluster allocates too.
    pub accept_own_producer_ids: Fault,
    /// A topic begins at leader epoch 0, although a deleted topic of its name had higher ones.
    pub restart_leader_epochs: Fault,
    /// A topic that is undeleted under another name keeps its id.
    pub undelete_with_old_id: Fault,
    /// An undeleted topic expects the sequences that its producers had reached before its deletion.
    pub undelete_with_old_sequences: Fault,
    /// Groups lose their offsets when a topic is hidden.
    pub drop_offsets_of_hidden_topics: Fault,
}

/// Deliberate faults of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogFaults {
    /// Truncation leaves the truncated batches on disk.
    pub keep_tail_on_truncation: Fault,
    /// Recovery leaves the remains of a torn write on disk after the log's end.
    pub keep_torn_tail: Fault,
    /// A flush is reported as done as soon as its write is done.
    pub acknowledge_early: Fault,
    /// A write to a reused segment is acknowledged without its end mark.
    pub skip_end_marks: Fault,
    /// Recovery begins with an empty producer table.
    pub forget_producers: Fault,
    /// Records that only the journal holds are not replayed into the log's own files.
    pub skip_replay: Fault,
    /// A log lets the journal reuse a file before it has written its records back.
    pub release_journal_early: Fault,
    /// After a restart, a shard reuses and renames the journal files of its previous run, and writes to them without
    /// first flushing their directory. So a crash can undo the renames.
    pub reuse_journal_early: Fault,
    /// Records that were truncated from a log stay in the journal and are replayed.
    pub replay_what_was_cut: Fault,
    /// Compaction also removes the newest record of a key.
    pub compact_latest: Fault,
    /// A compaction does not wait for its replacement, and the next one writes to the same temporary file.
    pub install_unfinished_segment: Fault,
    /// Segments are deleted during a compaction, which goes on although its replacement of them was discarded.
    pub compact_past_discarded: Fault,
    /// Compacted records stay in memory, and a read from disk returns no gap batch that reaches into them.
    pub stop_reads_at_memory: Fault,
    /// Tombstones are removed whether the other replicas have them or not.
    pub expire_tombstones_alone: Fault,
    /// A repair leaves out damaged batches, and asks no other replica for them.
    pub drop_damaged_batches: Fault,
    /// Recovery forgets which transactions were aborted.
    pub lose_abort_entries: Fault,
    /// A log forgets its open transactions when it rolls, as if their producers were evicted.
    pub evict_open_transactions: Fault,
    /// A transaction stays closed when a truncation removes its marker.
    pub keep_transaction_closed: Fault,
    /// Compaction lets an aborted record supersede the committed one with its key.
    pub let_aborted_supersede: Fault,
    /// Compaction removes markers at once, whether the other replicas have them or not.
    pub remove_markers_early: Fault,
}

/// Deliberate faults of the copier of `chronik take-over`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopierFaults {
    /// Batches keep the source's producer ids.
    pub keep_producer_ids: Fault,
    /// Markers become gaps.
    pub drop_markers: Fault,
    /// The copy goes on although the source may have removed tombstones that it lacks.
    pub ignore_delete_retention: Fault,
    /// The copy goes on although the source lacks its last batch.
    pub trust_source: Fault,
}

/// Deliberate faults of share groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareFaults {
    /// A leader confirms an acknowledgement before it is stored.
    pub answer_before_write: Fault,
    /// A coordinator stores the progress of a leader that has been replaced.
    pub accept_old_leader: Fault,
    /// A leader keeps the progress in offsets that an unclean election has removed.
    pub skip_cut: Fault,
    /// A partition that is added to a known topic starts where `share.auto.offset.reset` says.
    pub start_added_at_latest: Fault,
    /// A coordinator assigns a partition to a member before the share group has a start offset in that partition.
    pub assign_before_start: Fault,
    /// A leader hands out the records that were available before its read.
    pub acquire_before_read: Fault,
    /// A released delivery does not count.
    pub release_uncounted: Fault,
    /// Under `read_committed`, a leader delivers aborted batches.
    pub deliver_aborted: Fault,
    /// When a leader has cut a compressed batch down to the records that a share consumer has locked, it omits that
    /// batch from the response.
    pub omit_trimmed_batch: Fault,
}
