//! Catches Ctrl-C and SIGTERM, so that a run can clean up and a sweep can report its finished steps.
//!
//! Invariants: a second signal ends the process at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use anyhow::{Result, ensure};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

static IS_REQUESTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

pub(crate) fn catch_signals() {
    for signal in [SIGINT, SIGTERM] {
        flag::register_conditional_default(signal, IS_REQUESTED.clone()).expect("the signal can be handled");
        flag::register(signal, IS_REQUESTED.clone()).expect("the signal can be handled");
    }
}

pub(crate) fn is_requested() -> bool {
    IS_REQUESTED.load(Ordering::Relaxed)
}

/// Returns an error if Ctrl-C or SIGTERM has been received.
pub(crate) fn check() -> Result<()> {
    ensure!(!is_requested(), "interrupted");
    Ok(())
}
