//! What the broker must do in a guest. Each check has the claim that the report prints.
//!
//! Why chronik-bench runs on the host: it is not emulated there, and needs no build for ARM.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use project::command::{capture, command, last_json};

use super::arch::Arch;
use super::guest_broker::{Broker, Launch};
use super::machine::{Machine, Running, WAIT_MAX, wait_for};

pub(super) type Check = (&'static str, fn(&mut Trial) -> Result<()>);

pub(super) const EVERYWHERE: [Check; 2] = [
    ("every acknowledged record is there after a kill -9 under load", main_job),
    ("no thread of the idle broker counts as iowait", no_iowait),
];
pub(super) const IO_URING: Check = ("the broker uses io_uring", |trial| uses_io_uring(&trial.broker));
pub(super) const EPOLL: Check = ("the broker runs without io_uring, and warns of it", uses_epoll);
pub(super) const REFUSAL: Check = ("with --io-uring required, a broker refuses to start", refusal);
pub(super) const ISOLATION: Check = ("unpinned shards on isolated processors cause a warning", isolation);
pub(super) const LOCKED_MEMORY: Check = ("8 MiB of locked memory suffice for 62 shards, or 3 times 15", locked_memory);
pub(super) const PLACEMENT: Check = ("shards are pinned, and their workers use the rest of their node", placement);
pub(super) const INLINE_CRC: Check = ("the checksum has the CRC instructions inline", inline_crc);

const RECORDS: u64 = 6000;
const RECORDS_BEFORE_KILL: u64 = 1000;
/// With 16 partitions, each shard of the largest machine has one.
const LOAD: &str = "--audit --acks all --idempotence --rate 200 --warm-up 0s --linger-ms 100 --message-size 1000 \
                    --partitions 16 --timeout 5m --quiet --json -";
/// The file system's own threads may still wait for the drive for a while after the load.
const SETTLE_MAX: Duration = Duration::from_secs(60);

/// A machine with a broker that has the default settings.
pub(super) struct Trial<'a> {
    machine: &'a Machine,
    broker: Broker<'a>,
    server: PathBuf,
    bench: PathBuf,
    next: Launch,
}

impl<'a> Trial<'a> {
    pub(super) fn begin(machine: &'a Machine, server: PathBuf, bench: PathBuf) -> Result<Self> {
        let first = Launch { user: 1000, port: machine.port, processors: None, flags: String::new() };
        Ok(Trial { machine, broker: Broker::start(machine, first.clone())?, server, bench, next: first })
    }

    /// A further broker, with its own port and data.
    fn another(&mut self, flags: &str) -> Launch {
        self.next.port += 1;
        Launch { flags: flags.to_owned(), ..self.next.clone() }
    }
}

fn main_job(trial: &mut Trial) -> Result<()> {
    let (figures, report) = (trial.machine.folder.join("bench.json"), trial.machine.folder.join("bench.log"));
    let mut bench = command(&trial.bench, LOAD.split_whitespace());
    bench.args(["--records", &RECORDS.to_string(), "-b", &format!("127.0.0.1:{}", trial.machine.port)]);
    let mut bench = Running(bench.stdout(File::create(&figures)?).stderr(File::create(&report)?).spawn()?);
    let said = || fs::read_to_string(&report).unwrap_or_default();

    wait_for("the first records", WAIT_MAX, || {
        ensure!(bench.0.try_wait()?.is_none(), "chronik-bench has ended before the kill:\n{}", said());
        Ok((trial.broker.appended_records()? >= RECORDS_BEFORE_KILL).then_some(()))
    })?;
    trial.broker = Broker::start(trial.machine, trial.broker.kill()?)?;

    let status = wait_for("the audit", WAIT_MAX, || Ok(bench.0.try_wait()?))?;
    ensure!(status.success(), "chronik-bench ended with {status}:\n{}", said());
    let figures = last_json(&fs::read_to_string(figures)?)?;
    let audit = &figures["audit"];
    ensure!(audit["acknowledged"] == RECORDS && audit["read"] == RECORDS, "not {RECORDS} records: {audit}");
    // Otherwise the audit might have read from the first process.
    ensure!(trial.broker.appended_records()? > 0, "the load was over before the kill");
    Ok(())
}

