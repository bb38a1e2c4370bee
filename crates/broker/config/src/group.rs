//! The configs of groups: what the broker's settings allow, and what is in force.
//!
//! *Which core*: any. *Not here*: checking and storing a client's change (`metadata::controller`).

use metadata::controller::group_configs::{
    Bounded, CHOICES, GroupBounds, HEARTBEAT_INTERVAL, NUMBERS, SESSION_TIMEOUT, STALL_TIMEOUT, WITHOUT_EFFECT,
    settings_of, stall_timeout_ms,
};
use metadata::image::Configs;
use model::share::ShareConfig;

use crate::ConfigType;
use crate::broker::{self, BrokerConfig};
use crate::running::Running;
use crate::setting::Setting;
use crate::topic::describe::{Described, Source, Synonym};

impl BrokerConfig {
    /// What is in force for a group. `stored` is what clients have set.
    pub fn group_config(&self, stored: Option<&Configs>) -> groups::GroupConfig {
        let bounds = self.group_bounds();
        groups::GroupConfig {
            session_timeout_ms: bounds.in_force(SESSION_TIMEOUT, stored),
            heartbeat_interval_ms: bounds.in_force(HEARTBEAT_INTERVAL, stored),
        }
    }

    pub fn share_config(&self, stored: Option<&Configs>) -> ShareConfig {
        self.group_bounds().share(stored)
    }

    pub fn group_bounds(&self) -> GroupBounds {
        GroupBounds([
            Bounded {
                min: self.group_consumer_min_heartbeat_interval_ms,
                default: self.group_consumer_heartbeat_interval_ms,
                max: self.group_consumer_max_heartbeat_interval_ms,
            },
            Bounded {
                min: self.group_consumer_min_session_timeout_ms,
                default: self.group_consumer_session_timeout_ms,
                max: self.group_consumer_max_session_timeout_ms,
            },
            Bounded {
                min: self.group_share_min_heartbeat_interval_ms,
                default: self.group_share_heartbeat_interval_ms,
                max: self.group_share_max_heartbeat_interval_ms,
            },
            Bounded {
                min: self.group_share_min_session_timeout_ms,
                default: self.group_share_session_timeout_ms,
                max: self.group_share_max_session_timeout_ms,
            },
            Bounded {
                min: self.group_share_min_delivery_count_limit,
                default: self.group_share_delivery_count_limit,
                max: self.group_share_max_delivery_count_limit,
            },
            Bounded {
                min: self.group_share_min_partition_max_record_locks,
                default: self.group_share_partition_max_record_locks,
                max: self.group_share_max_partition_max_record_locks,
            },
            Bounded {
                min: self.group_share_min_record_lock_duration_ms,
                default: self.group_share_record_lock_duration_ms,
                max: self.group_share_max_record_lock_duration_ms,
            },
        ])
    }
}

/// The settings with the least, the default and the greatest value of a config that is a number.
pub(crate) fn settings(name: &str) -> [&'static Setting; 3] {
    settings_of(name).map(|setting| broker::setting(&setting).expect("each number has three settings"))
}

/// Every config of a group, ordered by name. `stored` is what clients have set.
pub fn describe(stored: Option<&Configs>, running: &Running<'_>) -> Vec<Described> {
    let own = |name: &str| {
        let value = stored?.get(name)?;
        Some(CHOICES.iter().find(|it| it.name == name).map_or_else(|| value.clone(), |it| it.normalize(value)))
    };
    let describe = |name, value, defaults: Vec<Synonym>, config_type, documentation| {
        let own = own(name).map(|value| Synonym { name, value, source: Source::DynamicGroup });
        let synonyms = Vec::from_iter(own.into_iter().chain(defaults));
        let source = synonyms.first().map_or(Source::Default, |synonym| synonym.source);
        Described { name, value: Some(value), source, read_only: false, synonyms, config_type, documentation }
    };
    let numbers = NUMBERS.map(|name| {
        let ([_, default, _], value) =
            (settings(name), running.started_with.broker.group_bounds().in_force(name, stored));
        describe(name, value.to_string(), running.values(default.name), ConfigType::Int, default.doc.trim_start())
    });
    let choices = CHOICES.map(|it| {
        let config_type = if it.is_boolean() { ConfigType::Boolean } else { ConfigType::String };
        let default = Synonym { name: it.name, value: it.words[0].to_owned(), source: Source::Default };
        describe(it.name, own(it.name).unwrap_or_else(|| default.value.clone()), vec![default], config_type, it.doc)
    });
    let others = WITHOUT_EFFECT.map(|name| {
        let doc = "It has no effect: the coordinator paces its assignors by the size of the group.";
        describe(name, own(name).unwrap_or_else(|| "0".to_owned()), Vec::new(), ConfigType::Int, doc)
    });
    let stall_timeout = {
        let doc = "The time without progress after which a partition is reported as stalled, in milliseconds.";
        let default =
            Synonym { name: STALL_TIMEOUT, value: stall_timeout_ms(None).to_string(), source: Source::Default };
        describe(STALL_TIMEOUT, stall_timeout_ms(stored).to_string(), vec![default], ConfigType::Int, doc)
    };
    let mut all = Vec::from_iter(numbers.into_iter().chain(choices).chain(others).chain([stall_timeout]));
    all.sort_unstable_by_key(|it| it.name);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_described_in_its_plain_form_and_with_its_default() {
        let stored = Configs::from_iter([("share.renew.acknowledge.enable".to_owned(), " FALSE".to_owned())]);
        let all = describe(Some(&stored), &Running::from(&crate::Config::default()));
        let found = all.iter().find(|it| stored.contains_key(it.name)).unwrap();
        let synonyms = Vec::from_iter(found.synonyms.iter().map(|it| (&*it.value, it.source)));
        assert_eq!(synonyms, [("false", Source::DynamicGroup), ("true", Source::Default)]);
    }

    #[test]
    fn each_number_has_the_bounds_of_its_own_settings() {
        for name in NUMBERS {
            let Bounded { min, default, max } = BrokerConfig::default().group_bounds().of(name);
            assert_eq!(
                settings(name).map(|it| it.default.unwrap().parse::<i32>().unwrap()),
                [min, default, max],
                "{name}"
            );
        }
    }
}
