//! What connections with TLS and a login cost: memory while they are idle, and others' latency while they are made.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use harness::process::Process;
use harness::wire::Wire;
use kafka_client::Settings;
use kafka_protocol::messages::MetadataRequest;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::beside;
use crate::rig::{Brokers, Rig};
use crate::turns::{Figure, KIB_EACH, Side, Turn, Turns};

pub(crate) const PROTOCOL: &str = "SASL_SSL";
/// These are opened before the memory is first read, so that what the broker allocates only once does not count.
const FIRST_CONNECTIONS: u32 = 100;
const LOGINS_PER_S: u32 = 200;
/// One thread would wait for each of a login's round trips.
const THREADS: u32 = 8;
const STEADY: &str = "--client raw --rate 2000 --partitions 1 --warm-up 500ms";

pub(crate) fn idle(rig: &mut Rig) -> Result<Turns> {
    raise_descriptor_limit()?;
    let count = rig.scaled(2_000);
    Ok(rig.rounds(|brokers| {
        // The broker would otherwise reuse the memory of the previous round.
        brokers.cluster.restart()?;
        let connect = connector(brokers)?;
        let open = |count| (0..count).map(|_| connect()).collect::<Result<Vec<_>>>();
        let _first = open(FIRST_CONNECTIONS)?;
        let before_mib = brokers.cluster.sum(Process::resident_mib)?;
        let mut idle = open(count)?;
        let kib_each = (brokers.cluster.sum(Process::resident_mib)? - before_mib) * 1024.0 / f64::from(count);
        // A connection that the broker had closed would have cost nothing.
        idle.iter_mut().try_for_each(ask)?;
        Ok(Turn::default().with(KIB_EACH, kib_each))
    }))
}

pub(crate) fn logins(rig: &mut Rig) -> Result<Turns> {
    let steady = format!("{STEADY} --duration {}s", rig.row.seconds);
    rig.compare(|brokers| {
        let connect = &connector(brokers)?;
        let threads = if brokers.side == Side::Baseline { 0 } else { THREADS };
        let started = Instant::now();
        let load = || brokers.load(&steady);
        let (figures, logins) = beside(load, |is_running| {
            // Each thread makes its share of the logins on a schedule, and returns their number.
            let log_in = move |thread: u32| {
                let due = (thread..).step_by(THREADS as usize).map(|it| Duration::from_secs(it.into()) / LOGINS_PER_S);
                let waits = due.map(|due| std::thread::sleep(due.saturating_sub(started.elapsed())));
                waits.take_while(|()| is_running()).map(|()| connect().map(|_| 1.0)).sum::<Result<f64>>()
            };
            std::thread::scope(|scope| {
                let threads = Vec::from_iter((0..threads).map(|thread| scope.spawn(move || log_in(thread))));
                threads.into_iter().map(|it| it.join().map_err(|_| anyhow!("a thread panicked"))?).sum::<Result<f64>>()
            })
        })?;
        Ok(figures.turn().with(Figure::new("logins_per_s", ""), logins / started.elapsed().as_secs_f64()))
    })
}

/// The broker asks for no certificate, but a client that has one resumes no session. So each handshake is a full one.
fn connector(brokers: &Brokers) -> Result<impl Fn() -> Result<Wire> + Sync> {
    let listener = brokers.secure.as_ref().context("the row has no secure listener")?;
    let secrets = &listener.secrets;
    let text = format!("{}ssl.keystore.location={}\n", secrets.for_java(PROTOCOL), secrets.path("client.pem"));
    let settings = Settings::read(secrets.write("connections", &text)?.as_ref())?;
    Ok(move || {
        let mut wire = Wire::open_with(&listener.address, "xtask", &settings)?;
        ask(&mut wire).map(|()| wire)
    })
}

fn ask(wire: &mut Wire) -> Result<()> {
    wire.ask(&MetadataRequest::default(), 4).map(drop)
}

fn raise_descriptor_limit() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
        .context("cannot raise the limit of open files")
}
