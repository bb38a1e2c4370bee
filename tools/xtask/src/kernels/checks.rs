//! The checks that `cargo xtask kernels` makes of a broker in a virtual machine, the guest.
//!
//! Why chronik-bench runs on the host: it is not emulated there, and needs no build for ARM.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use project::command::{capture, command, last_json};

use super::arch::Arch;
use super::guest_broker::{Broker, LaunchOptions};
use super::machine::{KillOnDrop, Machine, WAIT_MAX, wait_for};

/// The claim that the report prints, and the function that verifies the claim.
pub(super) type Check = (&'static str, fn(&mut Fixture) -> Result<()>);

pub(super) const IN_EVERY_CASE: [Check; 2] = [
    ("every acknowledged record is there after a kill -9 under load", survives_kill),
    ("no thread of the idle broker counts as iowait", no_iowait),
];
pub(super) const IO_URING: Check = ("the broker uses io_uring", |fixture| uses_io_uring(&fixture.broker));
pub(super) const EPOLL: Check = ("the broker runs without io_uring, and warns of it", uses_epoll);
pub(super) const REFUSES_TO_START: Check = ("with --io-uring required, a broker refuses to start", refuses_to_start);
pub(super) const WARNS_OF_ISOLATION: Check =
    ("unpinned shards on isolated processors cause a warning", warns_of_isolation);
pub(super) const FITS_LOCKED_MEMORY: Check =
    ("8 MiB of locked memory suffice for 62 shards, or 3 times 15", fits_locked_memory);
pub(super) const PINS_THREADS: Check =
    ("shards are pinned, and their workers use the rest of their node", pins_threads);
pub(super) const INLINE_CRC: Check = ("the checksum has the CRC instructions inline", inline_crc);

const RECORDS: u64 = 6000;
const RECORDS_BEFORE_KILL: u64 = 1000;
/// The arguments of chronik-bench. With 16 partitions, every shard gets one even on the largest emulated machine.
const BENCH_ARGUMENTS: &str = "--audit --acks all --idempotence --rate 200 --warm-up 0s --linger-ms 100 --message-size 1000 \
                    --partitions 16 --timeout 5m --quiet --json -";
/// How long iowait may last after the load, while the file system's own threads still write to the drive.
const IOWAIT_AFTER_LOAD_MAX: Duration = Duration::from_secs(60);

/// What the checks of one case share: the booted machine, and a running broker with the default settings.
pub(super) struct Fixture<'a> {
    machine: &'a Machine,
    broker: Broker<'a>,
    /// The broker's program on the host.
    server: PathBuf,
    /// The program chronik-bench on the host.
    bench: PathBuf,
    /// The user and the port from which those of the next broker are derived.
    last_launch: LaunchOptions,
}

impl<'a> Fixture<'a> {
    pub(super) fn begin(machine: &'a Machine, server: PathBuf, bench: PathBuf) -> Result<Self> {
        let first = LaunchOptions { user: 1000, port: machine.port, processors: None, flags: String::new() };
        Ok(Fixture { machine, broker: Broker::start(machine, first.clone())?, server, bench, last_launch: first })
    }

    /// Returns the options for one more broker, with its own port and data directory.
    fn next_launch(&mut self, flags: &str) -> LaunchOptions {
        self.last_launch.port += 1;
        LaunchOptions { flags: flags.to_owned(), ..self.last_launch.clone() }
    }
}

fn survives_kill(fixture: &mut Fixture) -> Result<()> {
    let figures = fixture.machine.folder.join("bench.json");
    let report = fixture.machine.folder.join("bench.log");
    let mut bench = command(&fixture.bench, BENCH_ARGUMENTS.split_whitespace());
    bench.args(["--records", &RECORDS.to_string(), "-b", &format!("127.0.0.1:{}", fixture.machine.port)]);
    let mut bench = KillOnDrop(bench.stdout(File::create(&figures)?).stderr(File::create(&report)?).spawn()?);
    let bench_log = || fs::read_to_string(&report).unwrap_or_default();

    wait_for("the first records", WAIT_MAX, || {
        ensure!(bench.0.try_wait()?.is_none(), "chronik-bench has ended before the kill:\n{}", bench_log());
        Ok((fixture.broker.appended_records()? >= RECORDS_BEFORE_KILL).then_some(()))
    })?;
    fixture.broker = Broker::start(fixture.machine, fixture.broker.kill()?)?;

    let status = wait_for("the audit", WAIT_MAX, || Ok(bench.0.try_wait()?))?;
    ensure!(status.success(), "chronik-bench ended with {status}:\n{}", bench_log());
    let figures = last_json(&fs::read_to_string(figures)?)?;
    let audit = &figures["audit"];
    ensure!(audit["acknowledged"] == RECORDS && audit["read"] == RECORDS, "not {RECORDS} records: {audit}");
    // If the restarted broker has appended nothing, the load and its audit may have ended before the kill.
    ensure!(fixture.broker.appended_records()? > 0, "the load was over before the kill");
    Ok(())
}

