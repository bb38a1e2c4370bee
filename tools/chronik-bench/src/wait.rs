//! Waits for the cluster while a run is set up or cleaned up.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::interrupt;

const WAIT_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Repeats `attempt` until it returns a value or an error. Fails with the message `timeout_message` after a minute.
/// Ctrl-C ends the wait with an error too.
pub(crate) fn until<T>(timeout_message: &str, mut attempt: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        if let Some(value) = attempt()? {
            return Ok(value);
        }
        interrupt::check()?;
        ensure!(Instant::now() < deadline, "{timeout_message}");
        std::thread::sleep(RETRY_PAUSE);
    }
}
