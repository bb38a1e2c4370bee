//! Figures that compare two sides, which take turns: the common options, the rounds, and storing the results.
//!
//! Invariants: the turns go A B, B A, A B and so on. Each ratio is taken within a round.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use harness::broker;
use harness::cluster::Cluster;
use project::results::Origin;
use project::workspace;
use serde::Serialize;
use serde_json::{Value, json};

use crate::chronik_bench::{self, Figures};
use crate::disk;
use crate::ratio::{self, Turn};

/// The first ports of the two sides.
pub(crate) const PORTS: [u16; 2] = [27_692, 27_792];
/// One record in each request, where the cost of a request shows most.
pub(crate) const UNBATCHED: &str = "--topic load-0 --delete-topic --client raw --connections 4 --in-flight 256";
const BATCHED: &str = "--topic load-0 --delete-topic --linger-ms 5 --concurrency 100000";

#[derive(Args)]
pub(crate) struct Paired {
    /// An earlier build of chronik-server. Without it, the figure that needs it is left out.
    #[arg(long, value_name = "PATH")]
    pub before: Option<PathBuf>,
    /// Number of paired rounds; the medians are reported.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Length of a turn that measures a rate or a latency.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub seconds: u32,
    /// Print the results without storing them, and allow uncommitted changes.
    #[arg(long)]
    no_store: bool,
}

impl Paired {
    /// Builds the programs. Returns what stores a figure's result in `bench-results/<file>.jsonl`.
    pub(crate) fn begin<F: Serialize>(&self, file: &str) -> Result<impl Fn(F, Value) -> Result<()>> {
        let origin = (!self.no_store).then(Origin::now).transpose()?;
        crate::build()?;
        Ok(move |figure, result| {
            origin.as_ref().map_or(Ok(()), |origin| origin.store(file, json!({ "bench": figure, "result": result })))
        })
    }

    /// The arguments of chronik-bench for a turn of `--seconds`.
    pub(crate) fn timed(&self, load: &str) -> String {
        format!("{load} --duration {}s --warm-up 500ms", self.seconds)
    }

    /// Runs `turn` on side 0 and side 1 in each round. A turn gives a result for each of `titles`. Prints and returns the
    /// ratios of side 1 over side 0.
    pub(crate) fn compare<const N: usize>(
        &self,
        titles: [&str; N],
        mut turn: impl FnMut(usize) -> Result<[Turn; N]>,
    ) -> Result<Value> {
        let mut rows = titles.map(|_| [Vec::new(), Vec::new()]);
        for (_, side) in ratio::turns(self.rounds, &[0, 1]) {
            rows.iter_mut().zip(turn(side)?).for_each(|(rows, result)| rows[side].push(result));
        }
        let mut result = json!({});
        for (title, rows) in titles.into_iter().zip(rows) {
            let ratios = ratio::of(&rows[0], &rows[1]);
            ratio::print(title, self.rounds, &ratios);
            result[title] = json!({ "ratios": ratios, "rounds": rows });
        }
        Ok(result)
    }

    /// The produce rate of this build over that of `before`. Every broker has a replica of each partition.
    pub(crate) fn plain_produce(&self, before: &Path, nodes: u16) -> Result<Value> {
        let settings = [format!("min.insync.replicas={}", nodes.min(2))];
        let sides = [start(before, 0, nodes, &settings)?, start(&workspace::server(), 1, nodes, &settings)?];
        let turn = |side: usize, load| {
            let arguments = format!("{} --replication-factor {nodes}", self.timed(load));
            rate(&chronik_bench::run(&sides[side].bootstrap(), &arguments)?)
        };
        let titles =
            ["plain text, single records: this build over before", "plain text, batches: this build over before"];
        self.compare(titles, |side| Ok([turn(side, UNBATCHED)?, turn(side, BATCHED)?]))
    }
}

/// Starts a build of this broker on the ports of a side.
pub(crate) fn start(server: &Path, side: usize, nodes: u16, settings: &[impl AsRef<str>]) -> Result<Cluster> {
    let folder = disk::folder(&format!("side-{side}"))?;
    let cluster = Cluster::chronik(server, &folder, PORTS[side], nodes, |_| broker::Options::with(settings));
    cluster.with_context(|| server.display().to_string())
}

pub(crate) fn rate(figures: &Figures) -> Result<Turn> {
    Ok(Turn { msgs_per_s: Some(figures.number("msgs_per_s")?), ..Turn::default() })
}
