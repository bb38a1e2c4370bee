//! Writes an application's input at a steady rate, and reads its committed output, both in the background.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use harness::requests::create_topic;
use harness::wire::{Wire, error_name};

use super::NAME;
use crate::kcat::{Producer, kcat};
use crate::lines::line;

/// The input gets this many lines after each pause.
const BURST: usize = 5;
const PAUSE: Duration = Duration::from_millis(50);

/// The brokers set the timestamps, so that a record shows when the application wrote it.
pub(super) fn create(bootstrap: &str, topic: &str) -> Result<()> {
    let request = create_topic(topic, -1, -1, &[("message.timestamp.type", "LogAppendTime")]);
    let code = Wire::greet(bootstrap, NAME)?.call(&request, 7)?.topics.first().context(topic.to_owned())?.error_code;
    ensure!(code == 0, "creating {topic}: {}", error_name(code));
    Ok(())
}

pub(crate) struct Input {
    progress: Arc<Progress>,
    writer: Option<JoinHandle<Result<()>>>,
}

#[derive(Default)]
struct Progress {
    /// The number of lines that the writer has written, or writes without a pause.
    lines: AtomicUsize,
    has_ended: AtomicBool,
}

impl Input {
    pub(crate) fn start(bootstrap: &str, topic: &str) -> Result<Self> {
        let (mut producer, progress) = (Producer::start(bootstrap, topic)?, Arc::<Progress>::default());
        let shared = Arc::clone(&progress);
        let writer = thread::spawn(move || {
            let mut written = 0;
            loop {
                let is_last = shared.has_ended.load(Ordering::SeqCst);
                let end = shared.lines.fetch_add(BURST, Ordering::SeqCst) + BURST;
                let text: String = (written..end).map(|number| line(number) + "\n").collect();
                producer.write_all(text.as_bytes())?;
                written = end;
                if is_last {
                    return producer.finish();
                }
                thread::sleep(PAUSE);
            }
        });
        Ok(Self { progress, writer: Some(writer) })
    }

    pub(super) fn write_at_least(&self, lines: usize) {
        self.progress.lines.fetch_max(lines, Ordering::SeqCst);
    }

    /// Stops writing, and waits until all lines are acknowledged.
    pub(crate) fn end(&mut self) -> Result<()> {
        self.progress.has_ended.store(true, Ordering::SeqCst);
        self.writer.take().map_or(Ok(()), |writer| writer.join().expect("the writer does not panic"))
    }

    pub(crate) fn written(&self) -> usize {
        self.progress.lines.load(Ordering::SeqCst)
    }
}

/// A `read_committed` consumer.
pub(super) struct Output {
    consumer: Child,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Default)]
struct Seen {
    records: Vec<String>,
    newest_append_ms: u64,
}

impl Output {
    pub(super) fn start(bootstrap: &str, topic: &str, format: &str) -> Result<Self> {
        let mut command = kcat(bootstrap, &["-C", "-t", topic, "-o", "beginning", "-q", "-u", "-E"]);
        command.args(["-X", "isolation.level=read_committed", "-f", &format!("%T {format}\n")]);
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut consumer = harness::process::spawn(&mut command).context("kcat")?;
        let printed = BufReader::new(consumer.stdout.take().context("kcat has no output")?);
        let seen = Arc::<Mutex<Seen>>::default();
        let shared = Arc::clone(&seen);
        thread::spawn(move || {
            for line in printed.lines().map_while(Result::ok) {
                let (append_ms, record) = line.split_once(' ').unwrap_or_default();
                let mut seen = shared.lock().expect("no thread panics");
                seen.newest_append_ms = seen.newest_append_ms.max(append_ms.parse().unwrap_or_default());
                seen.records.push(record.to_owned());
            }
        });
        Ok(Self { consumer, seen })
    }

    pub(super) fn count(&self) -> usize {
        self.seen().records.len()
    }

    /// One record on each line.
    pub(super) fn records(&self) -> String {
        self.seen().records.join("\n")
    }

    pub(super) fn newest_append(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.seen().newest_append_ms)
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("no thread panics")
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        let _ended = self.consumer.kill().and_then(|()| self.consumer.wait());
    }
}
