//! Finds the brokers that run on this machine, and their threads, in `/proc`.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const SERVER: &str = "chronik-server";
/// A shard's number follows. The threads of its blocking pool have the same name.
pub(crate) const SHARD_THREAD: &str = "shard-";
/// A kernel worker of io_uring. The id of the thread that it works for follows.
pub(crate) const WORKER_THREAD: &str = "iou-wrk-";

/// The server beside this program, or else the one in PATH.
pub(crate) fn installed_server() -> PathBuf {
    let beside = std::env::current_exe().map(|path| path.with_file_name(SERVER));
    beside.ok().filter(|path| path.exists()).unwrap_or(SERVER.into())
}

#[derive(Clone, Copy)]
pub(crate) struct BrokerProcess {
    pub(crate) pid: u32,
}

impl BrokerProcess {
    pub(crate) fn all() -> Vec<BrokerProcess> {
        let servers = tasks(Path::new("/proc")).into_iter().filter(|(_, name)| name == SERVER);
        servers.map(|(pid, _)| BrokerProcess { pid }).filter(|process| process.shards() > 0).collect()
    }

    /// Parses the value of `--pid`. The program may have any name.
    pub(crate) fn parse(text: &str) -> Result<BrokerProcess, String> {
        let process = text.trim().parse().ok().map(|pid| BrokerProcess { pid });
        let broker = process.filter(|process| process.shards() > 0);
        broker.ok_or_else(|| format!("no running broker has this process id; `pgrep -a {SERVER}` lists them"))
    }

    /// A file of the process in `/proc`.
    pub(crate) fn file(self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.pid).into()
    }

    /// An ended process keeps its entry until its parent has waited for it.
    pub(crate) fn is_running(self) -> bool {
        fs::read(self.file("cmdline")).is_ok_and(|line| !line.is_empty())
    }

    pub(crate) fn shards(self) -> u32 {
        let threads = tasks(&self.file("task"));
        let numbers = threads.iter().filter_map(|(_, name)| number_after(SHARD_THREAD, name));
        numbers.max().map_or(0, |last| last + 1)
    }

    /// The ids of a shard's executor, its blocking pool, and its workers in the kernel.
    pub(crate) fn threads_of(self, shard: u32) -> Vec<u32> {
        let threads = tasks(&self.file("task"));
        let named = |prefix: &str, numbers: &[u32]| -> Vec<u32> {
            let is_wanted = |name| number_after(prefix, name).is_some_and(|number| numbers.contains(&number));
            threads.iter().filter(|(_, name)| is_wanted(name)).map(|(id, _)| *id).collect()
        };
        let own = named(SHARD_THREAD, &[shard]);
        [named(WORKER_THREAD, &own), own].concat()
    }
}

fn number_after(prefix: &str, name: &str) -> Option<u32> {
    name.strip_prefix(prefix)?.parse().ok()
}

/// The id and name of each process or thread in a folder of `/proc`.
fn tasks(folder: &Path) -> Vec<(u32, String)> {
    let task = |entry: fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        Some((id, fs::read_to_string(entry.path().join("comm")).ok()?.trim_end().to_owned()))
    };
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(task).collect()
}
