//! The sections of a bug report that describe this machine, including the brokers' log in systemd's journal.

use std::path::Path;
use std::process::Command;

use super::capture::{self, LOCAL_PROGRAM_TIME_MAX};
use super::{Section, SectionText};

const SYSTEM_FILES: [&str; 5] =
    ["/etc/os-release", "/proc/version", "/proc/loadavg", "/proc/meminfo", "/proc/diskstats"];
/// The arguments of `journalctl` that select the log of every `chronik-server`, whichever systemd unit runs it, and
/// systemd's own messages about the starts and stops of `chronik.service`.
const BROKER_JOURNAL_FILTER: &str = "--lines=20000 SYSLOG_IDENTIFIER=chronik-server + UNIT=chronik.service";
/// The arguments of `journalctl` that select the kernel's warnings, such as disk errors and kills for lack of memory.
const KERNEL_JOURNAL_FILTER: &str = "--lines=200 --priority=warning _TRANSPORT=kernel";

pub(super) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into()
}

pub(super) fn sections() -> Vec<Section> {
    let mut sections =
        Vec::from(SYSTEM_FILES.map(|path| Section::new(path, capture::read_system_file(Path::new(path)))));
    sections.push(Section::new("the kernel's warnings", read_journal(KERNEL_JOURNAL_FILTER)));
    sections.push(Section::new("the brokers' log in the journal", read_journal(BROKER_JOURNAL_FILTER)));
    sections
}

fn read_journal(filter: &str) -> SectionText {
    let mut command = Command::new("journalctl");
    command.args(["--quiet", "--no-pager", "--utc", "--output=short-iso"]).args(filter.split(' '));
    let entries = capture::program_output(&mut command, LOCAL_PROGRAM_TIME_MAX)?;
    if entries.is_empty() { Err("the journal shows this user no such entries".to_owned()) } else { Ok(entries) }
}
