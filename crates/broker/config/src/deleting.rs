//! Combines the brokers' settings that delete data, such as retention. Where brokers differ, the value that keeps most
//! is in force on all.
//!
//! *Which core*: any.
//! *Invariants*: a broker that is down still counts, with the values that it last declared. This broker counts with the
//! values that it runs with, also before it has declared them.
//! *Not here*: `log.cleanup.policy` and `unclean.leader.election.enable`, which can only be set for all brokers together.
//! *Why*: a leader deletes on all replicas. So one broker that was started without its settings would otherwise delete
//! what the others were told to keep.

use std::cell::LazyCell;

use metadata::controller::STORE;
use metadata::image::{Authorizer, Configs};
use model::BrokerId;

use crate::Config;
use crate::broker::BrokerConfig;
use crate::running::{self, Running};

struct Deleting {
    name: &'static str,
    /// The value that a broker was started with.
    of: fn(&BrokerConfig) -> String,
}

const DISK_POLICY: Deleting = Deleting { name: "log.dir.usage.policy", of: |it| it.log_dir_usage_policy.clone() };
/// It deletes only under the policy `delete-oldest`. Otherwise each broker keeps its own.
const DISK_LIMIT: Deleting =
    Deleting { name: "log.dir.usage.max.percent", of: |it| it.log_dir_usage_max_percent.to_string() };

const TABLE: [Deleting; 9] = [
    Deleting { name: "delete.topic.undo.ms", of: |it| it.delete_topic_undo_ms.to_string() },
    Deleting { name: "log.cleaner.delete.retention.ms", of: |it| it.log_cleaner_delete_retention_ms.to_string() },
    Deleting { name: "log.cleaner.min.compaction.lag.ms", of: |it| it.log_cleaner_min_compaction_lag_ms.to_string() },
    DISK_LIMIT,
    DISK_POLICY,
    Deleting { name: "log.retention.bytes", of: |it| it.log_retention_bytes.to_string() },
    Deleting { name: "log.retention.ms", of: |it| it.retention_ms().to_string() },
    Deleting { name: "offsets.retention.minutes", of: |it| it.offsets_retention_minutes.to_string() },
    Deleting { name: "remote.log.delete.delay.ms", of: |it| it.remote_log_delete_delay_ms.to_string() },
];

/// Orders the values of one setting by how much they keep. -1 means "no limit" in all of them.
fn keeps(value: &str) -> u64 {
    match value.parse::<i64>() {
        Ok(number) => u64::try_from(number).unwrap_or(u64::MAX),
        Err(_) => u64::from(value == "refuse"),
    }
}

/// A setting that deletes, and that brokers have different values of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disagreement {
    pub name: &'static str,
    pub in_force: String,
    /// The brokers that would delete more, with their values.
    pub overruled: Vec<(BrokerId, String)>,
}

impl BrokerConfig {
    fn deleting(&self) -> Configs {
        TABLE.iter().map(|setting| (setting.name.to_owned(), (setting.of)(self))).collect()
    }
}

impl Config {
    /// What this broker declares to its cluster: its settings that delete, its store and its authorizer.
    pub fn declared(&self) -> Configs {
        let store = self.process.remote_storage.as_ref().map(|url| url.as_str().trim_end_matches('/').to_owned());
        let authorizer = self.security.authorizer.iter().flat_map(Authorizer::declared);
        self.broker.deleting().into_iter().chain(store.map(|url| (STORE.to_owned(), url))).chain(authorizer).collect()
    }
}

impl Running<'_> {
    pub fn disagreements(&self) -> impl Iterator<Item = Disagreement> {
        let doubtful = if self.all_are_alike() { &[][..] } else { &TABLE };
        doubtful.iter().filter_map(|setting| self.disagreement(setting))
    }

    /// The usual case, which is cheap to see: all brokers were started alike, and none has a change of its own.
    fn all_are_alike(&self) -> bool {
        let Some((image, me)) = self.cluster else { return true };
        let own = LazyCell::new(|| self.started_with.declared());
        let is_alike =
            |other| image.broker_configs(Some(other)).is_none() && image.declared_settings(other) == Some(&*own);
        self.of_broker.is_none() && image.brokers().keys().all(|broker| *broker == me || is_alike(*broker))
    }

    /// The value in force, if this broker's own is overruled.
    pub(super) fn safer_than_own(&self, name: &str) -> Option<String> {
        let (found, (_, me)) = (self.disagreement(TABLE.iter().find(|setting| setting.name == name)?)?, self.cluster?);
        found.overruled.iter().any(|(broker, _)| *broker == me).then_some(found.in_force)
    }

    fn disagreement(&self, setting: &Deleting) -> Option<Disagreement> {
        let values = self.by_broker(setting);
        let (_, safest) = values.iter().max_by_key(|(_, value)| keeps(value))?;
        let overruled: Vec<_> = values.iter().filter(|(_, value)| keeps(value) < keeps(safest)).cloned().collect();
        let deletes = || {
            setting.name != DISK_LIMIT.name || self.by_broker(&DISK_POLICY).iter().all(|(_, policy)| keeps(policy) == 0)
        };
        (!overruled.is_empty() && deletes()).then(|| Disagreement {
            name: setting.name,
            in_force: safest.clone(),
            overruled,
        })
    }

    /// The value that each broker would use if it were alone.
    fn by_broker(&self, Deleting { name, of }: &Deleting) -> Vec<(BrokerId, String)> {
        let Some((image, me)) = self.cluster else { return Vec::new() };
        let changed =
            |owner| image.broker_configs(owner)?.get(*name).filter(|value| running::check(name, value).is_ok());
        let of_all = changed(None);
        let others = image.brokers().keys().filter(|broker| **broker != me).filter_map(|broker| {
            let value = changed(Some(*broker)).or(of_all).or_else(|| image.declared_settings(*broker)?.get(*name))?;
            Some((*broker, value.trim().to_owned()))
        });
        let own = self.changes(name).next().map_or_else(|| of(&self.started_with.broker), |(_, value)| value);
        let mut values: Vec<_> = others.chain([(me, own)]).collect();
        values.sort();
        values
    }
}

#[cfg(test)]
mod tests;
