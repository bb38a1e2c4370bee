//! Raises the metadata level after an upgrade.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the level never falls, and never rises above what a running broker supports.
//! *Not here*: metadata from below the oldest level at which this build serves (`raise`).

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{BrokerId, level};

use super::Decision;
use crate::change::{Action, Change, SetFeature};
use crate::image::{Broker, Image};

/// What a broker has said about its build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Build {
    /// The newest level that it supports.
    pub level: u32,
    /// Whether the broker was started with `--hold-upgrade`.
    pub holds_upgrade: bool,
    /// Whether it serves below [`level::OLDEST`], where this build would raise the metadata.
    pub serves_old_levels: bool,
}

/// The change to a higher level, once every broker runs, supports that level, and does not hold the upgrade.
pub fn raise_level_if_due(image: &Image, builds: &BTreeMap<BrokerId, Build>) -> Option<Change> {
    let allowed = |broker: &Arc<Broker>| {
        let runs = !broker.fenced || image.members().count() <= 1;
        builds.get(&broker.id).filter(|build| runs && !build.holds_upgrade).map_or(image.level(), |build| build.level)
    };
    let newest = image.brokers().values().map(allowed).min()?;
    let are_all_there = image.members().all(|member| image.brokers().contains_key(&member.node_id));
    (newest > image.level() && are_all_there).then(|| set_level(newest))
}

/// Raises the level at an operator's request. Brokers that are down do not count: they must be upgraded before they
/// return.
pub fn raise_level(image: &Image, wanted: u32, builds: &BTreeMap<BrokerId, Build>) -> Decision<Result<(), String>> {
    let current = image.level();
    let supported = |broker: BrokerId| builds.get(&broker).map_or(image.level(), |build| build.level);
    let refusal = if wanted == current {
        return Decision::nothing(Ok(()));
    } else if wanted < current {
        format!("the metadata is at level {current}, and the level never falls")
    } else if wanted > level::NEWEST {
        format!("the controller's build supports levels up to {}", level::NEWEST)
    } else if let Some(old) = image.brokers().values().find(|it| !it.fenced && supported(it.id) < wanted) {
        format!("the build of broker {} supports levels up to {}: upgrade it first", old.id.0, supported(old.id))
    } else {
        return Decision { outcome: Ok(()), changes: vec![set_level(wanted)] };
    };
    Decision::nothing(Err(refusal))
}

pub(super) fn set_level(level: u32) -> Change {
    Change::new(Action::SetFeature(SetFeature { name: level::FEATURE.to_owned(), level }))
}