/// Waits for ten samples in a row in which no thread is blocked on I/O, which is what the kernel counts as iowait. One
/// sample would not do: it could fall into a moment in which all threads of the broker are awake.
fn no_iowait(fixture: &mut Fixture) -> Result<()> {
    let sample = "for _ in $(seq 10); do usleep 100000; awk '/^procs_blocked/ { printf \"%s \", $2 }' /proc/stat; done";
    let mut counts = String::new();
    wait_for("ten samples of 0", IOWAIT_AFTER_LOAD_MAX, || {
        counts = fixture.machine.shell(sample)?;
        Ok(counts.split(' ').eq(["0"; 10]).then_some(()))
    })
    .with_context(|| format!("procs_blocked is {counts}"))
}

fn uses_io_uring(broker: &Broker) -> Result<()> {
    ensure!(broker.has_io_uring_descriptors()?, "it has no rings");
    ensure!(!broker.has_warned("without io_uring")?, "it warns that it runs without io_uring");
    Ok(())
}

fn uses_epoll(fixture: &mut Fixture) -> Result<()> {
    ensure!(!fixture.broker.has_io_uring_descriptors()?, "it has rings");
    ensure!(fixture.broker.has_warned("without io_uring")?, "its log has no such warning");
    Ok(())
}

fn refuses_to_start(fixture: &mut Fixture) -> Result<()> {
    let Err(error) = Broker::start(fixture.machine, fixture.next_launch("--io-uring required")) else {
        bail!("it starts")
    };
    let error = error.to_string();
    ensure!(error.lines().any(|line| line.contains("FATAL") && line.contains("io_uring")), "{error}");
    Ok(())
}

fn warns_of_isolation(fixture: &mut Fixture) -> Result<()> {
    ensure!(!fixture.broker.has_warned("isolated")?, "the broker on the other processors warns too");
    let launch = LaunchOptions { processors: fixture.machine.hardware.isolated, ..fixture.next_launch("--shards 2") };
    ensure!(Broker::start(fixture.machine, launch)?.has_warned("isolated")?, "the log has no such warning");
    Ok(())
}

/// Starts one broker with 62 shards, and then three with 15 shards each, which all must get io_uring. These are the
/// default numbers of shards on 32 cores with two threads each, and on 16 processors.
fn fits_locked_memory(fixture: &mut Fixture) -> Result<()> {
    for (count, shards) in [(1, 62), (3, 15)] {
        fixture.last_launch.user += 1;
        let mut brokers = Vec::new();
        for number in 1..=count {
            let started = Broker::start(fixture.machine, fixture.next_launch(&format!("--shards {shards}")));
            let checked = started.and_then(|broker| uses_io_uring(&broker).map(|()| broker));
            brokers.push(checked.with_context(|| format!("broker {number} of {count} with {shards} shards"))?);
        }
        brokers.iter().try_for_each(|broker| broker.kill().map(drop))?;
    }
    Ok(())
}

/// Checks that each shard is pinned to its own processor, and that its helper threads use the other processors of its
/// NUMA node. After the load, the kernel keeps one io_uring worker of a shard, named `iou-wrk-` and the shard's thread id.
fn pins_threads(fixture: &mut Fixture) -> Result<()> {
    let mut threads = fixture.broker.threads()?;
    let hardware = fixture.machine.hardware;
    threads.sort_by_key(|thread| thread.id);
    let named = |name: String| Vec::from_iter(threads.iter().filter(|thread| thread.name == name));
    let mut pinned_processors = BTreeSet::new();
    let mut nodes_with_workers = BTreeSet::new();
    for namesakes in (0..).map(|index| named(format!("shard-{index}"))).take_while(|namesakes| !namesakes.is_empty()) {
        // The threads that a shard starts inherit its name. The first of them is started by glommio, and stays idle.
        let [shard, _of_glommio, ref pool @ ..] = namesakes[..] else { bail!("too few threads: {namesakes:?}") };
        let [own] = shard.processors[..] else { bail!("not pinned: {shard:?}") };
        ensure!(pinned_processors.insert(own), "two shards are pinned to processor {own}");
        let workers = named(format!("iou-wrk-{}", shard.id));
        let is_near = |other: &usize| *other != own && hardware.node_of(*other) == hardware.node_of(own);
        for helper in workers.iter().chain(pool) {
            ensure!(helper.processors.iter().all(is_near), "{helper:?} works for {shard:?}");
        }
        nodes_with_workers.extend(workers.first().map(|_| hardware.node_of(own)));
    }
    ensure!(nodes_with_workers.len() == hardware.nodes, "only the nodes {nodes_with_workers:?} have workers");
    Ok(())
}

/// Checks that the ARM build has its CRC instructions inline. Without the target feature `crc`, each instruction would be
/// wrapped in a function that is named after its intrinsic, such as `__crc32cd`.
fn inline_crc(fixture: &mut Fixture) -> Result<()> {
    let tool = |name, flags: &[&str]| capture(command(Arch::Aarch64.tool(name), flags).arg(&fixture.server));
    ensure!(!tool("nm", &[])?.contains("__crc32cd"), "it calls a function for each 8 bytes");
    let code = tool("objdump", &["--demangle", "--disassemble=crc32c::hw_aarch64::crc32c"])?;
    ensure!(code.contains("crc32cx"), "`crc32c::hw_aarch64::crc32c` has no instruction `crc32cx`");
    Ok(())
}
