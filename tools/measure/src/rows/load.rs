//! Measures one of the named loads of `shapes`. Each run of the load has a topic of its own.
//!
//! Invariants: CPU time, bytes written and the records that they are divided by are read at the same two moments, the
//!   ends of the measured time.
//! Why the load counts as started only when the high watermark moves: clients may need seconds to connect, and to form
//!   their groups.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use harness::PAUSE;

use super::observe_during;
use crate::clusters::Usage;
use crate::disk;
use crate::floor::Floor;
use crate::rig::{Brokers, Rig, take_turns};
use crate::shapes::{Client, FILL_SEGMENTS, Shape};
use crate::topics::Offsets;
use crate::turns::{CPU, CPU_EACH, RATE, SLEEPS, Side, Turn, Turns, WRITTEN};

/// The arguments with which chronik-bench fills a topic quickly.
const FILL_ARGUMENTS: &str = "--message-size 1024 --batch-records 500 --concurrency 4000";
/// A load with retention is measured until a segment should have been deleted. The first attempt waits at most this
/// many seconds for that, even if the side is slow.
const RETENTION_WAIT_S_MAX: f64 = 10.0;
/// A load with retention is measured for at least this many seconds. Chronik deletes a segment only after it has saved
/// the log's state, which a busy log does every 5 s (`SAVE_INTERVAL_MS` in the crate `storage`). A shorter turn would
/// contain either no deletions or too many.
const RETENTION_TURN_S_MIN: f64 = 5.0;
/// The fraction of the free disk space that one run may fill. A run is shortened if it would fill more at the rate of
/// the warm-up.
const FREE_SPACE_FRACTION_MAX: f64 = 0.6;
/// The length of the unmeasured beginning of a run, as a fraction of its measured time.
const SETTLE_FRACTION: f64 = 0.5;

pub(crate) fn measure(rig: &mut Rig, shape: &Shape) -> Result<Turns> {
    let Rig { row, changes, .. } = *rig;
    let flags = changes.bench_flags.as_deref().unwrap_or_default();
    let on_new_topic = |brokers: &Brokers, work: &dyn Fn(&TopicUnderLoad) -> Result<Turn>| {
        brokers.on_new_topic(shape.partitions, shape.topic_configs(), |name| {
            let topic = TopicUnderLoad { name, brokers, shape, flags };
            // Kafka's followers take up to a second to fetch a new partition. That must not count as its latency.
            topic.write(&format!("--records {0} --concurrency {0}", shape.partitions))?;
            work(&topic)
        })
    };
    // The warm-up runs of a load without a fixed rate are short: its rate is not known yet, and it could fill the disk.
    let warm_s = if shape.rates.is_some() { 5.0 } else { 1.0 };
    let warm = rig.warm(|brokers| on_new_topic(brokers, &|topic| Ok(topic.measure(warm_s)?.0)))?;
    let rate = |side: &Side| warm[side].get(RATE).unwrap_or_default();
    let bytes_per_s = warm.keys().map(rate).fold(0.0, f64::max) * shape.record_bytes as f64;
    let full_after_s = disk::free_bytes(&rig.running.folder)? / f64::from(row.setup.nodes) / bytes_per_s;
    let seconds = (full_after_s * FREE_SPACE_FRACTION_MAX / (1.0 + SETTLE_FRACTION)).min(row.seconds.into());
    // A turn with retention cannot be shortened.
    ensure!(
        !shape.has_retention || full_after_s > RETENTION_TURN_S_MIN,
        "this load fills the disk in {full_after_s:.1} s, but retention may delete only every {RETENTION_TURN_S_MIN} s"
    );

    let can_floor_run_it = matches!(shape.client, Client::Raw(_)) && flags.is_empty();
    let sides = Vec::from_iter(row.setup.sides.iter().copied().filter(|side| *side != Side::Floor || can_floor_run_it));
    let floor = sides.contains(&Side::Floor).then(|| Floor::prepare(&rig.running.folder)).transpose()?;
    Ok(take_turns(row, sides, |side| match (side, &floor) {
        (Side::Floor, Some(floor)) => floor.turn(shape, seconds),
        _ => on_new_topic(rig.running.brokers_of(side)?, &|topic| match shape.has_retention {
            true => topic.measure_with_retention(seconds, rate(&side)),
            false => Ok(topic.measure(seconds)?.0),
        }),
    }))
}

