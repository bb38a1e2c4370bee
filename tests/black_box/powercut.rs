//! One run between two power cuts: it checks that the records acknowledged before the last cut are there, and produces
//! until the next cut.
//!
//! Runs inside the virtual machine of `cargo xtask powercut`, which logs every write to the disk. Marks in that log say
//! which records had been acknowledged by then. So for a cut at any point in the log, the test knows which records must
//! be found. If the data directory is copied before each start, the marks also say which copy was in use. If the cut
//! came before the first mark, the test uses the previous copy again, which no process has changed.
//! Invariants: segments are small, so that cuts happen while segments are started, removed and reused. The broker
//! deletes no records unless this test asks for it, so any other record that is missing at the beginning of a log was lost.

mod device;
mod mark;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};

use crate::support::broker::{Broker, Options};
use crate::support::load::{LIMIT, config, create_topic, offsets};
use crate::support::pump::{Pump, audit};
use crate::support::{clients, reused};
use mark::Marker;

const TOPIC: &str = "powercut";
const PARTITIONS: usize = 3;
/// A topic that is rarely written, so that its records stay in the journal for long. In the ledger, its partitions
/// follow those of [`TOPIC`].
const QUIET_TOPIC: &str = "quiet";
const QUIET_PARTITIONS: usize = 8;
const QUIET_PAUSE: Duration = Duration::from_millis(4_500);
/// The mark that is put into the log of disk writes before and after a restart. Simulated power cuts favour the writes
/// between these marks.
const RESTART_MARK: &str = "restart";

/// The name of the dm-log-writes device, which logs all writes to the disk.
const DEVICE: &str = "writes";
/// Maximum interval between checks for new acknowledgements to record in a mark.
const MARK_INTERVAL_MAX: Duration = Duration::from_millis(5);

/// How many records of each partition are kept.
const KEPT: i64 = 1000;
const TRIM_INTERVAL: Duration = Duration::from_millis(300);

/// The records of a partition that must be found after the cut: at least those from `trimmed` to `acknowledged`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Known {
    trimmed: i64,
    acknowledged: i64,
}

/// The content of a mark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Ledger {
    /// The number of the data directory that was in use.
    copy: u32,
    /// For each partition, the records that must be found. Empty before the first mark.
    partitions: Vec<Known>,
}

impl Ledger {
    /// The text of a mark: `copy/trimmed-acknowledged,...`, with an entry for each partition.
    fn write(&self) -> String {
        let texts = self.partitions.iter().map(|known| format!("{}-{}", known.trimmed, known.acknowledged));
        format!("{}/{}", self.copy, texts.collect::<Vec<_>>().join(","))
    }

    fn read(text: &str) -> Self {
        let parts = |text: &str, between| {
            let (left, right) = text.split_once(between).unwrap_or_else(|| panic!("{text} is no ledger"));
            (left.to_owned(), right.to_owned())
        };
        let number = |text: String| text.parse().unwrap_or_else(|_| panic!("{text} is no number"));
        let (copy, partitions) = parts(text, '/');
        let known = partitions.split(',').map(|known| {
            let (trimmed, acknowledged) = parts(known, '-');
            Known { trimmed: number(trimmed), acknowledged: number(acknowledged) }
        });
        Self { copy: copy.parse().expect("a number"), partitions: known.collect() }
    }
}

#[test]
#[ignore = "runs in a virtual machine: cargo xtask powercut"]
fn acknowledged_records_survive_the_power_cut() {
    let disk = std::env::var_os("CHRONIK_POWERCUT_DISK").expect("`cargo xtask powercut` names the disk");
    let variable = |name: &str| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    let text = variable("CHRONIK_POWERCUT_LEDGER");
    let seconds = variable("CHRONIK_POWERCUT_SECONDS").parse().expect("a number");
    let mut ledger = if text.is_empty() { Ledger::default() } else { Ledger::read(&text) };
    if std::env::var_os("CHRONIK_POWERCUT_COPIED").is_some() {
        ledger.copy = copy_data(Path::new(&disk), ledger.copy);
    }
    let data_dir = data_dir(Path::new(&disk), ledger.copy);
    println!("{} reused segments", reused::imitate_next_batches(&data_dir));
    // With 1 KiB, a busy log changes between the journal and its own file from one flush cycle to the next.
    let acknowledged: i64 = ledger.partitions.iter().map(|known| known.acknowledged).sum();
    let write_once_bytes = if acknowledged / 12 % 2 == 0 { 1024 } else { -1 };
    let options = Options::with(&[format!("log.write.once.min.bytes={write_once_bytes}")]);
    let mut broker = Broker::start_with(options.data_dir(data_dir));
    find(&broker, &mut ledger);
    println!("everything is there");
    if seconds > 0 {
        produce(&mut broker, ledger, Duration::from_secs(seconds));
    }
}

fn data_dir(disk: &Path, copy: u32) -> PathBuf {
    disk.join(format!("data-{copy}"))
}

