//! `cargo xtask exactly-once`: applications that use transactions process a stream of lines on three brokers, while
//! the brokers and the applications are killed in turns.
//!
//! Owns: the order of the kills, and the verdict.
//! Invariants: nothing is killed until every application has committed records that it wrote after the previous kill.
//!   A consumer that read all along, and one that reads afterwards, must both see exactly the expected output.

pub(crate) mod application;
pub(crate) mod open;
pub(crate) mod topics;

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use harness::cluster::Cluster;

use self::application::{Application, KINDS};
use crate::lines::eventually;
use crate::{brokers, java, network};

const NAME: &str = "exactly-once";
const BROKERS: u16 = 3;
const SETTINGS: [&str; 7] = [
    "num.partitions=3",
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.num.partitions=6",
    "transaction.state.log.num.partitions=6",
    "group.initial.rebalance.delay.ms=0",
    "auto.create.topics.enable=false",
];

/// Records flow if the newest committed one is younger than this.
const FLOW_GAP_MAX: Duration = Duration::from_secs(3);
const FLOW_LIMIT: Duration = Duration::from_secs(300);
const FLOW_PAUSE: Duration = Duration::from_millis(100);

#[derive(Args)]
pub(crate) struct Options {
    /// Number of kills. Every second one hits a broker, and the others hit all applications.
    #[arg(long, default_value_t = 30)]
    kills: usize,
    /// Run only this application (may be repeated).
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(KINDS.map(|kind| kind.name)))]
    only: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    crate::begin(NAME, false)?;
    let mut kinds = KINDS.to_vec();
    kinds.retain(|kind| options.only.is_empty() || options.only.iter().any(|name| name == kind.name));
    kinds.iter().filter_map(|kind| kind.suite).try_for_each(|suite| java::install(suite).map(drop))?;
    crate::kafka_tools::install(NAME)?;
    network::leave()?;
    let mut cluster = brokers(BROKERS, &SETTINGS)?;
    let bootstrap = cluster.bootstrap();
    let applications = kinds.into_iter().map(|kind| Application::start(kind, &bootstrap));
    let mut applications: Vec<Application> = applications.collect::<Result<_>>()?;
    let outcome = kill(options.kills, &mut cluster, &mut applications).and_then(|()| check(&bootstrap, applications));
    let logs = crate::logs(NAME)?;
    for (id, broker) in (1..).zip(&cluster.brokers) {
        std::fs::write(logs.join(format!("broker-{id}.log")), broker.log())?;
    }
    outcome.with_context(|| format!("the logs are in {}", logs.display()))
}

fn kill(kills: usize, cluster: &mut Cluster, applications: &mut [Application]) -> Result<()> {
    await_flow(applications)?;
    for round in 0..kills {
        let (index, started) = (round / 2 % cluster.brokers.len(), Instant::now());
        let victim = if round % 2 == 0 {
            let broker = &mut cluster.brokers[index];
            ensure!(broker.is_running(), "broker {} has ended by itself:\n{}", index + 1, broker.log_tail());
            broker.kill_if_running();
            // Every second time, the other brokers must take over before this one returns.
            if round % 4 == 2 {
                await_flow(applications)?;
            }
            broker.start()?;
            broker.await_ready()?;
            format!("broker {}", index + 1)
        } else {
            applications.iter_mut().for_each(Application::kill);
            applications.iter_mut().try_for_each(Application::restart)?;
            "the applications".to_owned()
        };
        await_flow(applications)?;
        println!("kill {} of {kills}, {victim}: records flow again after {:.0?}", round + 1, started.elapsed());
    }
    Ok(())
}

/// Waits until all applications are committing records that they have written since this call.
fn await_flow(applications: &mut [Application]) -> Result<()> {
    let (called, mut stalled) = (SystemTime::now(), Vec::new());
    let flow = harness::poll(FLOW_LIMIT, FLOW_PAUSE, "records flow", || {
        applications.iter_mut().try_for_each(Application::keep_running)?;
        let since = called.max(SystemTime::now() - FLOW_GAP_MAX);
        stalled = applications.iter().filter(|it| !it.has_committed_since(since)).map(Application::name).collect();
        Ok(stalled.is_empty().then_some(()))
    });
    flow.with_context(|| format!("waiting for {}", stalled.join(" and ")))
}

fn check(bootstrap: &str, mut applications: Vec<Application>) -> Result<()> {
    applications.iter_mut().try_for_each(Application::end_input)?;
    applications.iter_mut().try_for_each(Application::finish)?;
    let partitions = eventually(|| open::ensure_none(bootstrap))?;
    println!("no transaction is open, on the coordinators and in {partitions} partitions");
    applications.iter().try_for_each(Application::check_output)
}