struct TopicUnderLoad<'a> {
    name: &'a str,
    brokers: &'a Brokers,
    shape: &'a Shape,
    /// Further flags of chronik-bench.
    flags: &'a str,
}

/// The topic's offsets and the brokers' use of resources at one end of the measured time.
struct TotalsAtMoment {
    /// The sum of the log start offsets, which is the number of records that retention has deleted.
    deleted: i64,
    /// The sum of the high watermarks.
    stored: i64,
    usage: Usage,
}

impl TopicUnderLoad<'_> {
    fn write(&self, arguments: &str) -> Result<()> {
        self.brokers.load(&format!("--topic {} --client raw --warm-up 0s {arguments}", self.name)).map(drop)
    }

    /// Fills the topic up to its retention limit, and then measures the load for so long that each partition fills a
    /// segment at `records_per_s`. Fails if retention deletes nothing even in twice that time.
    fn measure_with_retention(&self, seconds: f64, records_per_s: f64) -> Result<Turn> {
        let records = Shape { record_bytes: 1024, ..*self.shape }.records_in(FILL_SEGMENTS);
        self.write(&format!("{FILL_ARGUMENTS} --records {records}"))?;
        // The partitions fill their segments at the same pace, so all delete at about the same time.
        let segment_s = self.shape.records_in(1) as f64 / records_per_s;
        let needed_s = segment_s.clamp(RETENTION_TURN_S_MIN, RETENTION_WAIT_S_MAX).max(seconds);
        for seconds in [needed_s, needed_s * 2.0] {
            if let (turn, 1..) = self.measure(seconds)? {
                return Ok(turn);
            }
        }
        bail!("retention deleted nothing in the measured time")
    }

    /// Runs the load once. Returns its figures, and how many records retention deleted in the measured time.
    fn measure(&self, seconds: f64) -> Result<(Turn, i64)> {
        let TopicUnderLoad { name, brokers, shape, flags } = *self;
        let measured = Duration::from_secs_f64(seconds);
        let settle = measured.mul_f64(SETTLE_FRACTION);
        let times = format!("--warm-up {}ms --duration {}ms", settle.as_millis(), measured.as_millis());
        let load = || brokers.load(&format!("{} {flags} --topic {name} {times}", shape.arguments(brokers.nodes)));
        let mut offsets = Offsets::of(name, shape.partitions, &brokers.cluster)?;
        let before = offsets.high_watermark()?;
        let (figures, [first, last]) = observe_during(load, |is_running| {
            while is_running() && offsets.high_watermark()? == before {
                thread::sleep(PAUSE);
            }
            let started = Instant::now();
            let mut sample_at = |time: Duration| {
                thread::sleep(time.saturating_sub(started.elapsed()));
                let deleted = if shape.has_retention { offsets.log_start()? } else { 0 };
                anyhow::Ok(TotalsAtMoment {
                    deleted,
                    stored: offsets.high_watermark()?,
                    usage: Usage::so_far(&brokers.cluster)?,
                })
            };
            Ok([sample_at(settle)?, sample_at(settle + measured)?])
        })?;
        let records = (last.stored - first.stored) as f64;
        let bytes = records * shape.record_bytes as f64;
        let used = last.usage.since(&first.usage);
        let turn = figures
            .turn()
            .with(CPU, used.cpu_seconds / bytes * 1e9)
            .with(CPU_EACH, used.cpu_seconds / records * 1e6)
            .with(SLEEPS, used.sleeps() / seconds)
            .with(WRITTEN, used.written_bytes / bytes / f64::from(brokers.nodes));
        Ok((turn, last.deleted - first.deleted))
    }
}