/// Copies the data directory as `cp` does, without any flush, and returns the number of the copy.
fn copy_data(disk: &Path, copy: u32) -> u32 {
    let (from, to) = (data_dir(disk, copy), data_dir(disk, copy + 1));
    for entry in std::fs::read_dir(disk).expect("it is mounted") {
        let path = entry.expect("an entry").path();
        let is_old = path != from && path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("data-"));
        if is_old {
            std::fs::remove_dir_all(path).expect("ours");
        }
    }
    if from.exists() {
        clients::copy_folder(&from, &to, "auto");
    }
    copy + 1
}

/// Asserts that everything in the ledger is there, with each record at its offset. Then updates the ledger with what
/// was found.
fn find(broker: &Broker, ledger: &mut Ledger) {
    let bootstrap = broker.bootstrap();
    let topics = [(TOPIC, PARTITIONS), (QUIET_TOPIC, QUIET_PARTITIONS)];
    let topics = topics.map(|(topic, count)| (topic, i32::try_from(count).expect("few")));
    if ledger.partitions.is_empty() {
        for (topic, count) in topics.into_iter().filter(|(topic, _)| !topic_exists(&bootstrap, topic)) {
            create_topic(&bootstrap, topic, count, &[("internal.segment.bytes", "524288"), ("retention.ms", "-1")]);
        }
        ledger.partitions = vec![Known::default(); PARTITIONS + QUIET_PARTITIONS];
    }
    let partitions = topics.into_iter().flat_map(|(topic, count)| (0..count).map(move |partition| (topic, partition)));
    for ((topic, partition), known) in partitions.zip(&mut ledger.partitions) {
        let (first, end) = offsets(&bootstrap, topic, partition);
        let Known { trimmed, acknowledged } = *known;
        println!("{topic}-{partition}: {first} to {end}, known {trimmed} to {acknowledged}");
        assert!(end >= acknowledged, "{topic}-{partition} ends at {end}, but {acknowledged} were acknowledged");
        assert!(first <= trimmed, "{topic}-{partition} begins at {first}, but {trimmed} was the first to be kept");
        audit(&bootstrap, topic, partition, first, end);
        known.acknowledged = end;
    }
}

fn topic_exists(bootstrap: &str, name: &str) -> bool {
    let client: BaseConsumer = config(bootstrap).create().expect("the settings are valid");
    // This requests all topics, because a request for a single topic by its name would create it.
    let metadata = client.fetch_metadata(None, LIMIT).expect("an answer");
    metadata.topics().iter().any(|topic| topic.name() == name)
}

/// Produces for `time` and deletes old records, writing a mark for each change to the ledger. Midway, the broker is
/// restarted cleanly in half of the runs, and killed in a quarter. A third of the runs have large batches.
fn produce(broker: &mut Broker, mut ledger: Ledger, time: Duration) {
    let marker = Marker::open(DEVICE);
    let ends: Vec<i64> = ledger.partitions.iter().map(|known| known.acknowledged).collect();
    let seed = ends.iter().sum::<i64>().unsigned_abs();
    // Batches that fill for this long are too large for the shard's journal.
    let settings: &[_] = if seed % 3 == 0 { &[("linger.ms", "300")] } else { &[] };
    let mut pump = Pump::start_with(&broker.bootstrap(), TOPIC, &ends[..PARTITIONS], seed, settings);
    let mut quiet = Pump::go_on(&broker.bootstrap(), QUIET_TOPIC, &ends[PARTITIONS..], seed);
    quiet.set_pause(QUIET_PAUSE);
    pump.advance(1);
    let mut deadline = Instant::now() + time;
    let mut next_trim = Instant::now();
    let mut restart_signal = match seed % 4 {
        0 | 1 => Some(libc::SIGTERM),
        2 => Some(libc::SIGKILL),
        _ => None,
    };
    let mut marked = Ledger::default();
    while Instant::now() < deadline {
        pump.assert_sound();
        quiet.assert_sound();
        let acknowledged_each = [pump.acknowledged_each(), quiet.acknowledged_each()].concat();
        for (known, acknowledged) in ledger.partitions.iter_mut().zip(acknowledged_each) {
            known.acknowledged = acknowledged;
        }
        let trims = Instant::now() >= next_trim;
        if trims {
            for known in &mut ledger.partitions[..PARTITIONS] {
                known.trimmed = known.trimmed.max(known.acknowledged - KEPT);
            }
        }
        if ledger != marked {
            marker.mark(&ledger.write());
            marked.clone_from(&ledger);
        }
        if trims {
            // The mark must come first, because the power may be cut right after the deletion.
            let starts: Vec<i64> = ledger.partitions[..PARTITIONS].iter().map(|known| known.trimmed).collect();
            assert_eq!(broker.connect().delete_records(TOPIC, &starts), 0);
            next_trim = Instant::now() + TRIM_INTERVAL;
        }
        if let Some(signal) = restart_signal.take_if(|_| Instant::now() + time / 2 > deadline) {
            marker.mark(RESTART_MARK);
            broker.signal(signal);
            assert_eq!(broker.wait(LIMIT).success(), signal == libc::SIGTERM, "{}", broker.log());
            broker.launch();
            marker.mark(RESTART_MARK);
            deadline = Instant::now() + time / 2;
        }
        pump.wait_for_news(MARK_INTERVAL_MAX);
    }
    // A producer that still ran when this process exits could crash it.
    pump.stop();
    quiet.stop();
}
