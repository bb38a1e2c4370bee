//! Runs other programs, always by argument list and never through a shell. Errors name the whole command line.
//!
//! Invariants: a non-zero exit status is an error. Standard input is empty, so no program can block on a prompt.
//! Not here: the choice of programs.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

/// Whether a program with this name is in PATH.
pub fn exists(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// A command that runs in the repository root, without standard input.
pub fn command(program: impl AsRef<OsStr>, arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(crate::workspace::root()).stdin(Stdio::null());
    command
}

/// Builds a command for the cargo binary that started this task. Removes the environment variables that cargo set for
/// this package; otherwise, build scripts that watch them would keep rerunning and triggering rebuilds.
pub fn cargo(arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Command {
    let mut cargo = command(std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()), arguments);
    let of_a_package = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(of_a_package)) {
        cargo.env_remove(name);
    }
    cargo
}

/// Runs the command, and prints its output.
pub fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| line(command))?;
    ensure!(status.success(), "{} ended with {status}", line(command));
    Ok(())
}

/// Runs the command and returns its standard output; its standard error is printed.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output().with_context(|| line(command))?;
    ensure!(output.status.success(), "{} ended with {}", line(command), output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs the command and returns its standard output, without printing anything. If it fails, the error contains the end
/// of its output.
pub fn capture(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| line(command))?;
    if !output.status.success() {
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        bail!(
            "{} ended with {}:\n{}",
            line(command),
            output.status,
            lines[lines.len().saturating_sub(40)..].join("\n")
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// As [`capture`], for a command whose output does not matter.
pub fn quietly(command: &mut Command) -> Result<()> {
    capture(command).map(drop)
}

/// Runs the command, and prints its standard output line by line. Returns whether it succeeded, and all these lines.
pub fn watched(command: &mut Command) -> Result<(bool, Vec<String>)> {
    watched_for(command, |_| true)
}

/// As [`watched`], but prints only the lines that are `of_interest`.
pub fn watched_for(command: &mut Command, of_interest: fn(&str) -> bool) -> Result<(bool, Vec<String>)> {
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

/// The last line of a program's output that is a JSON object.
pub fn last_json(output: &str) -> Result<serde_json::Value> {
    let line = output.lines().rfind(|line| line.starts_with('{'));
    Ok(serde_json::from_str(line.with_context(|| format!("no line of JSON in\n{output}"))?)?)
}

/// The command line, as a person would type it.
fn line(command: &Command) -> String {
    let mut words = vec![Path::new(command.get_program()).display().to_string()];
    words.extend(command.get_args().map(|argument| argument.to_string_lossy().into_owned()));
    words.join(" ")
}