/// The kernel derives iowait from `procs_blocked`. A single 0 could be a moment in which all executors are awake.
fn no_iowait(trial: &mut Trial) -> Result<()> {
    let sample = "for _ in $(seq 10); do usleep 100000; awk '/^procs_blocked/ { printf \"%s \", $2 }' /proc/stat; done";
    let mut counts = String::new();
    wait_for("ten samples of 0", SETTLE_MAX, || {
        counts = trial.machine.shell(sample)?;
        Ok(counts.split(' ').eq(["0"; 10]).then_some(()))
    })
    .with_context(|| format!("procs_blocked is {counts}"))
}

fn uses_io_uring(broker: &Broker) -> Result<()> {
    ensure!(broker.has_rings()?, "it has no rings");
    ensure!(!broker.has_warned("without io_uring")?, "it warns that it runs without io_uring");
    Ok(())
}

fn uses_epoll(trial: &mut Trial) -> Result<()> {
    ensure!(!trial.broker.has_rings()?, "it has rings");
    ensure!(trial.broker.has_warned("without io_uring")?, "its log has no such warning");
    Ok(())
}

fn refusal(trial: &mut Trial) -> Result<()> {
    let Err(error) = Broker::start(trial.machine, trial.another("--io-uring required")) else { bail!("it starts") };
    let error = error.to_string();
    ensure!(error.lines().any(|line| line.contains("FATAL") && line.contains("io_uring")), "{error}");
    Ok(())
}

fn isolation(trial: &mut Trial) -> Result<()> {
    ensure!(!trial.broker.has_warned("isolated")?, "the broker on the other processors warns too");
    let launch = Launch { processors: trial.machine.hardware.isolated, ..trial.another("--shards 2") };
    ensure!(Broker::start(trial.machine, launch)?.has_warned("isolated")?, "the log has no such warning");
    Ok(())
}

/// These are the default shards of one broker on 32 cores with two threads, and of three brokers on 16 processors.
fn locked_memory(trial: &mut Trial) -> Result<()> {
    for (count, shards) in [(1, 62), (3, 15)] {
        trial.next.user += 1;
        let mut brokers = Vec::new();
        for number in 1..=count {
            let started = Broker::start(trial.machine, trial.another(&format!("--shards {shards}")));
            let checked = started.and_then(|broker| uses_io_uring(&broker).map(|()| broker));
            brokers.push(checked.with_context(|| format!("broker {number} of {count} with {shards} shards"))?);
        }
        brokers.iter().try_for_each(|broker| broker.kill().map(drop))?;
    }
    Ok(())
}

/// The last worker of a ring stays after the load. Its name has the id of the ring's thread.
fn placement(trial: &mut Trial) -> Result<()> {
    let (mut threads, hardware) = (trial.broker.threads()?, trial.machine.hardware);
    threads.sort_by_key(|thread| thread.id);
    let named = |name: String| Vec::from_iter(threads.iter().filter(|thread| thread.name == name));
    let (mut taken, mut nodes_with_workers) = (BTreeSet::new(), BTreeSet::new());
    for family in (0..).map(|index| named(format!("shard-{index}"))).take_while(|family| !family.is_empty()) {
        // The threads that a shard starts inherit its name. The first belongs to glommio, and never gets work.
        let [shard, _of_glommio, ref pool @ ..] = family[..] else { bail!("too few threads: {family:?}") };
        let [own] = shard.processors[..] else { bail!("not pinned: {shard:?}") };
        ensure!(taken.insert(own), "two shards are pinned to processor {own}");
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

/// Without the target feature, each instruction is a function of its own, named after its intrinsic.
fn inline_crc(trial: &mut Trial) -> Result<()> {
    let tool = |name, flags: &[&str]| capture(command(Arch::Aarch64.tool(name), flags).arg(&trial.server));
    ensure!(!tool("nm", &[])?.contains("__crc32cd"), "it calls a function for each 8 bytes");
    let code = tool("objdump", &["--demangle", "--disassemble=crc32c::hw_aarch64::crc32c"])?;
    ensure!(code.contains("crc32cx"), "`crc32c::hw_aarch64::crc32c` has no instruction `crc32cx`");
    Ok(())
}
