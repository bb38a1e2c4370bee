//! Gathers the facts for `chronik-server check` from the system. Nothing here decides what is good or bad.

#![allow(clippy::disallowed_methods, reason = "the simulator runs no subcommands")]

mod directory;
mod disk_test;
mod host;
mod interrupts;
mod keys;
mod network;
mod remote;

use std::path::Path;

use super::Check;
use super::facts::Facts;
use crate::server::data_dirs;

pub(super) fn all(Check { config, settings_file, client_certificates, tests_disks, .. }: &Check) -> Facts {
    let host = host::gather(config);
    let mut process = config.process.clone();
    let layout_error = data_dirs::resolve(&mut process).err();
    let mut directories: Vec<_> = process.data_dirs().map(|path| directory::gather(path, &process)).collect();
    if *tests_disks {
        disk_test::run_all(&mut directories, config.broker.log_dir_usage_max_percent);
    }
    let network = network::gather(&process, config.configured("listeners").is_some());
    Facts {
        host,
        layout_error,
        directories,
        network,
        keys: keys::gather(config, settings_file.as_deref(), client_certificates),
        remote: process.remote_storage.as_ref().map(remote::gather),
    }
}

/// The text of a file in /proc or /sys, without its line break.
fn read(path: impl AsRef<Path>) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.trim().to_owned())
}
