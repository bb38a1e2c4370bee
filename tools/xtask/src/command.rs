//! Runs other programs, always by argument list and never through a shell. Errors name the whole command line.
//!
//! Invariants: a non-zero exit status is an error. Standard input is empty, so no program can block on a prompt.
//! Not here: the choice of programs.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

/// Whether a program with this name is in PATH.
pub(crate) fn exists(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// A command that runs in the repository root, without standard input.
pub(crate) fn command<I, S>(program: &str, arguments: I) -> Command
where
    I: IntoIterator<Item = S>,
    S: AsRef<std::ffi::OsStr>,
{
    let mut command = Command::new(program);
    command.args(arguments).current_dir(crate::workspace::root()).stdin(Stdio::null());
    command
}

/// Builds a command for the cargo binary that started this task. Removes the environment variables that cargo set for
/// this package; otherwise, build scripts that watch them would keep rerunning and triggering rebuilds.
pub(crate) fn cargo<I, S>(arguments: I) -> Command
where
    I: IntoIterator<Item = S>,
    S: AsRef<std::ffi::OsStr>,
{
    let mut cargo = command(&std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()), arguments);
    let of_a_package = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(of_a_package)) {
        cargo.env_remove(name);
    }
    cargo
}

/// A cargo command over the whole workspace, in the profile that all steps of the gate share.
pub(crate) fn gate_cargo(subcommand: &str) -> Command {
    let mut cargo = cargo([subcommand, "--profile", "gate", "--workspace"]);
    // Without this, librdkafka is optimised in every profile, which costs more build time than it saves in the tests.
    cargo.env("CFLAGS", "-O0 -g0");
    cargo
}

/// Runs the command, and prints its output.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| line(command))?;
    ensure!(status.success(), "{} ended with {status}", line(command));
    Ok(())
}

/// Runs the command and returns its standard output; its standard error is printed.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output().with_context(|| line(command))?;
    ensure!(output.status.success(), "{} ended with {}", line(command), output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs the command without printing its output. If it fails, the error contains the end of the output.
pub(crate) fn quietly(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| line(command))?;
    if !output.status.success() {
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        let tail: Vec<&str> = said.lines().rev().take(20).collect();
        let tail: Vec<&str> = tail.into_iter().rev().collect();
        bail!("{} ended with {}:\n{}", line(command), output.status, tail.join("\n"));
    }
    Ok(())
}

/// Runs the command, and prints its standard output line by line. Returns whether it succeeded, and all these lines.
pub(crate) fn watched(command: &mut Command) -> Result<(bool, Vec<String>)> {
    watched_for(command, |_| true)
}

/// As [`watched`], but prints only the lines that are `of_interest`.
pub(crate) fn watched_for(command: &mut Command, of_interest: fn(&str) -> bool) -> Result<(bool, Vec<String>)> {
    let mut child = command.stdout(Stdio::piped()).spawn().with_context(|| line(command))?;
    let stdout = child.stdout.take().expect("standard output was asked for");
    let mut lines = Vec::new();
    for text in BufReader::new(stdout).lines() {
        let text = text.with_context(|| line(command))?;
        if of_interest(&text) {
            println!("{text}");
        }
        lines.push(text);
    }
    Ok((child.wait().with_context(|| line(command))?.success(), lines))
}

/// The command line, as a person would type it.
fn line(command: &Command) -> String {
    let mut words = vec![Path::new(command.get_program()).display().to_string()];
    words.extend(command.get_args().map(|argument| argument.to_string_lossy().into_owned()));
    words.join(" ")
}
