//! The audit log: one JSON object a line.
//!
//! *Which core*: any thread records; a thread of its own writes.
//! *Invariants*: recording never waits for the file. Events that find no room are counted, and the count is written.
//! A file that was moved away is replaced by a new one.

mod queue;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use metrics::SecurityMetrics;
use serde::Serialize;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use queue::Queue;

/// A window ends early when it has this many different events.
const EVENTS_MAX: usize = 8192;
/// Within this time, the repeats of an event are only counted.
const WINDOW: Duration = Duration::from_secs(1);
/// Longer names from clients are cut.
const TEXT_CHARS_MAX: usize = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Event {
    /// `login`, `access`, `reload` or `dropped`.
    pub event: &'static str,
    pub listener: Option<String>,
    pub address: Option<SocketAddr>,
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub api: Option<String>,
    pub operation: Option<String>,
    pub resource: Option<String>,
    /// `ok`, `failed`, `allowed` or `denied`.
    pub result: &'static str,
    pub acl: Option<String>,
    pub reason: Option<String>,
}

impl Event {
    pub(crate) fn new(event: &'static str, result: &'static str) -> Event {
        Event { event, result, ..Event::default() }
    }

    pub fn of_client(
        event: &'static str,
        result: &'static str,
        listener: &str,
        address: SocketAddr,
        principal: &str,
    ) -> Event {
        Event {
            listener: Some(listener.into()),
            address: Some(address),
            principal: Some(cut(principal)),
            ..Event::new(event, result)
        }
    }
}

pub fn cut(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    #[serde(flatten)]
    event: &'a Event,
    /// How many events the line stands for.
    count: u64,
}

enum Message {
    /// The queue has events.
    Look,
    /// Write what is counted, and answer.
    Flush(flume::Sender<()>),
}

#[derive(Clone)]
pub struct Audit {
    queue: Arc<Mutex<Queue>>,
    writer: flume::Sender<Message>,
}

impl Audit {
    pub(super) fn start(path: &Path, metrics: Arc<SecurityMetrics>) -> Result<Audit, String> {
        let failed = |error| {
            format!("audit.log.file: {}: {error}; the broker's user must be able to write there", path.display())
        };
        let ((sender, messages), queue) = (flume::bounded(1), Arc::<Mutex<Queue>>::default());
        let (file, path) = (open(path).map_err(failed)?, path.to_owned());
        let writer = Writer {
            path,
            file,
            has_failed: false,
            repeats: BTreeMap::new(),
            queue: queue.clone(),
            unwritten: 0,
            metrics,
        };
        std::thread::Builder::new().name("audit".into()).spawn(move || writer.run(&messages)).map_err(failed)?;
        Ok(Audit { queue, writer: sender })
    }

    pub(crate) fn record(&self, event: Event) {
        lock(&self.queue).push(event);
        // If a message waits already, that one makes the writer look.
        _ = self.writer.try_send(Message::Look);
    }

    /// Waits a moment until all events are written. For the end of the process.
    pub fn flush(&self) {
        let (done, flushed) = flume::bounded(1);
        if self.writer.send_timeout(Message::Flush(done), WINDOW / 4).is_ok() {
            _ = flushed.recv_timeout(WINDOW / 4);
        }
    }
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

fn open(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(path)
}

struct Writer {
    path: PathBuf,
    file: File,
    has_failed: bool,
    /// The events of this window, each with the number of its repeats.
    repeats: BTreeMap<Event, u64>,
    queue: Arc<Mutex<Queue>>,
    /// The number of lost events that the file does not tell of yet.
    unwritten: u64,
    metrics: Arc<SecurityMetrics>,
}

impl Writer {
    #[expect(clippy::disallowed_methods, reason = "simulated brokers have no audit log")]
    fn run(mut self, messages: &flume::Receiver<Message>) {
        let mut window_end = Instant::now() + WINDOW;
        while !messages.is_disconnected() {
            let message = messages.recv_deadline(window_end);
            self.empty_queue();
            if Instant::now() >= window_end || matches!(message, Ok(Message::Flush(_))) {
                self.end_window();
                window_end = Instant::now() + WINDOW;
            }
            if let Ok(Message::Flush(done)) = message {
                _ = done.send(());
            }
        }
    }

    fn empty_queue(&mut self) {
        let queue = std::mem::take(&mut *lock(&self.queue));
        for (principal, count) in queue.dropped() {
            self.metrics.audit_dropped.add(count);
            if self.write(&Event { principal, ..Event::new("dropped", "failed") }, count).is_err() {
                self.unwritten += count;
            }
        }
        queue.into_events().for_each(|event| self.on_event(event));
    }

    fn on_event(&mut self, event: Event) {
        if self.repeats.len() >= EVENTS_MAX {
            self.end_window();
        }
        if let Some(repeats) = self.repeats.get_mut(&event) {
            *repeats += 1;
        } else {
            self.write_or_count(&event, 1);
            self.repeats.insert(event, 0);
        }
    }

    fn end_window(&mut self) {
        for (event, repeats) in std::mem::take(&mut self.repeats).into_iter().filter(|(_, repeats)| *repeats > 0) {
            self.write_or_count(&event, repeats);
        }
        if self.unwritten > 0 && self.write(&Event::new("dropped", "failed"), self.unwritten).is_ok() {
            self.unwritten = 0;
        }
    }

    fn write_or_count(&mut self, event: &Event, count: u64) {
        let outcome = self.write(event, count);
        if let Err(error) = &outcome {
            self.metrics.audit_dropped.add(count);
            self.unwritten += count;
            if !self.has_failed {
                tracing::error!("the audit log {} cannot be written, and loses events: {error}", self.path.display());
            }
        }
        self.has_failed = outcome.is_err();
    }

    fn write(&mut self, event: &Event, count: u64) -> io::Result<()> {
        let identity = |found: io::Result<std::fs::Metadata>| found.map(|file| (file.dev(), file.ino())).ok();
        if identity(self.path.metadata()) != identity(self.file.metadata()) {
            self.file = open(&self.path)?;
        }
        let mut time = String::new();
        SystemTime
            .format_time(&mut tracing_subscriber::fmt::format::Writer::new(&mut time))
            .map_err(io::Error::other)?;
        let mut line = serde_json::to_vec(&Line { time, event, count })?;
        line.push(b'\n');
        self.file.write_all(&line)
    }
}
