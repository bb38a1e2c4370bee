//! What security costs: each figure compares two sides, which take turns.
//!
//! Owns: the options, and starting the sides.
//! Invariants: every broker has a listener in plain text on its own port, for topics and ACLs. The load uses another.
//! Not here: the figures themselves (`tls`, `acls`, `connections`), the rounds (`runner`).

mod acls;
mod connections;
mod tls;

use anyhow::Result;
use clap::{Args, ValueEnum};
use harness::cluster::Cluster;
use harness::secrets::Secrets;
use serde::Serialize;

use crate::chronik_bench::{self, Figures};
use crate::disk;
use crate::paired::{self, PORTS, Paired};

/// Added to a broker's port to get that of its secure listener.
const SECURE_OFFSET: u16 = 2;

/// Arguments of `cargo xtask security`.
#[derive(Args)]
pub(crate) struct Options {
    /// Measure only these figures.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Figure>,
    #[command(flatten)]
    paired: Paired,
    /// Records of 1,000 bytes in a turn of `tls`.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    records: u32,
    /// How long Apache Kafka gets the load of `tls` before the first round.
    #[arg(long, value_name = "SECONDS", default_value_t = 90)]
    warm_up: u64,
    /// Number of connections for `idle-connection`.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=30_000))]
    connections: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Figure {
    /// The broker's CPU per GB that is produced and consumed over TLS, over that of a warm Apache Kafka.
    Tls,
    /// The produce rate with 10,000 ACLs, over that without an authorizer.
    Acls,
    /// The broker's memory for each idle connection with TLS and a login.
    IdleConnection,
    /// A producer's latency beside 200 new connections a second with TLS and SCRAM, over that without them.
    Logins,
}

/// Measures the figures, and stores each as soon as it is known.
pub(crate) fn run(options: &Options) -> Result<()> {
    let store = options.paired.begin("security")?;
    let rig = Rig { options, secrets: Secrets::create(&disk::folder("secrets")?)? };
    for figure in if options.only.is_empty() { Figure::value_variants() } else { &options.only } {
        let result = match figure {
            Figure::Tls => tls::cpu(&rig)?,
            Figure::Acls => acls::rate(&rig)?,
            Figure::IdleConnection => connections::idle(&rig)?,
            Figure::Logins => connections::logins(&rig)?,
        };
        store(figure, result)?;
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
        self.side(paired::start(side, 1, &all)?, protocol)
    }

    fn side(&self, cluster: Cluster, protocol: &str) -> Result<Side> {
        let address = format!("127.0.0.1:{}", cluster.brokers[0].port() + SECURE_OFFSET);
        let properties = self.secrets.write(protocol, &self.secrets.for_java(protocol))?;
        Ok(Side { cluster, address, properties })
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
