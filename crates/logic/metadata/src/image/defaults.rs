//! The replication defaults, and the settings that delete, as the brokers have declared them.
//!
//! *Which core*: any. Pure.
//! *Not here*: why the highest value counts (`controller::defaults`); which settings delete (`config::deleting`).

use std::sync::Arc;

use model::{BrokerId, ReplicationDefaults};

use super::{Authorizer, Configs, Image};
use crate::change::{DeclareDefaults, DeclareSettings};

impl Image {
    /// The defaults in force on all brokers; `None` until every broker has declared its own.
    pub fn replication_defaults(&self) -> Option<ReplicationDefaults> {
        let is_complete = self.brokers.keys().all(|broker| self.defaults.contains_key(broker));
        self.defaults.values().copied().reduce(ReplicationDefaults::highest).filter(|_| is_complete)
    }

    /// The defaults that a broker has declared.
    pub fn defaults_of(&self, broker: BrokerId) -> Option<ReplicationDefaults> {
        self.defaults.get(&broker).copied()
    }

    /// The settings that delete, as a broker was last started with them; `None`: it has not declared them yet.
    pub fn declared_settings(&self, broker: BrokerId) -> Option<&Configs> {
        self.declared_settings.get(&broker)
    }

    pub(super) fn declare_settings(&mut self, declare: &DeclareSettings) {
        let (broker, authorizers) = (BrokerId(declare.broker), Arc::make_mut(&mut self.authorizers));
        match Authorizer::of(&declare.settings) {
            Some(authorizer) => authorizers.insert(broker, authorizer),
            None => authorizers.remove(&broker),
        };
        Arc::make_mut(&mut self.declared_settings).insert(broker, declare.settings.clone());
    }

    /// Gives a broker that is about to join the defaults in force, which then stay in force until it declares its own.
    pub(super) fn inherit_defaults(&mut self, broker: BrokerId) {
        if let Some(in_force) = self.replication_defaults().filter(|_| !self.defaults.contains_key(&broker)) {
            Arc::make_mut(&mut self.defaults).insert(broker, in_force);
        }
    }

    pub(super) fn declare_defaults(&mut self, declare: &DeclareDefaults) -> Result<(), String> {
        let invalid = || format!("the defaults {declare:?}");
        let factor = |value| i16::try_from(value).ok().filter(|factor| *factor > 0).ok_or_else(invalid);
        let defaults = ReplicationDefaults {
            min_insync_replicas: Some(declare.min_insync_replicas).filter(|min| *min > 0).ok_or_else(invalid)?,
            replication_factor: factor(declare.replication_factor)?,
            offsets_replication_factor: factor(declare.offsets_replication_factor)?,
        };
        Arc::make_mut(&mut self.defaults).insert(BrokerId(declare.broker), defaults);
        Ok(())
    }
}

impl DeclareDefaults {
    pub fn of(broker: BrokerId, defaults: ReplicationDefaults) -> DeclareDefaults {
        DeclareDefaults {
            broker: broker.0,
            min_insync_replicas: defaults.min_insync_replicas,
            replication_factor: defaults.replication_factor.into(),
            offsets_replication_factor: defaults.offsets_replication_factor.into(),
        }
    }
}
