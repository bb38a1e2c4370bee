//! What security costs: each figure compares two sides, which take turns.
//!
//! Owns: the options, the rounds, and storing the results.
//! Invariants: every broker has a listener in plain text on its own port, for topics and ACLs. The load uses another.
//! Not here: the figures themselves (`tls`, `rates`, `connections`).

mod connections;
mod rates;
mod tls;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use harness::broker;
use harness::cluster::Cluster;
use harness::secrets::Secrets;
use project::results::Origin;
use project::workspace;
use serde::Serialize;
use serde_json::{Value, json};

use crate::chronik_bench::{self, Figures};
use crate::disk;
use crate::ratio::{self, Turn};

/// The ports of the two sides. The one after each is for peers or Kafka's controller.
const PORTS: [u16; 2] = [27_692, 27_792];
/// Added to a broker's port to get that of its secure listener.
const SECURE_OFFSET: u16 = 2;

/// Arguments of `cargo xtask security`.
#[derive(Args)]
pub(crate) struct Options {
    /// Measure only these figures.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Figure>,
    /// An earlier build of chronik-server. Without it, `plain-text` is left out.
    #[arg(long, value_name = "PATH")]
    before: Option<PathBuf>,
    /// Number of paired rounds; the medians are reported.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Length of a turn that measures a rate or a latency.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Records of 1,000 bytes in a turn of `tls`.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    records: u32,
    /// How long Apache Kafka gets the load of `tls` before the first round.
    #[arg(long, value_name = "SECONDS", default_value_t = 90)]
    warm_up: u64,
    /// Number of connections for `idle-connection`.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=30_000))]
    connections: u32,
    /// Print the results without storing them, and allow uncommitted changes.
    #[arg(long)]
    no_store: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Figure {
    /// The broker's CPU per GB that is produced and consumed over TLS, over that of a warm Apache Kafka.
    Tls,
    /// The produce rate with 10,000 ACLs, over that without an authorizer.
    Acls,
    /// The produce rate in plain text, over that of the build `--before`.
    PlainText,
    /// The broker's memory for each idle connection with TLS and a login.
    IdleConnection,
    /// A producer's latency beside 200 new connections a second with TLS and SCRAM, over that without them.
    Logins,
}

/// Measures the figures, and stores each as soon as it is known.
pub(crate) fn run(options: &Options) -> Result<()> {
    let has_before = options.before.is_some();
    ensure!(has_before || !options.only.contains(&Figure::PlainText), "plain-text needs --before PATH");
    let origin = (!options.no_store).then(Origin::now).transpose()?;
    crate::build()?;
    let rig = Rig { options, secrets: Secrets::create(&disk::folder("secrets")?)? };
    for figure in if options.only.is_empty() { Figure::value_variants() } else { &options.only } {
        let result = match (figure, &options.before) {
            (Figure::Tls, _) => tls::cpu(&rig)?,
            (Figure::Acls, _) => rates::acls(&rig)?,
            (Figure::PlainText, Some(before)) => rates::plain_text(&rig, before)?,
            (Figure::PlainText, None) => continue,
            (Figure::IdleConnection, _) => connections::idle(&rig)?,
            (Figure::Logins, _) => connections::logins(&rig)?,
        };
        if let Some(origin) = &origin {
            origin.store("security", json!({ "bench": figure, "result": result }))?;
        }
    }
    Ok(())
}

struct Rig<'a> {
    options: &'a Options,
    secrets: Secrets,
}

/// A running broker, and how the load reaches it.
struct Side {
    cluster: Cluster,
    address: String,
    /// The client's properties file.
    properties: String,
}

impl Rig<'_> {
    /// Starts the server under test. The load uses a listener with `protocol`.
    fn start(&self, side: usize, protocol: &str, settings: &[&str]) -> Result<Side> {
        let port = PORTS[side];
        let mut all = vec![format!("listeners={}", listeners(port, protocol))];
        if protocol.ends_with("SSL") {
            all.extend(self.secrets.tls_settings());
        }
        if protocol.starts_with("SASL") {
            all.extend(self.secrets.sasl_settings());
        }
        all.extend(settings.iter().map(ToString::to_string));
        self.side(start(&workspace::server(), side, &all)?, protocol)
    }

    fn side(&self, cluster: Cluster, protocol: &str) -> Result<Side> {
        let address = format!("127.0.0.1:{}", cluster.brokers[0].port() + SECURE_OFFSET);
        let properties = self.secrets.write(protocol, &self.secrets.for_java(protocol))?;
        Ok(Side { cluster, address, properties })
    }

    /// The arguments of chronik-bench for a turn of `--seconds`.
    fn timed(&self, load: &str) -> String {
        format!("{load} --duration {}s --warm-up 500ms", self.options.seconds)
    }

    /// Runs `turn` on side 0 and side 1 in each round, in alternating order. A turn gives a result for each of `titles`.
    /// Prints and returns the ratios of side 1 over side 0.
    fn compare<const N: usize>(&self, titles: [&str; N], turn: impl Fn(usize) -> Result<[Turn; N]>) -> Result<Value> {
        let mut rows = titles.map(|_| [Vec::new(), Vec::new()]);
        for round in 0..self.options.rounds {
            for side in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
                rows.iter_mut().zip(turn(side)?).for_each(|(rows, result)| rows[side].push(result));
            }
        }
        let mut result = json!({});
        for (title, rows) in titles.into_iter().zip(rows) {
            let ratios = ratio::of(&rows[0], &rows[1]);
            ratio::print(title, self.options.rounds, &ratios);
            result[title] = json!({ "ratios": ratios, "rounds": rows });
        }
        Ok(result)
    }
}

impl Side {
    fn load(&self, arguments: &str) -> Result<Figures> {
        chronik_bench::run_with(&self.address, arguments, &["--command-config", &self.properties])
    }
}

fn listeners(port: u16, protocol: &str) -> String {
    format!("PLAINTEXT://127.0.0.1:{port},{protocol}://127.0.0.1:{}", port + SECURE_OFFSET)
}

fn start(server: &Path, side: usize, settings: &[String]) -> Result<Cluster> {
    let folder = disk::folder(&format!("security-{side}"))?;
    let cluster = Cluster::chronik(server, &folder, PORTS[side], 1, |_| broker::Options::with(settings));
    cluster.with_context(|| server.display().to_string())
}
