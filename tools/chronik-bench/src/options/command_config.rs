//! The value of `--command-config`: TLS and the login, from a client's properties file.
//!
//! Invariants: reports name the protocol and the mechanism, and nothing else of the file.

use std::fmt;
use std::str::FromStr;

use kafka_client::Settings;
use serde::{Serialize, Serializer};

#[derive(Clone, Debug)]
pub(crate) struct CommandConfig(pub Settings);

impl FromStr for CommandConfig {
    type Err = kafka_client::Error;

    fn from_str(path: &str) -> Result<Self, kafka_client::Error> {
        Settings::read(path.as_ref()).map(Self)
    }
}

impl fmt::Display for CommandConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.protocol())?;
        self.0.credentials().map_or(Ok(()), |credentials| write!(f, " with {}", credentials.mechanism().name()))
    }
}

impl Serialize for CommandConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
