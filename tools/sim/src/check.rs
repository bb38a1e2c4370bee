//! The checkers: each has a name, and checks one of the broker's guarantees.
//!
//! *Not here*: what clients do (`client`), and when the disks are examined (`audit`).

pub(crate) mod access;
pub(crate) mod availability;
pub(crate) mod balance;
pub(crate) mod by_time;
pub(crate) mod compaction;
pub(crate) mod deleted;
pub(crate) mod group;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod keys;
pub(crate) mod lost_directory;
pub(crate) mod no_fatal_error;
pub(crate) mod nothing_lost;
pub(crate) mod offsets;
pub(crate) mod one_history;
pub(crate) mod placed;
pub(crate) mod queue;
pub(crate) mod replicas;
pub(crate) mod sequence;
pub(crate) mod tier;
pub(crate) mod transactions;
pub(crate) mod windows;

use std::fmt;

use clap::ValueEnum;

/// Each variant says what its checker requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Checker {
    /// The producer and every consumer see the same record at an offset.
    OneValue,
    /// During a slip and after a hidden restore, every acknowledged or consumed record is on some disk, unless
    /// DeleteRecords, its topic's retention or compaction covers it. Directories that are set aside count.
    NothingLost,
    /// Every acknowledged or consumed record is on `min.insync.replicas` disks.
    EnoughCopies,
    /// Every replica that may become the leader has all acknowledged or consumed records on its disk. No replica of a
    /// lost disk may lead once its broker is unfenced.
    InSync,
    /// Every replica that may become the leader has stored the leader epochs of all acknowledged or consumed records.
    LeaderEpochs,
    /// Idle replicas are in sync, unless they are asynchronous, and end at the same offset. Without compaction they
    /// have the same bytes.
    EqualReplicas,
    /// Only zeros follow the last batch of an idle replica.
    CleanTail,
    /// An idle broker has no files of a partition that has moved away.
    RemovedReplicas,
    /// In the idle cluster, a draining broker has no replica, no move is in progress, and the other brokers' counts
    /// are even unless replicas were assigned by hand.
    Balanced,
    /// In the idle cluster, each partition has the sites, the asynchronous replicas and the leading site of its
    /// topic's placement.
    Placed,
    /// No damaged segment is left on an idle replica.
    Repaired,
    /// On an idle broker, no background operation holds or awaits a part of a drive's I/O budget for seconds. Such an
    /// operation shows that budget has leaked.
    DriveBudget,
    /// In the idle cluster, the leaders use exactly the windows that their followers count as granted, and no shard has
    /// granted more than its pool.
    Windows,
    /// An idempotent producer leaves no gap, and no duplicate of a batch that was not deleted.
    Sequence,
    /// A producer's oldest request never gets an error that ends a real client, such as OUT_OF_ORDER_SEQUENCE_NUMBER.
    /// Transactional producers may be fenced.
    NoFatalError,
    /// Nothing at or above the high watermark is served (for read_committed: the last stable offset), and no
    /// batch below the fetch offset. Only compaction and imports leave gaps.
    Offsets,
    /// With the policy `safe`, a fetch's high watermark is above every record that was acknowledged before the fetch
    /// was sent.
    FreshReads,
    /// A search by time finds the first record that is not older and not deleted (one broker only).
    ByTime,
    /// The log start never returns below a confirmed DeleteRecords, except by a restore that no broker can notice.
    DeletedRecords,
    /// Retention by time deletes no record early.
    Retention,
    /// Every read of a compacted topic, and every replica that may lead, has the newest value of each key.
    NewestValue,
    /// No read of a compacted topic, and no replica that may lead, has a value whose tombstone is gone.
    DeletedKeys,
    /// Fetches below the high watermark bring the reader forward. A fetch session returns nothing only if none of its
    /// partitions has unread records, and new records end its wait.
    ReaderEnds,
    /// An idle replica is compacted down to `min.cleanable.dirty.ratio`, and completely if `max.compaction.lag.ms` is
    /// set.
    CompactionEnds,
    /// A record is only in the topic that it was sent to, and an id never stands for another name.
    DeletedTopics,
    /// A consumer that keeps its position passes over no record when the name goes to another topic.
    NoSkip,
    /// In a group's generation, a partition belongs to the member that it was assigned to. With KIP-848, no two
    /// members believe at once that they own a partition.
    OneOwner,
    /// A committed offset stays until the next commit.
    CommittedOffsets,
    /// Offset commits that are pipelined on one connection take effect in their order, and before a later OffsetFetch
    /// on that connection.
    CommitOrder,
    /// A share group does not get a record again, in that or a later leader epoch, if its acceptance or rejection was
    /// confirmed. A reset begins anew.
    QueueOnce,
    /// Every record that a share group has passed was accepted, rejected, deleted, or delivered as often as it may be.
    QueueAll,
    /// A share group that begins at the latest offset has a stored start offset in each partition that is assigned to a
    /// member.
    QueueStart,
    /// In a leader epoch, two share sessions never hold a record at once.
    OneLock,
    /// In a leader epoch, each delivery raises a record's count by one, up to the limit. The last attempt comes alone,
    /// so that a poisoned record takes no neighbour with it.
    DeliveryCount,
    /// No read_committed consumer or share group, and no group's offset, shows a transaction whose commit was not sent.
    AbortedReads,
    /// Clients and disks agree on a transaction's outcome. Each of its batches is stored once, where it was
    /// acknowledged.
    WholeTransactions,
    /// A commit fails if a newer producer epoch was given out before the commit was sent. No producer epoch is given
    /// out twice.
    Fencing,
    /// The copier's committed transactions cover each input once, and end at its group's offset.
    ExactlyOnce,
    /// A plain scan of each replica that may lead gives every transaction the outcome that clients saw.
    CommittedView,
    /// In the idle cluster, a marker follows every transaction, the last stable offset is the high watermark, and no
    /// offset is pending.
    TransactionsEnd,
    /// The committed uploads exist, and have each offset of the tier once. No replica that may lead begins above the
    /// local start. The start rises only by retention, DeleteRecords or switching off. No record leaves the disks
    /// while the store lacks it.
    TierWhole,
    /// The uploads have the acknowledged and consumed records, no new record gets an uploaded offset, and no object
    /// changes.
    TierEqual,
    /// In the idle cluster, closed segments are uploaded, spoilt uploads are mended, local retention holds, and the
    /// objects that nothing refers to are removed.
    TierEnds,
    /// Each offset of a copy holds its source's record or a gap. No import skips a record that the source still has.
    /// The copy never starts after the source. At the promotion both have the same start, and every replica that may
    /// lead has the source's end. A copy stops only if the source has lost fetched records, or the copier was behind
    /// for `delete.retention.ms`.
    SameOffsets,
    /// A copy has no ordinary record below its source's end, and its leader considers no import after such a record.
    OneWriter,
    /// A moved group has exactly its offsets from the source, and none lies beyond the copy's log.
    MovedGroups,
    /// All brokers have the same metadata at the same index, on disk and in use. A majority of the voters has the
    /// metadata on disk. A raft term has one leader. A draining broker gets no replica. Every new leader was in sync
    /// or eligible, or had all records at a failover.
    OneHistory,
    /// No login or fetch succeeds without a credential or an ACL that may exist. A broker enforces a change once it
    /// has acknowledged the change, or has started after another broker acknowledged it. The idle cluster enforces
    /// all changes.
    Access,
    /// A client that ignores its pauses and reconnects gets at most twice its quota of bytes from a broker.
    Quotas,
    /// With `lone-fault`, no partition refuses records for longer than 8 s. If only the store fails, every fetch is
    /// answered within 2.5 s.
    Availability,
    /// After the last fault, every client finishes, and every broker is a member that has caught up.
    Progress,
    /// No assertion fails, and no broker exits unless its disk has failed.
    NoCrash,
}

impl Checker {
    /// The checker that a panic counts for. The leader's own assertion on replicas that join the ISR stops a run before
    /// a disk could show the breach.
    pub(crate) fn of_panic(message: &str) -> Breach {
        let is_about_isr = message.contains("joins, and lacks records");
        if is_about_isr { Checker::InSync } else { Checker::NoCrash }.breach(format_args!("panic: {message}"))
    }

    pub(crate) fn breach(self, what: impl fmt::Display) -> Breach {
        Breach { checker: self, what: format!("{what:#}") }
    }

    /// Turns a failed check of `subject`, for example a partition, into a breach.
    pub(crate) fn of(self, subject: &str, outcome: anyhow::Result<()>) -> Result<(), Breach> {
        outcome.map_err(|error| self.breach(format_args!("{subject}: {error:#}")))
    }
}

impl fmt::Display for Checker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no checker is hidden").get_name())
    }
}

/// A guarantee that was violated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Breach {
    pub checker: Checker,
    pub what: String,
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}] {}", self.checker, self.what)
    }
}
