//! A broker in a container with many processors and little memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use kafka_protocol::records::Compression;

use crate::support::broker::{Broker, Options, free_port, server};
use crate::support::load::{create_topic, read};
use crate::support::wire::{PRODUCE_VERSION, Wire, batch, produce_to_all};
use crate::support::{eventually, guard, load::LIMIT};

const MIB: usize = 1 << 20;

struct Cgroup(PathBuf);

impl Cgroup {
    /// `None`: this process may not create a cgroup that limits memory.
    fn with_memory(bytes: usize) -> Option<Cgroup> {
        let versions = [("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")];
        versions.iter().find_map(|(root, limit)| {
            let cgroup = Cgroup(Path::new(root).join(format!("chronik-test-{}", std::process::id())));
            fs::create_dir(&cgroup.0).ok()?;
            // Without the memory controller, this file does not exist and cannot be created.
            fs::write(cgroup.0.join(limit), bytes.to_string()).ok()?;
            Some(cgroup)
        })
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // An error is ignored: an empty cgroup that remains does no harm.
        let _left = fs::remove_dir(&self.0);
    }
}

/// A broker that is confined to a cgroup from the moment it starts.
struct Contained {
    child: Child,
    bootstrap: String,
    _data: tempfile::TempDir,
    _cgroup: Cgroup,
}

impl Contained {
    fn start(cgroup: Cgroup, arguments: &[&str]) -> Contained {
        let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
        let port = free_port().to_string();
        let mut command = Command::new("sh");
        command.args(["-c", "echo $$ > \"$0\" && exec \"$@\""]).arg(cgroup.0.join("cgroup.procs")).arg(server());
        command.args(["standalone", "--kafka-port", &port, "--data-dir"]).arg(data.path()).args(arguments);
        // A broker refuses environment variables that it does not know, such as those of this harness.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CHRONIK_")) {
            command.env_remove(name);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = guard::spawn(command).expect("a shell");
        Contained { child, bootstrap: format!("127.0.0.1:{port}"), _data: data, _cgroup: cgroup }
    }
}

impl Drop for Contained {
    fn drop(&mut self) {
        // The process may already have been killed for using too much memory: that is what the test checks.
        let _ended = self.child.kill();
        let _status = self.child.wait();
    }
}

#[test]
#[ignore = "needs cgroups"]
fn eight_shards_with_512_mib_accept_more_records_than_fit_in_memory() {
    const PARTITIONS: i32 = 128;
    let cgroup = Cgroup::with_memory(512 * MIB).expect("this process may make a cgroup that limits memory");
    let mut broker = Contained::start(cgroup, &["--shards=8"]);
    eventually(LIMIT, "it listens", || std::net::TcpStream::connect(&broker.bootstrap).ok());
    create_topic(&broker.bootstrap, "t", PARTITIONS, &[]);
    let (value, mut wire) = (vec![7; 50_000], Wire::connect(&broker.bootstrap));
    wire.set_limit(LIMIT);
    // Write 4 MiB to each partition, which is how much each log would cache on a machine with plenty of memory.
    let request = produce_to_all("t", PARTITIONS, &batch(&[&value], Compression::None));
    for _ in 0..84 {
        let answer = wire.ask(&request, PRODUCE_VERSION);
        let codes = answer.responses.iter().flat_map(|topic| &topic.partition_responses).map(|part| part.error_code);
        assert_eq!(codes.filter(|code| *code != 0).count(), 0);
    }
    for partition in [0, 77] {
        assert_eq!(read(&broker.bootstrap, "t", partition, 0, 84).len(), 84);
    }
    assert_eq!(broker.child.try_wait().expect("our own child"), None, "it was killed");
}

#[test]
fn the_request_memory_limit_follows_queued_max_request_bytes() {
    const SMALL_REQUESTS: f64 = (2 * 32 * MIB) as f64;
    let settings = vec!["queued.max.request.bytes=20000000".into()];
    let broker = Broker::start_with(Options { settings, arguments: vec!["--shards=2".into()], ..Options::default() });
    let is_limit = |series: &str| series.starts_with("chronik_memory_limit_bytes") && series.contains("requests");
    let limit = eventually(LIMIT, "both shards have shown it", || {
        let limit: f64 =
            broker.scrape().into_iter().filter(|(series, _)| is_limit(series)).map(|(_, bytes)| bytes).sum();
        (limit > SMALL_REQUESTS).then_some(limit - SMALL_REQUESTS)
    });
    assert!((19.9e6..=20e6).contains(&limit), "{limit}");
}
