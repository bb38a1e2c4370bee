//! The flags of every command that talks to a cluster.

use std::fmt::Display;
use std::time::Duration;

use kafka_client::cluster::Cluster;
use kafka_client::{Client, Settings};
use serde::Serialize;

use crate::{Failure, note, print};

// The flags of every subcommand that talks to a cluster. (A doc comment would replace the subcommand's help.)
#[derive(Debug, clap::Args)]
pub struct Common {
    /// One or more brokers [default: those of the profile or file, else localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT,..", alias = "bootstrap-servers")]
    #[arg(value_delimiter = ',', value_parser = address)]
    bootstrap_server: Vec<String>,
    /// How long to go on without progress, retries included
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = units::duration_within(1..=86_400))]
    pub timeout: Duration,
    /// A client's properties file with the settings for TLS and SASL, in Java's or librdkafka's form
    #[arg(long, value_name = "FILE", value_parser = |path: &str| Settings::read(path.as_ref()))]
    command_config: Option<Settings>,
    /// The addresses and login that `chronik profile save` has saved under this name
    #[arg(long, value_name = "NAME", value_parser = kafka_client::profiles::read, conflicts_with = "command_config")]
    profile: Option<Settings>,
    /// Prints the result as JSON
    #[arg(long)]
    pub json: bool,
}

impl Common {
    pub fn client(&self) -> Client {
        let settings = self.settings();
        if let Some(credentials) = settings.credentials() {
            crate::outcome::LOGIN.get_or_init(|| credentials.clone());
        }
        Client::new(self.addresses(), self.timeout, settings)
    }

    pub fn cluster(&self) -> Result<Cluster, Failure> {
        Cluster::connect(self.client(), note)
    }

    pub fn settings(&self) -> Settings {
        self.command_config.as_ref().or(self.profile.as_ref()).cloned().unwrap_or_default()
    }

    pub fn addresses(&self) -> Vec<String> {
        match (&self.bootstrap_server[..], self.settings().bootstrap_servers()) {
            ([], []) => vec!["localhost:9092".to_owned()],
            ([], given) | (given, _) => given.to_vec(),
        }
    }

    pub fn print(&self, result: &(impl Serialize + Display)) {
        print(result, self.json);
    }
}

/// Parses `HOST:PORT`.
pub fn address(text: &str) -> Result<String, &'static str> {
    match text.trim().rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(text.trim().to_owned()),
        _ => Err("give a host and a port, such as localhost:9092"),
    }
}
