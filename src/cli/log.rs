//! The log: writes lines to standard error from a separate thread.
//!
//! *Which core*: any core logs; one plain thread writes.
//! *Invariants*: logging never blocks: a line is queued, or dropped if the queue is full. Dropped lines are counted and
//! reported.
//! *Not here*: the last message of a dying process, which goes to standard error directly.
//! *Why a thread*: the program that reads the other end of the pipe may stop reading, and a shard must not block on
//! that.

mod targets;

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

const LINES_MAX: usize = 8192;
/// How long an exiting process waits for the last lines to be written.
const END_TIME_MAX: Duration = Duration::from_secs(1);
/// Maximum number of attempts to queue `Message::End` at exit while the queue is full. With the pause below, they take
/// one second in total.
const END_TRIES_MAX: u32 = 100;
const END_TRY_PAUSE: Duration = Duration::from_millis(10);

/// The log of this process. Dropping it writes the lines that are still queued.
pub struct Log {
    lines: Lines,
    ended: Receiver<()>,
    thread: Option<JoinHandle<()>>,
}

/// The sending side of the queue of lines.
#[derive(Clone)]
struct Lines {
    queue: SyncSender<Message>,
    dropped: Arc<AtomicU64>,
}

enum Message {
    Line(Vec<u8>),
    End,
}

/// Starts to log to standard error, at the levels given by `directives` (`--log-level`).
pub fn start(directives: &str) -> io::Result<Log> {
    let log = Log::to(io::stderr())?;
    let lines = log.lines.clone();
    let format = tracing_subscriber::fmt::layer().with_ansi(false).event_format(targets::Line::for_standard_error());
    api::log_levels::start(directives).map_err(io::Error::other)?;
    let subscriber =
        tracing_subscriber::registry().with(format.with_writer(move || lines.clone())).with(targets::filter());
    subscriber.try_init().map_err(io::Error::other)?;
    Ok(log)
}

impl Log {
    fn to(out: impl Write + Send + 'static) -> io::Result<Log> {
        let (queue, queued) = mpsc::sync_channel(LINES_MAX);
        let (end, ended) = mpsc::sync_channel(1);
        let dropped = Arc::new(AtomicU64::new(0));
        let lines = Lines { queue, dropped: dropped.clone() };
        let thread = thread::Builder::new().name("log".into()).spawn(move || {
            write_all(&queued, &dropped, out);
            // This fails if the process no longer waits for the last lines.
            let _ = end.send(());
        })?;
        Ok(Log { lines, ended, thread: Some(thread) })
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        // The queue may be full. Retrying gives the thread time to write; if it does not, the queued lines are lost.
        let is_queued = (0..END_TRIES_MAX).any(|_| match self.lines.queue.try_send(Message::End) {
            Ok(()) => true,
            Err(_) => self.ended.recv_timeout(END_TRY_PAUSE).is_ok(),
        });
        if is_queued
            && self.ended.recv_timeout(END_TIME_MAX).is_ok()
            && let Some(thread) = self.thread.take()
        {
            // The thread has ended. If it panicked, there is no log left to report that.
            let _ = thread.join();
        }
    }
}

fn write_all(queued: &Receiver<Message>, dropped: &AtomicU64, mut out: impl Write) {
    let mut reported = 0;
    while let Ok(Message::Line(line)) = queued.recv() {
        // There is nowhere to report that the log itself cannot be written.
        let _ = out.write_all(&line);
        let now = dropped.load(Relaxed);
        if now != reported {
            let _ = writeln!(out, "WARN the log was not read fast enough: {} lines were dropped", now - reported);
            reported = now;
        }
    }
    let _ = out.flush();
}

/// The formatter writes one whole line in each call.
impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.queue.try_send(Message::Line(line.to_vec())) {
            Ok(()) | Err(TrySendError::Disconnected(_)) => {}
            Err(TrySendError::Full(_)) => {
                self.dropped.fetch_add(1, Relaxed);
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Out(Arc<Mutex<Vec<u8>>>);

    impl Write for Out {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().expect("no panic").extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// A writer that blocks, before its first line, until the test lets it continue.
    struct Stuck(Receiver<()>, Out);

    impl Write for Stuck {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.0.recv();
            self.1.write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn dropping_the_log_writes_all_queued_lines() {
        let out = Out::default();
        let log = Log::to(out.clone()).expect("a thread");
        let mut lines = log.lines.clone();
        (0..1000).for_each(|number| writeln!(lines, "{number}").expect("queued"));
        drop(log);
        let text = String::from_utf8(out.0.lock().expect("no panic").clone()).expect("text");
        assert!(text.ends_with("\n998\n999\n"));
    }

    #[test]
    fn a_stuck_log_reader_blocks_no_writer_and_dropped_lines_are_reported() {
        let (go_on, told) = mpsc::channel();
        let out = Out::default();
        let log = Log::to(Stuck(told, out.clone())).expect("a thread");
        let mut lines = log.lines.clone();
        for _ in 0..LINES_MAX + 100 {
            lines.write_all(b"x\n").expect("never an error");
        }
        assert!(log.lines.dropped.load(Relaxed) >= 99);
        drop(go_on);
        drop(log);
        let text = String::from_utf8(out.0.lock().expect("no panic").clone()).expect("text");
        assert!(text.contains("lines were dropped"), "{}", text.len());
    }
}
