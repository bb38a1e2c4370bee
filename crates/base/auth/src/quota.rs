//! Client quotas: which rates can be limited, and for whom.
//!
//! *Not here*: finding a client's quota (`metadata::image`), and enforcing it.

use serde::{Deserialize, Serialize};

/// The discriminants are stored in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Rate {
    Produce = 1,
    Consume = 2,
    /// Percent of the time of one shard.
    RequestTime = 3,
    /// Partitions that are created or deleted (KIP-599).
    Mutations = 4,
}

impl Rate {
    pub const ALL: [Rate; 4] = [Rate::Produce, Rate::Consume, Rate::RequestTime, Rate::Mutations];

    /// Kafka's name for the quota.
    pub fn key(self) -> &'static str {
        match self {
            Rate::Produce => "producer_byte_rate",
            Rate::Consume => "consumer_byte_rate",
            Rate::RequestTime => "request_percentage",
            Rate::Mutations => "controller_mutation_rate",
        }
    }

    /// Reads a quota of Kafka's protocol, and encodes its value. `None` removes the quota.
    pub fn read(key: &str, value: Option<f64>) -> Result<(Rate, Option<u64>), String> {
        let Some(rate) = Rate::ALL.into_iter().find(|rate| rate.key() == key) else {
            let supported = Rate::ALL.map(Rate::key).join(", ");
            return Err(format!("Invalid configuration key {key:.100}: only {supported} are supported."));
        };
        match value {
            Some(value) if rate.is_of_bytes() && value > i64::MAX as f64 => {
                Err(format!("Proposed value for {key} is too large for a LONG."))
            }
            Some(value) if value <= 0.0 || !value.is_finite() => Err(format!("Quota {key} must be greater than 0")),
            Some(value) if rate.is_of_bytes() && value.fract() != 0.0 => {
                Err(format!("{key} cannot be a fractional value."))
            }
            _ => Ok((rate, value.map(|value| rate.encode(value)))),
        }
    }

    /// Such rates are whole numbers. The others may have fractions.
    pub fn is_of_bytes(self) -> bool {
        matches!(self, Rate::Produce | Rate::Consume)
    }

    /// How the metadata holds a value. Operators compare what is described with what they have set, so no bit is lost.
    pub fn encode(self, value: f64) -> u64 {
        if self.is_of_bytes() { value as u64 } else { value.to_bits() }
    }

    pub fn decode(self, encoded: u64) -> f64 {
        if self.is_of_bytes() { encoded as f64 } else { f64::from_bits(encoded) }
    }

    pub fn is_valid(self, encoded: u64) -> bool {
        self.decode(encoded) > 0.0 && self.decode(encoded).is_finite()
    }
}

/// A user or a client id that a quota is set for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Name {
    /// Every name without a quota of its own. Each of them gets its own allowance.
    Default,
    Exact(String),
}

impl Name {
    /// The name as Kafka's protocol has it, where null is the default.
    pub fn of(name: Option<&str>) -> Name {
        name.map_or(Name::Default, |name| Name::Exact(name.to_owned()))
    }

    /// The inverse of [`Name::of`]. The results have the order of the names.
    pub fn exact(&self) -> Option<&str> {
        match self {
            Name::Default => None,
            Name::Exact(name) => Some(name),
        }
    }
}

/// The clients that a quota is set for. At least one field is present.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Entity {
    /// A principal without `User:`.
    pub user: Option<Name>,
    pub client_id: Option<Name>,
}

/// The quota of one client. On each broker, all clients with equal `user` and `client_id` share one allowance.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    pub value: f64,
    pub user: Option<String>,
    pub client_id: Option<String>,
}
