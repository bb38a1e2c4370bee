//! Finds the brokers that run on this machine, and their threads, in `/proc`.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const SERVER_PROGRAM: &str = "chronik-server";
/// The name of a shard's thread is this prefix and the shard's number. The threads of the shard's blocking pool have
/// the same name.
pub(crate) const SHARD_THREAD_PREFIX: &str = "shard-";
/// The name of an io_uring worker in the kernel is this prefix and the id of the thread that it works for.
pub(crate) const URING_WORKER_THREAD_PREFIX: &str = "iou-wrk-";

/// The path of `chronik-server`: the one in this program's directory, or else the one in PATH.
pub(crate) fn installed_server_path() -> PathBuf {
    let beside = std::env::current_exe().map(|path| path.with_file_name(SERVER_PROGRAM));
    beside.ok().filter(|path| path.exists()).unwrap_or(SERVER_PROGRAM.into())
}

#[derive(Clone, Copy)]
pub(crate) struct BrokerProcess {
    pub(crate) pid: u32,
}

impl BrokerProcess {
    pub(crate) fn all() -> Vec<BrokerProcess> {
        let servers = task_ids_and_names(Path::new("/proc")).into_iter().filter(|(_, name)| name == SERVER_PROGRAM);
        servers.map(|(pid, _)| BrokerProcess { pid }).filter(|process| process.shard_count() > 0).collect()
    }

    /// Parses the value of `--pid`. Any process with shard threads counts as a broker, whatever its program is called.
    pub(crate) fn parse(pid_text: &str) -> Result<BrokerProcess, String> {
        let process = pid_text.trim().parse().ok().map(|pid| BrokerProcess { pid });
        let broker = process.filter(|process| process.shard_count() > 0);
        broker.ok_or_else(|| format!("no running broker has this process id; `pgrep -a {SERVER_PROGRAM}` lists them"))
    }

    /// The path of the file `name` in the process's directory in `/proc`.
    pub(crate) fn proc_file(self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.pid).into()
    }

    /// Whether the process still runs. A zombie keeps its directory in `/proc`, but its command line is empty.
    pub(crate) fn is_running(self) -> bool {
        fs::read(self.proc_file("cmdline")).is_ok_and(|line| !line.is_empty())
    }

    pub(crate) fn shard_count(self) -> u32 {
        let threads = task_ids_and_names(&self.proc_file("task"));
        let numbers = threads.iter().filter_map(|(_, name)| number_after(SHARD_THREAD_PREFIX, name));
        numbers.max().map_or(0, |last| last + 1)
    }

    /// Returns the thread ids of a shard's executor, its blocking pool, and its io_uring workers in the kernel.
    pub(crate) fn thread_ids_of_shard(self, shard: u32) -> Vec<u32> {
        let threads = task_ids_and_names(&self.proc_file("task"));
        let named = |prefix: &str, numbers: &[u32]| -> Vec<u32> {
            let is_wanted = |name| number_after(prefix, name).is_some_and(|number| numbers.contains(&number));
            threads.iter().filter(|(_, name)| is_wanted(name)).map(|(id, _)| *id).collect()
        };
        let own = named(SHARD_THREAD_PREFIX, &[shard]);
        [named(URING_WORKER_THREAD_PREFIX, &own), own].concat()
    }
}

fn number_after(prefix: &str, name: &str) -> Option<u32> {
    name.strip_prefix(prefix)?.parse().ok()
}

/// The id and name of each process or thread in a folder of `/proc`.
fn task_ids_and_names(folder: &Path) -> Vec<(u32, String)> {
    let task = |entry: fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        Some((id, fs::read_to_string(entry.path().join("comm")).ok()?.trim_end().to_owned()))
    };
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(task).collect()
}
