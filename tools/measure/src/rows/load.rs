//! The row of a named load. Each turn has a topic of its own.
//!
//! Invariants: CPU time, bytes written and the records that they are divided by are read at the same two moments, the
//!   ends of the measured time.
//! Why the brokers' offsets mark the load's start: clients may need seconds to connect, and to form their groups.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use harness::PAUSE;

use super::beside;
use crate::clusters::Usage;
use crate::disk;
use crate::floor::Floor;
use crate::rig::{Brokers, Rig, take_turns};
use crate::shapes::{Client, FILL_SEGMENTS, Shape};
use crate::topics::Offsets;
use crate::turns::{CPU, CPU_EACH, RATE, SLEEPS, Side, Turn, Turns, WRITTEN};

const FILL: &str = "--message-size 1024 --batch-records 500 --concurrency 4000";
/// Bounds how far a low rate lengthens the first try of a turn with retention.
const RETENTION_WAIT_S_MAX: f64 = 10.0;
/// The share of the free space that a turn may fill, at the rate of the unmeasured turn.
const SPACE_SHARE: f64 = 0.6;
/// A turn begins with an unmeasured time, which is this share of the measured one.
const SETTLE_SHARE: f64 = 0.5;

pub(crate) fn measure(rig: &mut Rig, shape: &Shape) -> Result<Turns> {
    let Rig { row, changes, .. } = *rig;
    let flags = changes.bench_flags.as_deref().unwrap_or_default();
    let on_new_topic = |brokers: &Brokers, work: &dyn Fn(&Topic) -> Result<Turn>| {
        brokers.on_new_topic(shape.partitions, shape.topic_configs(), |name| {
            let topic = Topic { name, brokers, shape, flags };
            // Kafka's followers take up to a second to fetch a new partition. That must not count as its latency.
            topic.write(&format!("--records {0} --concurrency {0}", shape.partitions))?;
            work(&topic)
        })
    };
    // A load at full speed could fill the disk before its rate is known.
    let warm_s = if shape.rates.is_some() { 5.0 } else { 1.0 };
    let warm = rig.warm(|brokers| on_new_topic(brokers, &|topic| Ok(topic.measure(warm_s)?.0)))?;
    let rate = |side: &Side| warm[side].get(RATE).unwrap_or_default();
    let bytes_per_s = warm.keys().map(rate).fold(0.0, f64::max) * shape.record_bytes as f64;
    let space = disk::free_bytes(&rig.running.folder)? * SPACE_SHARE / f64::from(row.setup.nodes);
    let seconds = (space / bytes_per_s / (1.0 + SETTLE_SHARE)).min(row.seconds.into());

    let is_imitated = matches!(shape.client, Client::Raw(_)) && flags.is_empty();
    let sides = Vec::from_iter(row.setup.sides.iter().copied().filter(|side| *side != Side::Floor || is_imitated));
    let floor = sides.contains(&Side::Floor).then(|| Floor::prepare(&rig.running.folder)).transpose()?;
    Ok(take_turns(row, sides, |side| match (side, &floor) {
        (Side::Floor, Some(floor)) => floor.turn(shape, seconds),
        _ => on_new_topic(rig.running.of(side)?, &|topic| match shape.has_retention {
            true => topic.measure_full(seconds, rate(&side)),
            false => Ok(topic.measure(seconds)?.0),
        }),
    }))
}

struct Topic<'a> {
    name: &'a str,
    brokers: &'a Brokers,
    shape: &'a Shape,
    /// Further flags of chronik-bench.
    flags: &'a str,
}

/// Totals at one moment.
struct Sample {
    deleted: i64,
    stored: i64,
    usage: Usage,
}

impl Topic<'_> {
    fn write(&self, arguments: &str) -> Result<()> {
        self.brokers.load(&format!("--topic {} --client raw --warm-up 0s {arguments}", self.name)).map(drop)
    }

    /// Fills the topic, and measures for so long that retention deletes segments at the expected rate.
    fn measure_full(&self, seconds: f64, records_per_s: f64) -> Result<Turn> {
        let records = Shape { record_bytes: 1024, ..*self.shape }.records_in(FILL_SEGMENTS);
        self.write(&format!("{FILL} --records {records}"))?;
        // The partitions fill their segments at the same pace, so all delete at about the same time.
        let needed_s = (self.shape.records_in(1) as f64 / records_per_s).min(RETENTION_WAIT_S_MAX).max(seconds);
        for seconds in [needed_s, needed_s * 2.0] {
            if let (turn, 1..) = self.measure(seconds)? {
                return Ok(turn);
            }
        }
        bail!("retention deleted nothing in the measured time")
    }

    /// Returns the figures, and how many records retention deleted in the measured time.
    fn measure(&self, seconds: f64) -> Result<(Turn, i64)> {
        let Topic { name, brokers, shape, flags } = *self;
        let measured = Duration::from_secs_f64(seconds);
        let settle = measured.mul_f64(SETTLE_SHARE);
        let times = format!("--warm-up {}ms --duration {}ms", settle.as_millis(), measured.as_millis());
        let load = || brokers.load(&format!("{} {flags} --topic {name} {times}", shape.arguments(brokers.nodes)));
        let mut offsets = Offsets::of(name, shape.partitions, &brokers.cluster)?;
        let before = offsets.high_watermark()?;
        let (figures, [first, last]) = beside(load, |is_running| {
            while is_running() && offsets.high_watermark()? == before {
                thread::sleep(PAUSE);
            }
            let started = Instant::now();
            let mut sample_at = |time: Duration| {
                thread::sleep(time.saturating_sub(started.elapsed()));
                let deleted = if shape.has_retention { offsets.log_start()? } else { 0 };
                anyhow::Ok(Sample {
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
