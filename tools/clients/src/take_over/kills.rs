//! Takes over three loaded Kafka brokers, while they, the copier and our three brokers are killed in turns.
//!
//! Invariants: the copy must go on while a broker is down. After each kill, one more group moves. In the end each group
//!   has read every committed record once, also those that new producers wrote after the promotion.

use std::time::Instant;

use anyhow::{Result, ensure};
use harness::broker::Broker;
use harness::process::Process;

use super::clusters::{Clusters, QUICK};
use super::load::{self, EAGER, Load, TRANSACTIONS};
use super::readers::{self, COMMITTING, Group, OTHERS};
use super::release::Release;
use crate::brokers;
use crate::exactly_once::open;
use crate::lines::eventually;

const BROKERS: u16 = 3;
const REPLICATION: [&str; 2] = ["default.replication.factor=3", "min.insync.replicas=2"];
const COPY: &str = "copy --yes";

pub(super) fn run(release: Release<'_>, kills: usize) -> Result<()> {
    let (_zookeeper, kafka) = release.start(BROKERS, &[&REPLICATION[..], &EAGER].concat())?;
    let mut clusters = Clusters::new("kills", kafka, brokers(BROKERS, &[&REPLICATION[..], &QUICK].concat())?)?;
    let mut load = Load::in_kafka(&clusters)?;
    let mut copiers = vec![clusters.start_subcommand(COPY)?];
    load.await_copy(&clusters, &mut copiers[0])?;
    let mut groups = Vec::new();
    for round in 0..kills {
        let started = Instant::now();
        let victim = kill(round, &mut clusters, &mut copiers, &mut load)?;
        // Each client meets each kind of victim.
        let mut group = Group::new(COMMITTING[(round + round / 3) % COMMITTING.len()], round);
        group.read_and_move(&clusters)?;
        println!("kill {} of {kills}, {victim}: {} has moved after {:.0?}", round + 1, group.name, started.elapsed());
        groups.push(group);
    }
    let in_kafka = load.stop()?;
    load::promote_and_compare(&clusters, copiers.remove(0))?;

    // The new producers have the same transactional ids, and both clusters count producer ids from 0.
    let chronik = &clusters.chronik.bootstrap();
    let mut load = Load::start(&clusters, chronik)?;
    load.await_progress(chronik)?;
    let written = in_kafka + load.stop()?;
    eventually(|| open::ensure_none(chronik))?;
    let committed = readers::committed(chronik, TRANSACTIONS)?;
    ensure!(committed.len() == written, "{written} records were committed, but Chronik has {}", committed.len());
    groups.iter_mut().try_for_each(|group| group.finish(&clusters))?;
    println!("{kills} moved groups have read each of {written} records once; {in_kafka} of these come from Kafka");
    OTHERS.into_iter().try_for_each(|client| Group::new(client, 0).finish(&clusters))?;
    println!("{} read the committed records too", OTHERS.join(", "));
    Ok(())
}

/// Kills this round's victim, and starts it again. Returns its name.
fn kill(round: usize, clusters: &mut Clusters, copiers: &mut Vec<Process>, load: &mut Load) -> Result<String> {
    for copier in copiers.iter_mut() {
        ensure!(copier.is_running(), "a copier has ended by itself:\n{}", copier.log_tail());
    }
    let index = round / 3 % usize::from(BROKERS);
    let (name, victim): (_, fn(&mut Clusters, usize) -> &mut Broker) = match round % 3 {
        0 => ("Kafka", |clusters, index| &mut clusters.kafka.brokers[index]),
        1 => {
            // Every second time, two copiers compete until their next kill.
            let count = 3 - copiers.len();
            copiers.clear();
            *copiers = (0..count).map(|_| clusters.start_subcommand(COPY)).collect::<Result<_>>()?;
            load.await_copy(clusters, &mut copiers[0])?;
            return Ok(format!("the copier ({count} started)"));
        }
        _ => ("Chronik", |clusters, index| &mut clusters.chronik.brokers[index]),
    };
    let broker = victim(clusters, index);
    ensure!(broker.is_running(), "a broker of {name} has ended by itself:\n{}", broker.log_tail());
    broker.kill_if_running();
    load.await_copy(clusters, &mut copiers[0])?;
    let broker = victim(clusters, index);
    broker.start()?;
    broker.await_ready()?;
    Ok(format!("broker {} of {name}", index + 1))
}
