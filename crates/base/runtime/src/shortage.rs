//! Waiting out a shortage of space, descriptors or memory.
//!
//! *Why* a shared function: all callers handle a shortage the same way. They retry, which is safe because nothing was
//! written, and log only the first failure.

use std::fmt::Display;
use std::time::Duration;

use crate::Rt;

/// Pause before a necessary write is retried after there was no space.
pub const NO_SPACE_RETRY: Duration = Duration::from_millis(500);

/// Repeats `attempt` until it succeeds, or fails with an error for which `is_waited_out` is false. Logs `notice` the
/// first time that it has to wait.
pub async fn wait_out<T, E: Display>(
    rt: &Rt,
    notice: impl Display,
    is_waited_out: impl Fn(&E) -> bool,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    let mut is_told = false;
    loop {
        let error = match attempt().await {
            Err(error) if is_waited_out(&error) => error,
            outcome => return outcome,
        };
        if !std::mem::replace(&mut is_told, true) {
            tracing::warn!("{notice}: {error}");
        }
        rt.sleep(NO_SPACE_RETRY).await;
    }
}
