//! Takes over Kafka 2.8 with ZooKeeper. One topic has the old message format, and must stop without the others.

use std::io::Write;

use anyhow::{Result, ensure};

use super::clusters::{Clusters, QUICK, while_running};
use super::load::{self, EAGER, Load};
use super::readers::Group;
use super::release::Release;
use super::topics;
use crate::{brokers, kcat};

pub(super) const RELEASE: Release<'_> = Release("2.8.2");
const LEGACY: &str = "legacy";
const LEGACY_START: i64 = 417;

pub(super) fn run() -> Result<()> {
    let (_zookeeper, kafka) = RELEASE.start(1, &EAGER)?;
    let mut clusters = Clusters::new("old", kafka, brokers(1, &QUICK)?)?;
    let [kafka, chronik] = &clusters.addresses();
    topics::create(kafka, LEGACY, 1, &[("message.format.version", "0.10.2")])?;
    let mut producer = kcat::Producer::start_with(kafka, LEGACY, &[])?;
    producer.write_all("record\n".repeat(1000).as_bytes())?;
    producer.finish()?;
    topics::trim(kafka, LEGACY, Some(LEGACY_START))?;
    let (status, plan) = clusters.attempt("copy --dry-run")?;
    ensure!(status.code() == Some(3) && plan.contains("MirrorMaker"), "the plan ended with {status}:\n{plan}");

    let mut load = Load::in_kafka(&clusters)?;
    let mut copier = clusters.start_subcommand("copy --yes")?;
    load.await_copy(&clusters, &mut copier)?;
    let mut group = Group::new("confluent-kafka", 0);
    group.read_and_move(&clusters)?;
    load.await_copy(&clusters, &mut copier)?;
    load.stop()?;
    let blocker = while_running(&mut [&mut copier], || {
        let (status, printed) = clusters.attempt("status")?;
        let names_it = |line: &&str| [LEGACY, &LEGACY_START.to_string(), "format"].iter().all(|it| line.contains(it));
        let blocker = printed.lines().find(names_it).filter(|_| status.code() == Some(3));
        blocker.map(str::to_owned).ok_or_else(|| anyhow::anyhow!("status ended with {status}:\n{printed}"))
    })?;
    println!("status says: {}", blocker.trim());
    let (status, printed) = clusters.attempt("promote --yes --timeout 5")?;
    ensure!(status.code() == Some(1) && printed.contains(LEGACY), "promote ended with {status}:\n{printed}");
    ensure!(topics::ends(chronik, LEGACY)?[0] <= LEGACY_START, "the copy has skipped records of {LEGACY}");

    copier.shut_down();
    clusters.arguments = vec!["--exclude-topics".to_owned(), LEGACY.to_owned()];
    load::promote_and_compare(&clusters, clusters.start_subcommand("copy --yes")?)?;
    group.finish(&clusters)
}
