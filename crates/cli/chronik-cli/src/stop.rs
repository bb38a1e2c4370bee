//! Catches Ctrl-C and other stop signals, for the commands that clean up before they end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{process, thread};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;

const WATCH_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Stop {
    is_asked: Arc<AtomicBool>,
    is_immediate: Arc<AtomicBool>,
}

impl Stop {
    /// From now on a signal only asks. A second Ctrl-C ends the process at once.
    pub(crate) fn on_signals() -> Stop {
        let stop = Stop { is_asked: Arc::default(), is_immediate: Arc::default() };
        // SAFETY: this installs no handler, and replaces none.
        let is_under_nohup = unsafe { libc::signal(SIGHUP, libc::SIG_IGN) } == libc::SIG_IGN;
        flag::register_conditional_default(SIGINT, stop.is_asked.clone()).expect("it can be handled");
        for signal in [SIGINT, SIGTERM].into_iter().chain((!is_under_nohup).then_some(SIGHUP)) {
            flag::register_conditional_default(signal, stop.is_immediate.clone()).expect("it can be handled");
            flag::register(signal, stop.is_asked.clone()).expect("it can be handled");
        }
        stop
    }

    pub(crate) fn is_asked(&self) -> bool {
        self.is_asked.load(Ordering::Relaxed)
    }

    /// A signal during this long wait ends the process.
    pub(crate) fn at_once_during<T>(&self, wait: impl FnOnce() -> T) -> T {
        self.is_immediate.store(true, Ordering::Relaxed);
        let outcome = wait();
        self.is_immediate.store(false, Ordering::Relaxed);
        outcome
    }

    /// After a signal before or during this long wait, another thread runs `clean_up` and ends the process.
    pub(crate) fn cleanly_during<T>(&self, wait: impl FnOnce() -> T, clean_up: impl FnOnce() + Send) -> T {
        thread::scope(|scope| {
            let (_waiting, end_of_wait) = mpsc::channel::<()>();
            scope.spawn(move || {
                while end_of_wait.recv_timeout(WATCH_PAUSE) == Err(RecvTimeoutError::Timeout) {
                    if self.is_asked() {
                        clean_up();
                        process::exit(0);
                    }
                }
            });
            wait()
        })
    }
}
