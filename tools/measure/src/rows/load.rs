//! Measures one of the named loads of `shapes`. Each run of the load has a topic of its own.
//!
//! Invariants: CPU time, bytes written and the records that they are divided by are read at the same two moments, the
//!   ends of the measured time.
//! Why the load counts as started only when the high watermark moves: clients may need seconds to connect, and to form
//!   their groups.

mod length;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use harness::PAUSE;
use length::Length;

use super::observe_during;
use crate::clusters::Usage;
use crate::floor::Floor;
use crate::rig::{Brokers, Rig, take_turns};
use crate::shapes::{Client, FILL_SEGMENTS, Shape};
use crate::topics::Offsets;
use crate::turns::{CPU, CPU_EACH, RATE, SLEEPS, Side, Turn, Turns, WRITTEN};
use crate::{disk, memory};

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
/// A row fails if the disk's space would shorten its measured time to fewer seconds than this.
const MEASURED_S_MIN: f64 = 0.5;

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
    let warm_up = Length::usual(if shape.rates.is_some() { row.seconds.min(5).into() } else { 1.0 });
    let warm = rig.warm(|brokers| on_new_topic(brokers, &|topic| Ok(topic.measure(warm_up)?.0)))?;
    let rate = |side: Side| warm.get(&side.in_usual_turns()).and_then(|turn| turn.get(RATE)).unwrap_or_default();
    let nodes = row.setup.nodes;
    let free_records = disk::free_bytes(&rig.running.folder)? / f64::from(nodes) / shape.record_bytes as f64;
    let mut seconds = f64::from(row.seconds);
    for &side in &row.setup.sides {
        let full_after_s = free_records / rate(side);
        seconds = seconds.min(Length::seconds_within(side, nodes, full_after_s * FREE_SPACE_FRACTION_MAX));
        // A turn with retention cannot be shortened.
        let fits = seconds >= MEASURED_S_MIN && (!shape.has_retention || full_after_s > RETENTION_TURN_S_MIN);
        ensure!(fits, "{} fills the disk in {full_after_s:.1} s, which is too soon: raise --gib", side.name());
    }

    let can_floor_run_it = matches!(shape.client, Client::Raw(_)) && flags.is_empty();
    let sides = Vec::from_iter(row.setup.sides.iter().copied().filter(|side| *side != Side::Floor || can_floor_run_it));
    let floor = sides.contains(&Side::Floor).then(|| Floor::prepare(&rig.running.folder)).transpose()?;
    Ok(take_turns(row, sides, |side| match (side, &floor) {
        (Side::Floor, Some(floor)) => floor.turn(shape, seconds),
        _ => on_new_topic(rig.running.brokers_of(side)?, &|topic| match shape.has_retention {
            true => topic.measure_with_retention(seconds, rate(side)),
            false => Ok(topic.measure_after_pause(seconds, rate(side))?.0),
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
            if let (turn, 1..) = self.measure_after_pause(seconds, records_per_s)? {
                return Ok(turn);
            }
        }
        bail!("retention deleted nothing in the measured time")
    }

    /// As [`Self::measure`], for a turn that follows another side's, and whose rate is known from the warm-up.
    fn measure_after_pause(&self, seconds: f64, records_per_s: f64) -> Result<(Turn, i64)> {
        let Brokers { side, nodes, .. } = *self.brokers;
        let length = Length::of(side, nodes, seconds);
        let records = records_per_s * (length.lead_in_s + length.measured_s) * f64::from(nodes);
        memory::prepare_page_cache(side, records * self.shape.record_bytes as f64)?;
        self.measure(length)
    }

    /// Runs the load once. Returns its figures, and how many records retention deleted in the measured time.
    fn measure(&self, length: Length) -> Result<(Turn, i64)> {
        let TopicUnderLoad { name, brokers, shape, flags } = *self;
        let [lead_in, measured] = [length.lead_in_s, length.measured_s].map(Duration::from_secs_f64);
        let times = format!("--warm-up {}ms --duration {}ms", lead_in.as_millis(), measured.as_millis());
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
            Ok([sample_at(lead_in)?, sample_at(lead_in + measured)?])
        })?;
        let records = (last.stored - first.stored) as f64;
        let bytes = records * shape.record_bytes as f64;
        let used = last.usage.since(&first.usage);
        let turn = figures
            .turn()
            .with(CPU, used.cpu_seconds / bytes * 1e9)
            .with(CPU_EACH, used.cpu_seconds / records * 1e6)
            .with(SLEEPS, used.sleeps() / length.measured_s)
            .with(WRITTEN, used.written_bytes / bytes / f64::from(brokers.nodes));
        Ok((turn, last.deleted - first.deleted))
    }
}
