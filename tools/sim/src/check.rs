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
pub(crate) mod replicas;
pub(crate) mod sequence;
pub(crate) mod tier;
pub(crate) mod transactions;

use std::fmt;

use clap::ValueEnum;

/// `docs/internals/simulator.md` says what each checker requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Checker {
    OneValue,
    NothingLost,
    EnoughCopies,
    InSync,
    LeaderEpochs,
    EqualReplicas,
    CleanTail,
    RemovedReplicas,
    Balanced,
    Placed,
    Repaired,
    Sequence,
    NoFatalError,
    Offsets,
    FreshReads,
    ByTime,
    DeletedRecords,
    Retention,
    NewestValue,
    DeletedKeys,
    ReaderEnds,
    CompactionEnds,
    DeletedTopics,
    NoSkip,
    OneOwner,
    CommittedOffsets,
    AbortedReads,
    WholeTransactions,
    Fencing,
    ExactlyOnce,
    CommittedView,
    TransactionsEnd,
    TierWhole,
    TierEqual,
    TierEnds,
    SameOffsets,
    OneWriter,
    MovedGroups,
    OneHistory,
    Access,
    Quotas,
    Availability,
    Progress,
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
