//! Measures brokers whose drives are the limit. Large producers offer a share of a drive's rate to one topic, while a
//! small producer writes to another.
//!
//! Invariants: the stored records and the drives' bytes are read at the same two moments. Failed records are a figure,
//!   and do not fail the turn. Every broker has a replica of each partition, so each drive takes every record.

use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use harness::PAUSE;

use super::observe_during;
use crate::chronik_bench::{self, Figures};
use crate::clusters::Usage;
use crate::disk::LimitedDrives;
use crate::rig::{Brokers, Rig};
use crate::topics::Offsets;
use crate::turns::{BATCH, CPU_EACH, Figure, P50, P99, Turn, Turns, WRITTEN};

const SMALL_P50: Figure = Figure::new("small_p50_ms", "small producer's p50, ms");
const SMALL_P99: Figure = Figure::new("small_p99_ms", "small producer's p99, ms");
const LARGE_P50: Figure = Figure::new(P50.key, "large producers' p50, ms");
const LARGE_P99: Figure = Figure::new(P99.key, "large producers' p99, ms");
const LARGE_BATCH: Figure = Figure::new(BATCH.key, "records in their batches");
const STORED: Figure = Figure::new("stored_share", "stored, over the drive's rate");
/// chronik-bench counts these three under the same keys.
const LEADER_CHANGES: Figure = Figure::new("leader_changes", "changes of leaders");
const ISR_CHANGES: Figure = Figure::new("isr_changes", "changes of ISRs");
const FAILED: Figure = Figure::new("failed", "failed records");
const SMALL_FAILED: Figure = Figure::new("small_failed", "of them the small producer's");
pub(crate) const FIGURES: [Figure; 11] = [
    SMALL_P50,
    SMALL_P99,
    LARGE_P50,
    LARGE_P99,
    LARGE_BATCH,
    STORED,
    WRITTEN,
    LEADER_CHANGES,
    ISR_CHANGES,
    FAILED,
    SMALL_FAILED,
];

const RECORD_BYTES: f64 = 1_000.0;
/// Java's batches and partitioner. The linger lets a producer fill a batch.
const LARGE_PRODUCERS: &str = "--producers 16 --partitioner sticky --batch-bytes 16KiB --linger-ms 50";
const SMALL_PRODUCER: &str = "--producers 1 --linger-ms 0 --message-size 200 --rate 20";
const LARGE_PARTITIONS: i32 = 48;
const SMALL_PARTITIONS: i32 = 3;
/// The unmeasured start of a turn, as a fraction of its measured time. Kafka's dirty pages must reach their limit in it.
const LEAD_IN_FRACTION: f64 = 0.5;
/// One warm-up with this load serves all rows. Overload would only make it longer.
const WARM_UP_SHARE: f64 = 0.6;
const WARM_UP_TIME: Duration = Duration::from_secs(4);

/// `share` is the offered rate of records over the rate of a drive.
pub(crate) fn offer(rig: &mut Rig, share: f64) -> Result<Turns> {
    let drives = Rc::clone(&rig.running.drives);
    let partitions = rig.changes.partitions.unwrap_or(LARGE_PARTITIONS);
    let measured = Duration::from_secs(rig.row.seconds.into());
    let load = Load { drives: &drives, partitions, share, measured };
    if !rig.running.is_kafka_warm {
        rig.warm(|brokers| Load { share: WARM_UP_SHARE, measured: measured.min(WARM_UP_TIME), ..load }.turn(brokers))?;
    }
    Ok(rig.rounds(|brokers| load.turn(brokers)))
}

struct Load<'a> {
    drives: &'a LimitedDrives,
    partitions: i32,
    share: f64,
    measured: Duration,
}

impl Load<'_> {
    fn turn(&self, brokers: &Brokers) -> Result<Turn> {
        brokers.on_new_topic(self.partitions, &[], |large| {
            brokers.on_new_topic(SMALL_PARTITIONS, &[], |small| {
                // The first record of a partition creates its files, and Kafka's followers begin to fetch it late.
                for (topic, count) in [(large, self.partitions), (small, SMALL_PARTITIONS)] {
                    brokers.load(&format!(
                        "--topic {topic} --client raw --warm-up 0s --records {count} --concurrency {count}"
                    ))?;
                }
                self.drives.sync()?;
                self.measure(brokers, large, small)
            })
        })
    }

    fn measure(&self, brokers: &Brokers, large_topic: &str, small_topic: &str) -> Result<Turn> {
        let Self { drives, partitions, share, measured } = *self;
        let lead_in = measured.mul_f64(LEAD_IN_FRACTION);
        let bootstrap = brokers.cluster.bootstrap();
        let times = format!("--warm-up {}ms --duration {}ms", lead_in.as_millis(), measured.as_millis());
        let produce = |topic: &str, producers: &str| {
            let arguments = format!("--topic {topic} --client java-like --idempotence {times} {producers}");
            chronik_bench::run_with_failures(&bootstrap, &arguments)
        };
        let rate = share * drives.bytes_per_s as f64 / RECORD_BYTES;
        let large =
            || produce(large_topic, &format!("{LARGE_PRODUCERS} --message-size {RECORD_BYTES} --rate {rate:.0}"));
        let both = || observe_during(large, |_| produce(small_topic, SMALL_PRODUCER));
        let mut offsets = Offsets::of(large_topic, partitions, &brokers.cluster)?;
        let before = offsets.high_watermark()?;
        let ((large, small), totals) = observe_during(both, |is_running| {
            while is_running() && offsets.high_watermark()? == before {
                thread::sleep(PAUSE);
            }
            let started = Instant::now();
            let mut totals_at = |time: Duration| {
                thread::sleep(time.saturating_sub(started.elapsed()));
                let records = offsets.high_watermark()? as f64;
                let cpu_s = Usage::so_far(&brokers.cluster)?.cpu_seconds;
                anyhow::Ok([started.elapsed().as_secs_f64(), records, drives.written_bytes()?, cpu_s])
            };
            // The first records are stored some time after the load has begun, so the last reading is taken early.
            Ok([totals_at(lead_in)?, totals_at(lead_in + measured.mul_f64(0.9))?])
        })?;
        let [seconds, records, written_bytes, cpu_s] = std::array::from_fn(|index| totals[1][index] - totals[0][index]);
        let turn = client_figures(&large, &small)
            .with(STORED, records * RECORD_BYTES / seconds / drives.bytes_per_s as f64)
            .with(WRITTEN, written_bytes / (records * RECORD_BYTES))
            .with(CPU_EACH, cpu_s / records * 1e6);
        Ok(turn)
    }
}

fn client_figures(large: &Figures, small: &Figures) -> Turn {
    let of_large = [LARGE_P50, LARGE_P99, LARGE_BATCH].map(|figure| (figure, large.maybe(figure.key)));
    let of_small =
        [(SMALL_P50, P50), (SMALL_P99, P99), (SMALL_FAILED, FAILED)].map(|(figure, it)| (figure, small.maybe(it.key)));
    let sum = |key| Some(large.maybe(key)? + small.maybe(key)?);
    let of_both = [LEADER_CHANGES, ISR_CHANGES, FAILED].map(|figure| (figure, sum(figure.key)));
    [of_large, of_small, of_both]
        .into_iter()
        .flatten()
        .fold(Turn::default(), |turn, (figure, value)| turn.with(figure, value))
}
