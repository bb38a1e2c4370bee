//! Lints the Ansible role, and tries it on machines with their own systemd, sshd and sudo.
//!
//! Owns: `target/ansible` (a Python environment) and `target/ansible-trial` (inventories, keys, and each run's output).
//! Invariants: the trial runs in a network namespace of its own, so it reaches only its machines.
//! Not here: the machines and the playbook's runs (`cluster`), the scenarios (`steps`), and the load (`load`).

mod cluster;
mod load;
mod steps;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use project::command::{command, quietly, run as run_command};
use project::install::{Need, ensure_packages, python};
use project::workspace;

use super::machine;
use cluster::TestCluster;

const FOLDER: &str = "packaging/ansible";

/// Arguments of `cargo xtask ansible`.
#[derive(Args)]
pub(crate) struct Options {
    /// The package that `cargo xtask package` has built. The trial needs root.
    deb: PathBuf,
    /// Tries only this kind of cluster.
    #[arg(long)]
    only: Option<Security>,
    /// Set when the command has started itself again in a new network namespace.
    #[arg(long, hide = true)]
    isolated: bool,
}

/// Whether the cluster under test is open, or has the TLS and the logins of `chronik init-secure`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Security {
    Plain,
    Tls,
}

/// Runs ansible-lint on the role, and the examples in the docstrings of its filter plugin.
pub(crate) fn lint() -> Result<()> {
    install()?;
    run_command(ansible("ansible-lint")?.args(["--offline", "--strict", "--profile=production", "-qq"]))?;
    let filter = "roles/chronik/filter_plugins/losses.py";
    run_command(ansible("python")?.args(["-B", "-m", "doctest", filter]))
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let deb = options.deb.canonicalize().with_context(|| options.deb.display().to_string())?;
    if !options.isolated {
        ensure_packages(Need::Packages)?;
        install()?;
        machine::base()?;
        let mut again = Command::new("unshare");
        again.arg("--net").arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
        return run_command(again.arg("--isolated"));
    }
    let folder = workspace::empty_folder(workspace::target().join("ansible-trial"))?;
    fs::copy(deb, folder.join("chronik.deb"))?;
    // The upgrade test needs `later.deb`, which has the same programs under a higher version. The programs that are
    // unpacked into `later/` serve as the test's clients.
    let repack = "dpkg-deb --raw-extract chronik.deb later
                  sed -i 's/^Version: .*/&.later/' later/DEBIAN/control
                  dpkg-deb -Znone --build later";
    quietly(command("sh", ["-ec", repack]).current_dir(&folder))?;
    cluster::create_bridge()?;
    for security in options.only.map_or(vec![Security::Plain, Security::Tls], |only| vec![only]) {
        steps::run(&mut TestCluster::new(&folder, security)?)?;
    }
    Ok(())
}

fn install() -> Result<()> {
    python::environment("ansible", &format!("{FOLDER}/requirements.txt"))
}

/// A command for a program of Ansible's Python environment. It runs in [`FOLDER`], so that it reads our ansible.cfg.
fn ansible(program: &str) -> Result<Command> {
    let home = workspace::target().join("ansible");
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([home.join("bin")].into_iter().chain(std::env::split_paths(&inherited)))?;
    let mut ansible = command(home.join("bin").join(program), None::<&str>);
    ansible.current_dir(workspace::root().join(FOLDER));
    ansible.env("PATH", path).env("ANSIBLE_HOME", home.join("state")).env("LC_ALL", "C.UTF-8");
    // Ansible's own libraries would print deprecation warnings that we cannot act on.
    ansible.env("PYTHONWARNINGS", "ignore");
    Ok(ansible)
}
