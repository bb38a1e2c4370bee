//! The replication defaults that each broker was started with. The highest value of each is in force on all brokers, so
//! a broker with a wrong setting cannot weaken the cluster, and a rolling restart still changes a default. What clients
//! set for all brokers at run time overrides them.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: replicas stop being eligible to lead before a lower minimum lets the high watermark pass them.

use model::{BrokerEpoch, BrokerId, ReplicationDefaults};

use super::balancer::{ABSENCE, COPIES, MODE};
use super::brokers::incarnation;
use super::{Decision, IncarnationError, Rules, recompute_leaders};
use crate::change::{Action, Change, DeclareDefaults, DeclareSettings};
use crate::image::{ACTIVE_SITE, Configs, Image, PLACEMENT};

/// The settings that clients can change only for all brokers together, because every controller, or all replicas of a
/// partition, must agree on them.
pub const CLUSTER_WIDE: [&str; 8] = [
    "log.cleanup.policy",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    MODE,
    ABSENCE,
    COPIES,
    PLACEMENT,
    ACTIVE_SITE,
];

/// The configs that elections depend on, as far as a topic or the cluster sets them.
#[derive(Clone, Copy, Debug, Default)]
pub struct ElectionConfigs {
    pub(super) min_insync_replicas: Option<usize>,
    pub(super) unclean: Option<bool>,
}

impl ElectionConfigs {
    /// Values are stored as the client wrote them, and must be read as the leaders read them.
    pub(super) fn of(configs: &Configs) -> ElectionConfigs {
        let value = |name| configs.get(name).map(|value| value.trim());
        ElectionConfigs {
            min_insync_replicas: value("min.insync.replicas").and_then(|count| count.parse().ok()),
            unclean: value("unclean.leader.election.enable").map(|enabled| enabled.eq_ignore_ascii_case("true")),
        }
    }
}

/// Records a broker's defaults. Changes nothing while the metadata level does not allow that, or if a value is not
/// positive.
pub fn declare_defaults(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    defaults: ReplicationDefaults,
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    if image.defaults_of(broker) == Some(defaults) {
        return Decision::nothing(Ok(()));
    }
    let declare = Change::new(Action::DeclareDefaults(DeclareDefaults::of(broker, defaults)));
    let Ok((after, _)) = image.apply(image.version() + 1, &declare) else { return Decision::nothing(Ok(())) };
    let mut changes = recompute_leaders(image, &rules.under(&after));
    changes.push(declare);
    Decision { outcome: Ok(()), changes }
}

/// Records a broker's settings that delete. Each broker works out from them which values are in force.
pub fn declare_settings(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    settings: &Configs,
) -> Decision<Result<(), IncarnationError>> {
    match incarnation(image, broker, epoch) {
        Err(error) => Decision::nothing(Err(error)),
        Ok(_) if image.declared_settings(broker) == Some(settings) => Decision::nothing(Ok(())),
        Ok(_) => Decision::propose(
            Ok(()),
            Action::DeclareSettings(DeclareSettings { broker: broker.0, settings: settings.clone() }),
        ),
    }
}

impl Rules {
    /// These rules, with the cluster's defaults in place of this broker's once the image has them.
    pub fn under(&self, image: &Image) -> Rules {
        let changed = image.broker_configs(None).map(|configs| ElectionConfigs::of(configs)).unwrap_or_default();
        let rules = Rules { changed, ..*self };
        let Some(defaults) = image.replication_defaults() else { return rules };
        Rules {
            replication_factor_default: defaults.replication_factor,
            min_insync_replicas_default: usize::try_from(defaults.min_insync_replicas).unwrap_or(1),
            ..rules
        }
    }
}
