//! Ends a call to a frozen broker early, so that time is left to ask the broker that takes its place.
//!
//! A late response proves nothing, because a broker may hold a request. But such a broker still greets a new connection.

use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender, TryRecvError};
use std::time::Duration;

const PROBE_PAUSE: Duration = Duration::from_secs(1);

/// Watches until it is dropped.
pub(crate) struct Watchdog {
    _call: Sender<()>,
    has_fired: Arc<AtomicBool>,
}

impl Watchdog {
    /// Shuts the socket down once `is_frozen` says so. `None`: the process is short of descriptors or threads.
    pub(crate) fn start(socket: &TcpStream, is_frozen: impl Fn() -> bool + Send + 'static) -> Option<Watchdog> {
        let (socket, (call, end_of_call)) = (socket.try_clone().ok()?, mpsc::channel());
        let watchdog = Watchdog { _call: call, has_fired: Arc::default() };
        let has_fired = watchdog.has_fired.clone();
        let watch = move || {
            while end_of_call.recv_timeout(PROBE_PAUSE) == Err(RecvTimeoutError::Timeout) {
                if is_frozen() && end_of_call.try_recv() == Err(TryRecvError::Empty) {
                    has_fired.store(true, Ordering::SeqCst);
                    let _ = socket.shutdown(Shutdown::Both);
                }
            }
        };
        std::thread::Builder::new().spawn(watch).ok().map(|_| watchdog)
    }

    pub(crate) fn has_fired(&self) -> bool {
        self.has_fired.load(Ordering::SeqCst)
    }
}
