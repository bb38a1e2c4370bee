//! Named faults that can be injected into a broker, its disk or its network. The simulator must detect each of them.

use net::stream::sim::SimNetOptions;
use storage::disk::SimDiskOptions;

/// The injected faults of a broker, its disk and its network.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InjectedFaults {
    pub broker: chronik::injected::InjectedFaults,
    name: Option<&'static str>,
    skip_flush: bool,
    forget_barrier: bool,
    take_over_early: bool,
    never_probe: bool,
}

/// Sets one of the faults.
type Plant = fn(&mut InjectedFaults);

const ALL: &[(&str, Plant)] = &[
    ("skip-flush", |injected| injected.skip_flush = true),
    ("forget-barrier", |injected| injected.forget_barrier = true),
    ("take-over-early", |injected| injected.take_over_early = true),
    ("never-probe-connections", |injected| injected.never_probe = true),
    ("keep-leading-without-disk", |injected| injected.broker.keep_leading_without_disk = true),
    ("acknowledge-early", |injected| injected.broker.log.acknowledge_early = true),
    ("keep-torn-tail", |injected| injected.broker.log.keep_torn_tail = true),
    ("forget-producers", |injected| injected.broker.log.forget_producers = true),
    ("skip-replay", |injected| injected.broker.log.skip_replay = true),
    ("replay-what-was-cut", |injected| injected.broker.log.replay_what_was_cut = true),
    ("serve-unreplicated", |injected| injected.broker.serve_unreplicated = true),
    ("acknowledge-unflushed", |injected| injected.broker.acknowledge_unflushed = true),
    ("skip-truncation", |injected| injected.broker.skip_truncation = true),
    ("cut-to-high-watermark", |injected| injected.broker.cut_to_high_watermark = true),
    ("act-on-unconfirmed-shrink", |injected| injected.broker.act_on_unconfirmed_shrink = true),
    ("expand-early", |injected| injected.broker.expand_early = true),
    ("lead-from-log-end", |injected| injected.broker.lead_from_log_end = true),
    ("ignore-min-insync", |injected| injected.broker.ignore_min_insync = true),
    ("answer-duplicates-at-once", |injected| injected.broker.answer_duplicates_at_once = true),
    ("forget-unrecorded-epochs", |injected| injected.broker.forget_unrecorded_epochs = true),
    ("unclean-election", |injected| injected.broker.unclean_election = true),
    ("stay-eligible", |injected| injected.broker.stay_eligible = true),
    ("vote-twice", |injected| injected.broker.vote_twice = true),
    ("send-before-flush", |injected| injected.broker.send_before_flush = true),
    ("find-deleted-records", |injected| injected.broker.find_deleted_records = true),
    ("keep-cut-tail", |injected| injected.broker.log.keep_tail_on_truncation = true),
    ("compact-latest", |injected| injected.broker.log.compact_latest = true),
    ("answer-commits-early", |injected| injected.broker.answer_commits_early = true),
    ("take-any-commit", |injected| injected.broker.take_any_commit = true),
];

/// A fault's name, and a seed that found it. That seed is tried first; if it no longer finds the fault, others are
/// tried.
pub(crate) type Sought = (&'static str, u64);

/// Faults that the scenario with one broker must find.
pub(crate) const IN_ONE: &[Sought] = &[
    ("skip-flush", 1),
    ("forget-barrier", 4),
    ("take-over-early", 208),
    ("acknowledge-early", 1),
    ("keep-torn-tail", 113),
    ("forget-producers", 2),
    ("skip-replay", 432),
    ("find-deleted-records", 7),
];

/// Faults that the scenario with a cluster must find.
pub(crate) const IN_CLUSTER: &[Sought] = &[
    ("skip-flush", 1),
    ("forget-barrier", 1),
    ("acknowledge-early", 1),
    ("forget-producers", 8),
    ("skip-replay", 638),
    ("replay-what-was-cut", 9),
    ("serve-unreplicated", 1),
    ("acknowledge-unflushed", 2),
    ("skip-truncation", 7),
    ("cut-to-high-watermark", 49),
    ("act-on-unconfirmed-shrink", 18),
    ("expand-early", 5),
    ("ignore-min-insync", 28),
    ("answer-duplicates-at-once", 4),
    ("unclean-election", 26),
    ("stay-eligible", 11),
    ("vote-twice", 6),
    ("send-before-flush", 21),
    ("never-probe-connections", 1),
    ("keep-leading-without-disk", 131),
];

/// Faults that the scenario with a compacted topic must find.
pub(crate) const IN_COMPACTED: &[Sought] = &[("compact-latest", 1)];

/// Faults that the scenario with a consumer group must find.
pub(crate) const IN_GROUPS: &[Sought] = &[("answer-commits-early", 1), ("take-any-commit", 1)];

impl InjectedFaults {
    pub(crate) fn planted(name: &str) -> Option<InjectedFaults> {
        let (name, plant) = ALL.iter().find(|(known, _)| *known == name)?;
        let mut injected = InjectedFaults { name: Some(name), ..InjectedFaults::default() };
        plant(&mut injected);
        Some(injected)
    }

    /// The command-line flag that injects this fault.
    pub(crate) fn flag(&self) -> String {
        self.name.map_or(String::new(), |name| format!("--bug {name} "))
    }

    /// Adds the network's faults to its options.
    pub(crate) fn of_net(&self, options: SimNetOptions) -> SimNetOptions {
        SimNetOptions { bug_never_probe: self.never_probe, ..options }
    }

    /// Adds the disk's faults to its options.
    pub(crate) fn of_disk(&self, options: SimDiskOptions) -> SimDiskOptions {
        SimDiskOptions {
            bug_skip_flush: self.skip_flush,
            bug_forget_barrier: self.forget_barrier,
            bug_take_over_early: self.take_over_early,
            ..options
        }
    }
}
