//! The parts of a bug report that describe this machine, and the brokers' log in its journal.

use std::path::Path;
use std::process::Command;

use super::capture::{self, LOCAL_TIME_MAX};
use super::{Content, Part};

const FILES: [&str; 5] = ["/etc/os-release", "/proc/version", "/proc/loadavg", "/proc/meminfo", "/proc/diskstats"];
/// What brokers have written under any unit, and what systemd says about their starts and ends.
const BROKERS: &str = "--lines=20000 SYSLOG_IDENTIFIER=chronik-server + UNIT=chronik.service";
/// Errors of disks, and kills for lack of memory.
const KERNEL: &str = "--lines=200 --priority=warning _TRANSPORT=kernel";

pub(super) fn name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into()
}

pub(super) fn parts() -> Vec<Part> {
    let mut parts = Vec::from(FILES.map(|path| Part::new(path, capture::file(Path::new(path)))));
    parts.push(Part::new("the kernel's warnings", journal(KERNEL)));
    parts.push(Part::new("the brokers' log in the journal", journal(BROKERS)));
    parts
}

fn journal(selection: &str) -> Content {
    let mut command = Command::new("journalctl");
    command.args(["--quiet", "--no-pager", "--utc", "--output=short-iso"]).args(selection.split(' '));
    let entries = capture::output(&mut command, LOCAL_TIME_MAX)?;
    if entries.is_empty() { Err("the journal shows this user no such entries".to_owned()) } else { Ok(entries) }
}
