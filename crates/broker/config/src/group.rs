//! The configs of groups that use KIP-848's protocol: what the broker's settings allow, and what is in force.
//!
//! *Which core*: any. *Not here*: checking and storing a client's change (`metadata::controller`).

use metadata::controller::group_configs::{Bounded, GroupBounds, HEARTBEAT_INTERVAL, SESSION_TIMEOUT};
use metadata::image::Configs;

use crate::ConfigType;
use crate::broker::{self, BrokerConfig};
use crate::running::Running;
use crate::topic::describe::{Described, Source, Synonym};

impl BrokerConfig {
    /// What is in force for a group. `stored` is what clients have set.
    pub fn group_config(&self, stored: Option<&Configs>) -> groups::GroupConfig {
        let (bounds, stored) = (self.group_bounds(), |name| stored?.get(name));
        groups::GroupConfig {
            session_timeout_ms: bounds.session_timeout_ms.in_force(stored(SESSION_TIMEOUT)),
            heartbeat_interval_ms: bounds.heartbeat_interval_ms.in_force(stored(HEARTBEAT_INTERVAL)),
        }
    }

    pub fn group_bounds(&self) -> GroupBounds {
        GroupBounds {
            session_timeout_ms: Bounded {
                min: self.group_consumer_min_session_timeout_ms,
                default: self.group_consumer_session_timeout_ms,
                max: self.group_consumer_max_session_timeout_ms,
            },
            heartbeat_interval_ms: Bounded {
                min: self.group_consumer_min_heartbeat_interval_ms,
                default: self.group_consumer_heartbeat_interval_ms,
                max: self.group_consumer_max_heartbeat_interval_ms,
            },
        }
    }
}

/// Every config of a group, ordered by name. `stored` is what clients have set.
pub fn describe(stored: Option<&Configs>, running: &Running<'_>) -> Vec<Described> {
    let describe = |(name, bounds): (&'static str, Bounded)| {
        let setting = broker::setting(&format!("group.{name}")).expect("each config has a setting for its default");
        let stored = stored.and_then(|configs| configs.get(name));
        let own = stored.map(|value| Synonym { name, value: value.clone(), source: Source::DynamicGroup });
        let synonyms: Vec<Synonym> = own.into_iter().chain(running.values(setting.name)).collect();
        Described {
            name,
            value: Some(bounds.in_force(stored).to_string()),
            source: synonyms.first().map_or(Source::Default, |synonym| synonym.source),
            read_only: false,
            synonyms,
            config_type: ConfigType::Int,
            documentation: setting.doc.trim_start(),
        }
    };
    running.started_with.broker.group_bounds().named().map(describe).into()
}
