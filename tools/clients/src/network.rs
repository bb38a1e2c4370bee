//! Moves this process into a network namespace that has only the loopback interface.
//!
//! Why: test suites use default addresses (`localhost:9092`), and ports where nothing should listen. In a namespace of
//! its own, a suite reaches only the brokers of this run, and fixed ports are free.

use std::fs;

use anyhow::{Context, Result};
use project::command::{command, run};
use rustix::process::{getegid, geteuid};
use rustix::thread::{UnshareFlags, unshare_unsafe};

/// Moves this process and its future children into a new network namespace. All downloads must finish before this call.
pub(crate) fn leave() -> Result<()> {
    let (user, group) = (geteuid().as_raw(), getegid().as_raw());
    let flags = if user == 0 { UnshareFlags::NEWNET } else { UnshareFlags::NEWUSER | UnshareFlags::NEWNET };
    // SAFETY: no descriptor is affected. This process has no other threads, as a new user namespace demands.
    unsafe { unshare_unsafe(flags) }.context("a network namespace cannot be made here")?;
    if user != 0 {
        // Without this mapping to root, the process would lose the right to configure the network when it executes
        // another program.
        fs::write("/proc/self/setgroups", "deny").context("setgroups")?;
        fs::write("/proc/self/uid_map", format!("0 {user} 1")).context("uid_map")?;
        fs::write("/proc/self/gid_map", format!("0 {group} 1")).context("gid_map")?;
    }
    run(&mut command("ip", ["link", "set", "lo", "up"]))
}
