//! Measures what connections with TLS and SASL cost: the broker's memory for an idle one, and a producer's latency
//! while other clients log in.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use harness::process::Process;
use harness::wire::Wire;
use kafka_client::Settings;
use kafka_protocol::messages::MetadataRequest;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::observe_during;
use crate::rig::{Brokers, Rig};
use crate::turns::{Figure, KIB_EACH, Side, Turn, Turns};

pub(crate) const PROTOCOL: &str = "SASL_SSL";
/// The number of connections that are opened before the broker's memory is first read, so that the allocations which
/// the broker makes only once do not count.
const FIRST_CONNECTIONS: u32 = 100;
const LOGINS_PER_S: u32 = 200;
/// The number of threads that log in. A single thread would not reach the rate, because it waits for each round trip.
const LOGIN_THREADS: u32 = 8;
const STEADY_PRODUCER: &str = "--client raw --rate 2000 --partitions 1 --warm-up 500ms";

/// Measures the broker's memory for each idle connection.
pub(crate) fn idle(rig: &mut Rig) -> Result<Turns> {
    raise_descriptor_limit()?;
    let count = rig.scaled(2_000);
    Ok(rig.rounds(|brokers| {
        // Without a restart, the new connections would reuse the memory that those of the previous round have freed.
        brokers.cluster.restart()?;
        let connect = connector(brokers)?;
        let open = |count| (0..count).map(|_| connect()).collect::<Result<Vec<_>>>();
        let _first = open(FIRST_CONNECTIONS)?;
        let before_mib = brokers.cluster.sum(Process::resident_mib)?;
        let mut idle = open(count)?;
        let kib_each = (brokers.cluster.sum(Process::resident_mib)? - before_mib) * 1024.0 / f64::from(count);
        // Checks that all connections are still open, because closed ones would have made the figure too low.
        idle.iter_mut().try_for_each(request_metadata)?;
        Ok(Turn::default().with(KIB_EACH, kib_each))
    }))
}

/// Measures a producer's latency while other clients connect and log in. The baseline has no such clients.
pub(crate) fn logins(rig: &mut Rig) -> Result<Turns> {
    let steady = format!("{STEADY_PRODUCER} --duration {}s", rig.row.seconds);
    rig.compare(|brokers| {
        let connect = &connector(brokers)?;
        let threads = if brokers.side == Side::Baseline { 0 } else { LOGIN_THREADS };
        let started = Instant::now();
        let load = || brokers.load(&steady);
        let (figures, logins) = observe_during(load, |is_running| {
            // The logins are due at even intervals, and the threads take them in turn. Each thread returns its count.
            let log_in = move |thread: u32| {
                let due =
                    (thread..).step_by(LOGIN_THREADS as usize).map(|it| Duration::from_secs(it.into()) / LOGINS_PER_S);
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

/// Returns a function that opens a connection and logs in, always with a full TLS handshake.
///
/// The client gets a certificate that the broker never asks for, because a client with a certificate does not resume
/// TLS sessions.
fn connector(brokers: &Brokers) -> Result<impl Fn() -> Result<Wire> + Sync> {
    let listener = brokers.secure.as_ref().context("the row has no secure listener")?;
    let secrets = &listener.secrets;
    let text = format!("{}ssl.keystore.location={}\n", secrets.for_java(PROTOCOL), secrets.path("client.pem"));
    let settings = Settings::read(secrets.write("connections", &text)?.as_ref())?;
    Ok(move || {
        let mut wire = Wire::open_with(&listener.address(), "xtask", &settings)?;
        request_metadata(&mut wire).map(|()| wire)
    })
}

fn request_metadata(wire: &mut Wire) -> Result<()> {
    wire.ask(&MetadataRequest::default(), 4).map(drop)
}

fn raise_descriptor_limit() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
        .context("cannot raise the limit of open files")
}
