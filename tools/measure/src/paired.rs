//! What `security`, `transactions` and `queues` share: their options and their ports.

use anyhow::Result;
use clap::Args;
use harness::cluster::Cluster;
use project::build::SERVER;
use project::results::Storing;
use serde::Serialize;
use serde_json::{Value, json};

use crate::chronik_bench::Figures;
use crate::runner::{self, Rounds, Turn};
use crate::{clusters, disk};

/// The first ports of the two sides.
pub(crate) const PORTS: [u16; 2] = [27_692, 27_792];
/// The sides of a comparison with Apache Kafka.
pub(crate) const KAFKA: usize = 0;
pub(crate) const CHRONIK: usize = 1;
/// One record in each request, where the cost of a request shows most.
pub(crate) const UNBATCHED: &str = "--topic load-0 --delete-topic --client raw --connections 4 --in-flight 256";

#[derive(Args)]
pub(crate) struct Paired {
    /// Number of paired rounds; the medians are reported.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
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
        let store = runner::prepare(Storing::Required.unless(self.no_store))?;
        Ok(move |figure, result| store.put(file, json!({ "bench": figure, "result": result })))
    }

    /// The arguments of chronik-bench for a turn of `--seconds`.
    pub(crate) fn timed(&self, load: &str) -> String {
        format!("{load} --duration {}s --warm-up 500ms", self.seconds)
    }

    /// Runs [`Rounds::compare`]. Returns each comparison under its title.
    pub(crate) fn compare<const N: usize>(
        &self,
        titles: [&str; N],
        mut turn: impl FnMut(usize) -> Result<[Turn; N]>,
    ) -> Result<Value> {
        let compared = Rounds::measured(self.rounds).compare(titles, |_, side| turn(side))?;
        Ok(titles.into_iter().zip(compared).map(|(title, comparison)| (title, json!(comparison))).collect())
    }
}

/// Starts the server under test on the ports of a side.
pub(crate) fn start(side: usize, nodes: u16, settings: &[impl AsRef<str>]) -> Result<Cluster> {
    clusters::chronik(&SERVER.path(), &disk::folder(&format!("side-{side}"))?, PORTS[side], nodes, settings)
}

pub(crate) fn rate(figures: &Figures) -> Result<Turn> {
    Ok(Turn { msgs_per_s: Some(figures.number("msgs_per_s")?), ..Turn::default() })
}
