//! The parts of a bug report about one broker on this machine: its version, settings, check, metrics and log.
//!
//! *Invariants*: the program of a running broker is started only as that broker's user, because any user can give a
//! process the server's name.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{fs, io};

use operator::Common;

use super::capture::{self, LOCAL_TIME_MAX};
use super::{Content, Part, metrics};
use crate::process::{BrokerProcess, installed_server};

/// The subcommands that run a broker.
const RUNNING: [&str; 3] = ["run", "standalone", "raft-cluster"];
/// A test of the disk would slow the broker down.
const CHECK: [&str; 2] = ["check", "--no-disk-test"];

pub(super) fn stopped(settings: &Path) -> Vec<Part> {
    if let Err(error) = fs::metadata(settings) {
        let why = format!("{}: {error}; name a stopped broker's settings with --config", settings.display());
        return vec![Part::new("a broker on this machine", Err(why))];
    }
    let part = |title, content| Part::new(format!("{title} of the stopped broker"), content);
    let ask = |words: &[&str]| {
        capture::output(Command::new(installed_server()).arg("--config").arg(settings).args(words), LOCAL_TIME_MAX)
    };
    vec![part("version", ask(&["--version"])), part("settings", ask(&["--print-config"])), part("check", ask(&CHECK))]
}

pub(super) fn running(process: BrokerProcess, common: &Common) -> Vec<Part> {
    let part = |title, content| Part::new(format!("{title} of process {}", process.pid), content);
    let mut parts = Vec::from(["status", "limits"].map(|name| part(name, capture::file(&process.file(name)))));
    match Launch::of(process) {
        Ok(launch) => {
            let settings = launch.ask(launch.arguments().chain(["--print-config"]));
            let metrics = match &settings {
                Ok(settings) => metrics::fetch(settings, common),
                Err(_) => Err("without the settings, the admin port is not known".to_owned()),
            };
            parts.push(part("version", launch.ask(["--version"])));
            parts.push(part("settings", settings));
            parts.push(part("check", launch.ask(launch.arguments().filter(|it| !RUNNING.contains(it)).chain(CHECK))));
            parts.push(part("metrics", metrics));
            if !launch.variables().any(|(name, _)| name == "JOURNAL_STREAM") || process.file("fd/2").is_file() {
                parts.push(part("log", capture::log(&process.file("fd/2"))));
            }
        }
        Err(error) => {
            let remedy = if error.kind() == io::ErrorKind::PermissionDenied { "; run this with sudo" } else { "" };
            parts.push(part("settings, check, metrics and log", Err(format!("{error}{remedy}"))));
        }
    }
    parts
}

/// How a broker was started. Its settings come from all of this.
struct Launch {
    process: BrokerProcess,
    command_line: String,
    environment: String,
    user: u32,
    group: u32,
}

impl Launch {
    fn of(process: BrokerProcess) -> io::Result<Launch> {
        let identity = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino()));
        if identity(&process.file("root"))? != identity(Path::new("/"))? {
            return Err(io::Error::other("the broker is in a container: run this command there"));
        }
        let read = |name| fs::read(process.file(name)).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let status = read("status")?;
        // The real ids come first. The effective ones may be those of a setuid program.
        let real_id = |label| {
            let ids = status.lines().find_map(|line| line.strip_prefix(label));
            ids.and_then(|ids| ids.split_whitespace().next()?.parse().ok()).ok_or(io::ErrorKind::InvalidData)
        };
        Ok(Launch {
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

    /// Runs the broker's own build, even after an upgrade has replaced the file.
    fn ask<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> Content {
        let mut command = Command::new(self.process.file("exe"));
        command.args(arguments).env_clear().envs(self.variables()).current_dir(self.process.file("cwd"));
        command.uid(self.user).gid(self.group).stdin(Stdio::null());
        // SAFETY: setsid is a plain system call, which a forked child may make. It takes this terminal from the child.
        unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
        capture::output(&mut command, LOCAL_TIME_MAX)
    }
}
