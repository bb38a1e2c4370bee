//! Turns the facts that `chronik-server check` has gathered into findings. Pure.

mod directory;
mod host;
mod keys;
mod network;

use std::time::Duration;

use config::Config;
use remote_store::StoreError;
use units::count;

use super::facts::{Facts, StoreTrial};
use super::report::{Finding, Report, Section};

pub(super) fn all(config: &Config, facts: &Facts) -> Report {
    let section = |title: &str, findings| Section { title: title.to_owned(), findings };
    let broker_pid = facts.directories.iter().find_map(|directory| directory.broker_pid);
    let machine = host::judge(config, &facts.host, broker_pid.is_some());
    let mut sections = vec![section("Settings", settings(config, facts)), section("Machine", machine)];
    for directory in &facts.directories {
        let findings = directory::judge(config, &facts.host.user, directory);
        sections.push(section(&format!("Data directory {}", directory.path.display()), findings));
    }
    if let Some((url, trial)) = config.process.remote_storage.as_ref().zip(facts.remote.as_ref()) {
        sections.push(section(&format!("Remote storage {url}"), vec![remote(trial)]));
    }
    sections.push(section("Network", network::judge(config, &facts.network, broker_pid)));
    sections.extend(Some(section("Keys and users", keys::judge(&facts.keys))).filter(|it| !it.findings.is_empty()));
    Report::of(sections)
}

fn settings(config: &Config, facts: &Facts) -> Vec<Finding> {
    let process = &config.process;
    let mode = if process.cluster.is_some() { "in a cluster" } else { "standalone" };
    let mut findings =
        vec![Finding::ok("broker", format!("id {}, {mode}, {}", process.node_id.0, count(process.shards, "shard")))];
    let doubts = config.doubts().iter();
    findings.extend(doubts.map(|it| Finding::warning("setting", format!("{}: {}", it.name, it.why), &it.remedy)));
    let layout = facts.layout_error.iter();
    findings.extend(layout.map(|why| Finding::failure("log.dirs", why, "correct that, and check again")));
    findings
}

fn remote(trial: &Result<StoreTrial, StoreError>) -> Finding {
    match trial {
        Ok(StoreTrial { is_versioned: true, .. }) => Finding::warning(
            "store",
            "it works, but the bucket is versioned, so it keeps all deleted and purged records",
            "add a lifecycle rule that expires only noncurrent versions, or use a bucket without versioning",
        ),
        Ok(StoreTrial { time, .. }) => {
            Finding::ok("store", format!("wrote, read, listed and deleted an object in {}", milliseconds(*time)))
        }
        Err(StoreError::Failed { cause, remedy }) => Finding::failure("store", cause, remedy),
        Err(error) => Finding::failure("store", error.to_string(), "correct that, and check again"),
    }
}

fn milliseconds(time: Duration) -> String {
    format!("{:.2} ms", time.as_secs_f64() * 1e3)
}
