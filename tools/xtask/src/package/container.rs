//! Builds the Dockerfile's last stage with podman, and runs it with and without packaging/seccomp.json.
//!
//! Owns: `target/container`, which has podman's storage, so that the user's own images and containers stay untouched.
//! Invariants: nothing is pulled. The given programs stand in for the first stage, and debootstrap's system for the base
//!   image. Only the build has a network, for apt.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use project::command::{capture, command, quietly};
use project::install::{Need, ensure_packages};
use project::workspace;

use super::{PROGRAMS, machine, notices};

/// By default podman raises the two limits, which not every machine permits.
const RUN: &str =
    "run --pull=never --network=none --cap-drop=ALL --timeout=120 --ulimit=nofile=4096 --ulimit=nproc=4096";
const PROFILE: &str = "--security-opt=seccomp=packaging/seccomp.json";
/// The words in the broker's log that say that it could not use io_uring.
const WITHOUT_IO_URING: &str = "without io_uring";

pub(super) fn run(binaries: &Path) -> Result<()> {
    ensure_packages(Need::Containers)?;
    let podman = Podman { folder: workspace::empty_folder(workspace::target().join("container"))? };
    podman.build(binaries)?;
    for program in PROGRAMS {
        podman.call(&format!("{RUN} {PROFILE} --rm --entrypoint={program} chronik --version"))?;
    }
    podman.call(&format!("{RUN} --rm --entrypoint=grep chronik librdkafka/LICENSE /usr/share/doc/chronik/NOTICES"))?;
    println!("ok: the image's last stage builds, has the license notices, and its programs start");

    let log = podman.produce_restart_and_consume("--volume=default:/var/lib/chronik")?;
    let warns = log.lines().any(|line| line.contains("WARN") && line.contains(WITHOUT_IO_URING));
    ensure!(warns, "under the default profile, the broker does not warn that it runs {WITHOUT_IO_URING}:\n{log}");
    println!("ok: under the default seccomp profile, a record survives a restart, and the broker warns");

    let log = podman.produce_restart_and_consume(&format!("--volume=confined:/var/lib/chronik {PROFILE}"))?;
    ensure!(!log.contains(WITHOUT_IO_URING), "with seccomp.json, the broker runs {WITHOUT_IO_URING}:\n{log}");
    ensure!(!log.contains("Function not implemented"), "seccomp.json lacks a system call:\n{log}");
    println!("ok: with seccomp.json, a record survives a restart, and the broker uses io_uring");
    Ok(())
}

struct Podman {
    folder: PathBuf,
}

impl Podman {
    fn command(&self, line: &str) -> Command {
        // runc is Docker's runtime too.
        let mut podman = command("podman", ["--runtime=runc"]);
        for place in ["root", "runroot", "tmpdir"] {
            podman.arg(format!("--{place}")).arg(self.folder.join(place));
        }
        podman.args(line.split(' '));
        podman
    }

    fn call(&self, line: &str) -> Result<String> {
        capture(&mut self.command(line))
    }

    fn build(&self, binaries: &Path) -> Result<()> {
        let (base, stage) = (self.folder.join("base.tar"), self.folder.join("stage"));
        quietly(command("tar", ["-cf"]).arg(&base).arg(".").current_dir(machine::base()?))?;
        quietly(self.command("import").arg(base).arg("debian:bookworm-slim"))?;
        let programs = workspace::empty_folder(stage.join("source/target/dist"))?;
        quietly(command("cp", PROGRAMS.map(|program| binaries.join(program))).arg(programs))?;
        notices::write(&stage.join("source/target/notices"))?;
        let mut build = self.command("build --pull-never --network=host --layers=false --tag=chronik");
        quietly(build.arg(format!("--build-context=build={}", stage.display())).arg("."))
    }

    /// Produces a record to a broker in one container, and consumes it from a second container that is started with the
    /// same `flags`. Returns the logs of both brokers.
    fn produce_restart_and_consume(&self, flags: &str) -> Result<String> {
        let first = self.with_broker(flags, || {
            self.call("exec broker chronik topic create kept")?;
            let input = self.folder.join("input");
            fs::write(&input, "hello\n")?;
            quietly(self.command("exec --interactive broker chronik produce kept").stdin(File::open(input)?))
        })?;
        let second = self.with_broker(flags, || {
            let read = self.call("exec broker chronik consume kept --group readers --until-end")?;
            ensure!(read == "hello\n", "the second container has read {read:?}");
            Ok(())
        })?;
        Ok(first + &second)
    }

    /// Calls `work` while a broker runs in a new container, and returns the broker's log.
    fn with_broker(&self, flags: &str, work: impl FnOnce() -> Result<()>) -> Result<String> {
        self.call(&format!("{RUN} {flags} --detach --name=broker --replace chronik"))?;
        let worked = self.await_health().and_then(|()| work());
        self.call("stop broker")?;
        let log = String::from_utf8(self.command("logs broker").output()?.stderr)?;
        worked.with_context(|| log.clone())?;
        ensure!(self.call("wait broker")?.trim() == "0", "the broker has not stopped cleanly:\n{log}");
        Ok(log)
    }

    /// The container's timeout ends the wait.
    fn await_health(&self) -> Result<()> {
        while let Err(error) = self.call("exec broker chronik health") {
            ensure!(!self.call("ps --quiet")?.is_empty(), error);
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }
}
