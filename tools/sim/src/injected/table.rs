//! One row for each bug that can be injected: its name, how to inject it, the mix that aims at it, and the checkers
//! that must notice it.

use super::Bug;
use crate::check::Checker::*;
use crate::mix::Feature::*;
use crate::mix::{Aim, Mix, Sizes};
use crate::nemesis::Strike::*;
use crate::world::MS;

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
        aim: Aim { features: &[Cluster, LoneFault], strikes: &[LongIsolate, LongCut], tune: as_drawn },
        checkers: &[Availability, EqualReplicas, Progress],
    },
    Bug {
        name: "keep-leading-without-disk",
        inject: |faults| faults.broker.keep_leading_without_disk = true,
        aim: Aim { features: &[Cluster, LoneFault], strikes: &[StallDisk], tune: as_drawn },
        checkers: &[Availability],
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
        aim: Aim { features: &[SlowFlushes], strikes: &[Power], tune: during_writes },
        checkers: &[InSync, OneValue, Sequence, Offsets],
    },
    Bug {
        name: "forget-producers",
        inject: |faults| faults.broker.log.forget_producers = true,
        aim: Aim { features: &[SlowFlushes], strikes: &[Kill], tune: on_one_busy_shard },
        checkers: &[Sequence],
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
        aim: Aim { features: &[Cluster, SlowFlushes], strikes: &[Isolate, Kill], tune: on_one_busy_shard },
        checkers: &[InSync, EqualReplicas, OneValue],
    },
    Bug {
        name: "keep-cut-tail",
        inject: |faults| faults.broker.log.keep_tail_on_truncation = true,
        aim: Aim { features: &[Cluster], strikes: &[Isolate, Kill], tune: in_blocks },
        checkers: &[InSync, EqualReplicas, OneValue],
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
        aim: Aim { features: &[Cluster], strikes: &[Isolate], tune: as_drawn },
        checkers: &[InSync, EqualReplicas, OneValue],
    },
    Bug {
        name: "cut-to-high-watermark",
        inject: |faults| faults.broker.cut_to_high_watermark = true,
        aim: Aim { features: &[Cluster], strikes: &[PowerOfAll, Kill], tune: audited_often },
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
        aim: Aim { features: &[Cluster], strikes: &[Absence], tune: audited_often },
        checkers: &[InSync],
    },
    Bug {
        name: "lead-from-log-end",
        inject: |faults| faults.broker.lead_from_log_end = true,
        aim: Aim { features: &[Cluster], strikes: &[Isolate, Kill], tune: audited_often },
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
        aim: Aim { features: &[Cluster], strikes: &[Kill], tune: during_writes },
        checkers: &[InSync, EqualReplicas, OneValue, Progress],
    },
    Bug {
        name: "unclean-election",
        inject: |faults| faults.broker.unclean_election = true,
        aim: Aim { features: &[Cluster], strikes: &[Kill, Isolate], tune: as_drawn },
        checkers: &[OneHistory],
    },
    Bug {
        name: "stay-eligible",
        inject: |faults| faults.broker.stay_eligible = true,
        aim: Aim { features: &[Cluster], strikes: &[Absence], tune: as_drawn },
        checkers: &[InSync],
    },
    Bug {
        name: "vote-twice",
        inject: |faults| faults.broker.vote_twice = true,
        aim: Aim { features: &[Cluster], strikes: &[PowerOfAll, Isolate], tune: as_drawn },
        checkers: &[OneHistory],
    },
    Bug {
        name: "send-before-flush",
        inject: |faults| faults.broker.send_before_flush = true,
        aim: Aim { features: &[Cluster, SlowFlushes, ConfigChanges], strikes: &[PowerOfAll, SlowDisk], tune: as_drawn },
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
        aim: Aim { features: &[Cluster, Groups], strikes: &[Isolate], tune: as_drawn },
        checkers: &[CommittedOffsets],
    },
    Bug {
        name: "take-any-commit",
        inject: |faults| faults.broker.take_any_commit = true,
        aim: Aim { features: &[Groups], strikes: &[Reset], tune: as_drawn },
        checkers: &[CommittedOffsets],
    },
];

fn as_drawn(_: &mut Mix) {}

/// Many crashes, each followed by a restart at once.
fn quickly(mix: &mut Mix) {
    (mix.strike_pause_ms, mix.down_ms_max) = (300, 50);
}

/// Flush cycles have several logs, and so use the journal.
fn on_one_busy_shard(mix: &mut Mix) {
    (mix.shards, mix.strike_pause_ms) = (1..=1, 1_000);
    (mix.records.partitions, mix.records.pause_ms_max, mix.records.sizes) = (3, 50, Sizes::Small);
    mix.records.consumers = 1;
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
    (mix.audit_pause_ms, mix.strike_pause_ms, mix.records.sizes) = (200, 1_000, Sizes::Small);
}

/// Compactions follow each other closely, and tombstones go as soon as they may. The plain topic is nearly idle.
fn compacting_eagerly(mix: &mut Mix) {
    mix.set("log.cleaner.backoff.ms", "100");
    mix.set("log.cleaner.io.max.bytes.per.second", "1000000");
    mix.set("log.cleaner.dedupe.buffer.size", "1000000");
    (mix.records.idempotent_producers, mix.records.plain_producers, mix.records.consumers) = (1, 0, 0);
    (mix.table.partitions, mix.table.pause_ms_max, mix.table.sizes) = (1, 300, Sizes::Small);
    mix.table.set("cleanup.policy", &["compact"]);
    mix.table.set("internal.segment.bytes", &[4_000]);
    for name in ["min.cleanable.dirty.ratio", "delete.retention.ms", "min.compaction.lag.ms"] {
        mix.table.set(name, &[0]);
    }
}

fn with_one_copy(mix: &mut Mix) {
    mix.min_insync_replicas = 1;
}
