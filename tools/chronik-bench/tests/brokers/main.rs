//! The tests of chronik-bench that need a real Chronik broker. This file finds the programs and free ports for them.

mod secure;
mod workloads;

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use harness::broker::ADMIN_OFFSET;

const BENCH: &str = env!("CARGO_BIN_EXE_chronik-bench");

/// The broker that cargo has built beside chronik-bench, unless `CHRONIK_TEST_SERVER` names another.
fn server() -> PathBuf {
    let beside = || Path::new(BENCH).with_file_name("chronik-server");
    std::env::var_os("CHRONIK_TEST_SERVER").map_or_else(beside, Into::into)
}

/// Returns the first of enough consecutive free ports for a cluster of `nodes` brokers, from `first` on. Each test has
/// its own hundred ports between 28,000 and 28,500, below the ephemeral ports and apart from those of the black-box
/// tests.
fn free_ports(first: u16, nodes: u16) -> u16 {
    let is_free =
        |port: u16| [port, port + ADMIN_OFFSET].iter().all(|it| TcpListener::bind(("127.0.0.1", *it)).is_ok());
    (first..first + 90).find(|port| (*port..port + 2 * nodes).all(is_free)).expect("a port is free")
}
