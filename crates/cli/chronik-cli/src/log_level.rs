//! `chronik broker log-level`: shows and changes the brokers' log levels. Each broker keeps its own, so each is asked.

use clap::builder::{StringValueParser, TypedValueParser};
use kafka_client::cluster::Cluster;
use operator::table::or_dash;
use operator::{Common, Outcome, Verdict};
use serde_json::json;

use crate::Result;
use crate::configs::{Config, Resource};
use crate::terminal::{show, table};

const ROOT: &str = "root";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The new level
    #[arg(ignore_case = true, value_parser = ["error", "warn", "info", "debug", "trace"])]
    level: Option<String>,
    /// The part of the broker, such as chronik.shard
    #[arg(long, value_name = "NAME", default_value = ROOT, value_parser = StringValueParser::new().map(|it| it.replace("::", ".")))]
    logger: String,
    /// Takes back the level of that logger
    #[arg(long, conflicts_with = "level")]
    reset: bool,
    /// Only this broker [default: all live brokers]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    common: Common,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let (cluster, mut levels, mut failures) = (&mut args.common.cluster()?, Vec::new(), Vec::new());
    for broker in args.broker.map_or_else(|| cluster.broker_ids(), |id| vec![id]) {
        let all = apply(args, cluster, broker).map_err(|why| failures.push(format!("broker {broker}: {why}")));
        levels.extend(all.into_iter().flatten().map(|it| (broker, it.name, or_dash(it.value).to_lowercase())));
    }
    let json = Vec::from_iter(
        levels.iter().map(|(broker, logger, level)| json!({"broker": broker, "logger": logger, "level": level})),
    );
    let rows = levels.into_iter().map(|(broker, logger, level)| [broker.to_string(), logger, level]);
    show(&args.common, json!({"levels": json}), table(["BROKER", "LOGGER", "LEVEL"], rows))?;
    if failures.is_empty() { Ok(Verdict::Fine) } else { Err(failures.join("\n").into()) }
}

/// Returns the root logger, the named one, and those with a level of their own.
fn apply(args: &Args, cluster: &mut Cluster, broker: i32) -> Result<Vec<Config>> {
    let loggers = Resource::Loggers(broker);
    if args.reset || args.level.is_some() {
        loggers.alter(cluster, &[(args.logger.clone(), args.level.as_deref().map(str::to_uppercase))])?;
    }
    let mut all = loggers.describe(cluster)?;
    let usual = all.iter().find(|it| it.name == ROOT).and_then(|it| it.value.clone());
    all.retain(|it| it.name == ROOT || it.name == args.logger || it.value != usual);
    all.sort_by_key(|it| it.name != ROOT);
    Ok(all)
}
