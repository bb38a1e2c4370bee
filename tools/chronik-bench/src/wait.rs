//! Waits for the cluster while a run is set up or cleaned up.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::interrupt;

const WAIT_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

/// Repeats `attempt` until it gives a value or an error. Fails with `otherwise` after a minute, and after Ctrl-C.
pub(crate) fn until<T>(otherwise: &str, mut attempt: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        if let Some(value) = attempt()? {
            return Ok(value);
        }
        interrupt::check()?;
        ensure!(Instant::now() < deadline, "{otherwise}");
        std::thread::sleep(PAUSE);
    }
}
