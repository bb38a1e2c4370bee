//! The sections of a bug report about one broker on this machine: its version, settings, check, metrics and log.
//!
//! *Invariants*: the program of a running broker is started only as that broker's user, because any user can give a
//! process the server's name.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{fs, io};

use operator::Common;

use super::capture::{self, LOCAL_PROGRAM_TIME_MAX};
use super::{Section, SectionText, metrics};
use crate::process::{BrokerProcess, installed_server};

/// The subcommands that run a broker.
const RUN_SUBCOMMANDS: [&str; 3] = ["run", "standalone", "raft-cluster"];
/// The arguments that make the server check its machine. They skip the disk test, which would slow a running broker
/// down.
const CHECK_ARGUMENTS: [&str; 2] = ["check", "--no-disk-test"];

pub(super) fn sections_of_stopped(settings: &Path) -> Vec<Section> {
    if let Err(error) = fs::metadata(settings) {
        let why = format!("{}: {error}; name a stopped broker's settings with --config", settings.display());
        return vec![Section::new("a broker on this machine", Err(why))];
    }
    let section = |title, content| Section::new(format!("{title} of the stopped broker"), content);
    let ask = |words: &[&str]| {
        capture::program_output(
            Command::new(installed_server()).arg("--config").arg(settings).args(words),
            LOCAL_PROGRAM_TIME_MAX,
        )
    };
    vec![
        section("version", ask(&["--version"])),
        section("settings", ask(&["--print-config"])),
        section("check", ask(&CHECK_ARGUMENTS)),
    ]
}

pub(super) fn sections_of_running(process: BrokerProcess, common: &Common) -> Vec<Section> {
    let section = |title, content| Section::new(format!("{title} of process {}", process.pid), content);
    let mut sections =
        Vec::from(["status", "limits"].map(|name| section(name, capture::kernel_file(&process.file(name)))));
    match BrokerLaunch::of(process) {
        Ok(launch) => {
            let settings = launch.run_server(launch.arguments().chain(["--print-config"]));
            let metrics = match &settings {
                Ok(settings) => metrics::fetch(settings, common),
                Err(_) => Err("without the settings, the admin port is not known".to_owned()),
            };
            sections.push(section("version", launch.run_server(["--version"])));
            sections.push(section("settings", settings));
            sections.push(section(
                "check",
                launch.run_server(launch.arguments().filter(|it| !RUN_SUBCOMMANDS.contains(it)).chain(CHECK_ARGUMENTS)),
            ));
            sections.push(section("metrics", metrics));
            if !launch.variables().any(|(name, _)| name == "JOURNAL_STREAM") || process.file("fd/2").is_file() {
                sections.push(section("log", capture::broker_log(&process.file("fd/2"))));
            }
        }
        Err(error) => {
            let remedy = if error.kind() == io::ErrorKind::PermissionDenied { "; run this with sudo" } else { "" };
            sections.push(section("settings, check, metrics and log", Err(format!("{error}{remedy}"))));
        }
    }
    sections
}

/// The command line, environment and user with which a running broker was started. The server must be run with the same
/// ones to print that broker's settings.
struct BrokerLaunch {
    process: BrokerProcess,
    command_line: String,
    environment: String,
    user: u32,
    group: u32,
}

impl BrokerLaunch {
    fn of(process: BrokerProcess) -> io::Result<BrokerLaunch> {
        let identity = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino()));
        if identity(&process.file("root"))? != identity(Path::new("/"))? {
            return Err(io::Error::other("the broker is in a container: run this command there"));
        }
        let read = |name| fs::read(process.file(name)).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let status = read("status")?;
        // A line of `/proc/PID/status` has the real id first. The effective id is not used, because it may come from a
        // setuid program.
        let real_id = |label| {
            let ids = status.lines().find_map(|line| line.strip_prefix(label));
            ids.and_then(|ids| ids.split_whitespace().next()?.parse().ok()).ok_or(io::ErrorKind::InvalidData)
        };
        Ok(BrokerLaunch {
            process,
            command_line: read("cmdline")?,
            environment: read("environ")?,
            user: real_id("Uid:")?,
            group: real_id("Gid:")?,
        })
    }

    fn arguments(&self) -> impl Iterator<Item = &str> {
        self.command_line.split_terminator('\0').skip(1)
    }

    fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.environment.split('\0').filter_map(|variable| variable.split_once('='))
    }

    /// Runs the server with `arguments`, as the broker's user and in its environment, and returns the output.
    /// `/proc/PID/exe` leads to the running build even after an upgrade has replaced the file.
    fn run_server<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> SectionText {
        let mut command = Command::new(self.process.file("exe"));
        command.args(arguments).env_clear().envs(self.variables()).current_dir(self.process.file("cwd"));
        command.uid(self.user).gid(self.group).stdin(Stdio::null());
        // SAFETY: setsid is a plain system call, which a forked child may make. It detaches the child from
        // this terminal.
        unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
        capture::program_output(&mut command, LOCAL_PROGRAM_TIME_MAX)
    }
}
