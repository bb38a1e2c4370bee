//! What connections with TLS and a login cost: memory while they are idle, and others' latency while they are made.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use harness::process::Process;
use harness::wire::Wire;
use kafka_client::Settings;
use kafka_protocol::messages::MetadataRequest;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};

use super::{Rig, Side};
use crate::runner::Turn;

const PROTOCOL: &str = "SASL_SSL";
/// These are opened before the memory is first read, so that what the broker allocates only once does not count.
const FIRST_CONNECTIONS: u32 = 100;
const LOGINS_PER_S: u32 = 200;
/// One thread would wait for each of a login's round trips.
const THREADS: u32 = 8;
const STEADY: &str = "--client raw --rate 2000 --partitions 1";

pub(super) fn idle(rig: &Rig) -> Result<Value> {
    raise_descriptor_limit()?;
    let (side, settings, count) = (rig.start(0, PROTOCOL, &[])?, settings(rig)?, rig.options.connections);
    let open = |count| (0..count).map(|_| connect(&side, &settings)).collect::<Result<Vec<_>>>();
    let _first = open(FIRST_CONNECTIONS)?;
    let before_mib = side.cluster.sum(Process::resident_mib)?;
    let mut idle = open(count)?;
    let kib_each = (side.cluster.sum(Process::resident_mib)? - before_mib) * 1024.0 / f64::from(count);
    // A connection that the broker had closed would have cost nothing.
    idle.iter_mut().try_for_each(ask)?;
    println!("\nan idle connection with TLS: {kib_each:.1} KiB, as the mean of {count} connections");
    Ok(json!({ "connections": count, "kib_each": kib_each }))
}

pub(super) fn logins(rig: &Rig) -> Result<Value> {
    let (side, settings, rates) = (rig.start(0, PROTOCOL, &[])?, settings(rig)?, RefCell::new(Vec::new()));
    let mut result =
        rig.options.paired.compare(["a producer beside 200 logins a second, over alone"], |with_logins| {
            let (threads, started, is_over) =
                (THREADS * u32::try_from(with_logins)?, Instant::now(), AtomicBool::new(false));
            std::thread::scope(|scope| {
                let (side, settings, is_over) = (&side, &settings, &is_over);
                let spawn = |thread| scope.spawn(move || log_in_steadily(side, settings, started, thread, is_over));
                let threads: Vec<_> = (0..threads).map(spawn).collect();
                let figures = side.load(&rig.options.paired.timed(STEADY));
                is_over.store(true, Ordering::Relaxed);
                let seconds = started.elapsed().as_secs_f64();
                let counts =
                    threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a thread panicked"))?);
                let logins = counts.sum::<Result<u32>>()?;
                rates.borrow_mut().extend((logins > 0).then(|| f64::from(logins) / seconds));
                let figures = figures?;
                Ok([Turn { p50_ms: figures.maybe("p50_ms"), p99_ms: figures.maybe("p99_ms"), ..Turn::default() }])
            })
        })?;
    println!("  logins a second in each round: {:.0?}", rates.borrow());
    result["logins_per_s"] = json!(rates.into_inner());
    Ok(result)
}

/// Makes this thread's share of the logins, on a schedule. Returns how many.
fn log_in_steadily(
    side: &Side,
    settings: &Settings,
    started: Instant,
    thread: u32,
    is_over: &AtomicBool,
) -> Result<u32> {
    let mut done = 0;
    loop {
        let due = Duration::from_secs(1) * (done * THREADS + thread) / LOGINS_PER_S;
        std::thread::sleep(due.saturating_sub(started.elapsed()));
        if is_over.load(Ordering::Relaxed) {
            return Ok(done);
        }
        connect(side, settings)?;
        done += 1;
    }
}

/// The broker asks for no certificate, but a client that has one resumes no session. So each handshake is a full one.
fn settings(rig: &Rig) -> Result<Settings> {
    let text = format!("{}ssl.keystore.location={}\n", rig.secrets.for_java(PROTOCOL), rig.secrets.path("client.pem"));
    Ok(Settings::read(rig.secrets.write("connections", &text)?.as_ref())?)
}

fn connect(side: &Side, settings: &Settings) -> Result<Wire> {
    let mut wire = Wire::open_with(&side.address, "xtask", settings)?;
    ask(&mut wire).map(|()| wire)
}

fn ask(wire: &mut Wire) -> Result<()> {
    wire.ask(&MetadataRequest::default(), 4).map(drop)
}

fn raise_descriptor_limit() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
        .context("cannot raise the limit of open files")
}
