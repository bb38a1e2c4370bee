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
use crate::process::{BrokerProcess, installed_server_path};

/// The subcommands that run a broker.
const RUN_SUBCOMMANDS: [&str; 3] = ["run", "standalone", "raft-cluster"];
/// The arguments that make the server check its machine. They skip the disk test, which would slow a running broker
/// down.
const MACHINE_CHECK_ARGUMENTS: [&str; 2] = ["check", "--no-disk-test"];

pub(super) fn sections_of_stopped(settings_path: &Path) -> Vec<Section> {
    if let Err(error) = fs::metadata(settings_path) {
        let why = format!("{}: {error}; name a stopped broker's settings with --config", settings_path.display());
        return vec![Section::new("a broker on this machine", Err(why))];
    }
    let section = |title, content| Section::new(format!("{title} of the stopped broker"), content);
    let ask = |words: &[&str]| {
        capture::program_output(
            Command::new(installed_server_path()).arg("--config").arg(settings_path).args(words),
            LOCAL_PROGRAM_TIME_MAX,
        )
    };
    vec![
        section("version", ask(&["--version"])),
        section("settings", ask(&["--print-config"])),
        section("check", ask(&MACHINE_CHECK_ARGUMENTS)),
    ]
}

pub(super) fn sections_of_running(process: BrokerProcess, common: &Common) -> Vec<Section> {
    let section = |title, content| Section::new(format!("{title} of process {}", process.pid), content);
    let mut sections =
        Vec::from(["status", "limits"].map(|name| section(name, capture::read_system_file(&process.proc_file(name)))));
    match BrokerLaunch::of(process) {
        Ok(launch) => {
            let settings = launch.run_server_binary(launch.arguments().chain(["--print-config"]));
            let metrics = match &settings {
                Ok(settings) => metrics::fetch(settings, common),
                Err(_) => Err("without the settings, the admin port is not known".to_owned()),
            };
            sections.push(section("version", launch.run_server_binary(["--version"])));
            sections.push(section("settings", settings));
            sections.push(section(
                "check",
                launch.run_server_binary(
                    launch.arguments().filter(|it| !RUN_SUBCOMMANDS.contains(it)).chain(MACHINE_CHECK_ARGUMENTS),
                ),
            ));
            sections.push(section("metrics", metrics));
            if !launch.environment_variables().any(|(name, _)| name == "JOURNAL_STREAM")
                || process.proc_file("fd/2").is_file()
            {
                sections.push(section("log", capture::read_broker_log(&process.proc_file("fd/2"))));
            }
        }
        Err(error) => {
            let remedy = if error.kind() == io::ErrorKind::PermissionDenied { "; run this with sudo" } else { "" };
            sections.push(section("settings, check, metrics and log", Err(format!("{error}{remedy}"))));
        }
    }
    sections
}

/// The command line, environment and user with which a running broker was started. To learn that broker's settings, the
/// report runs `chronik-server --print-config` with the same three.
struct BrokerLaunch {
    process: BrokerProcess,
    command_line: String,
    environment: String,
    uid: u32,
    gid: u32,
}

impl BrokerLaunch {
    fn of(process: BrokerProcess) -> io::Result<BrokerLaunch> {
        let identity = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino()));
        if identity(&process.proc_file("root"))? != identity(Path::new("/"))? {
            return Err(io::Error::other("the broker is in a container: run this command there"));
        }
        let read = |name| fs::read(process.proc_file(name)).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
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
            uid: real_id("Uid:")?,
            gid: real_id("Gid:")?,
        })
    }

    fn arguments(&self) -> impl Iterator<Item = &str> {
        self.command_line.split_terminator('\0').skip(1)
    }

    fn environment_variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.environment.split('\0').filter_map(|variable| variable.split_once('='))
    }

    /// Runs the broker's own executable as a new process with `arguments`, as the broker's user and in its environment,
    /// and returns the output. The executable is found through `/proc/PID/exe`, which works even after an upgrade has
    /// replaced the file.
    fn run_server_binary<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> SectionText {
        let mut command = Command::new(self.process.proc_file("exe"));
        command
            .args(arguments)
            .env_clear()
            .envs(self.environment_variables())
            .current_dir(self.process.proc_file("cwd"));
        command.uid(self.uid).gid(self.gid).stdin(Stdio::null());
        // SAFETY: setsid is a plain system call, which a forked child may make. It detaches the child from
        // this terminal.
        unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
        capture::program_output(&mut command, LOCAL_PROGRAM_TIME_MAX)
    }
}
