//! The configs of consumer groups (KIP-848), and the bounds that the operator has set for them.
//!
//! *Which core*: any. Pure.
//! *Why* they do not end with their group: as in Kafka, they may be set before it exists, and apply when it returns.

use model::level;

use crate::image::{Configs, Image};
use crate::limits::{CONFIGURED_GROUP_ID_BYTES_MAX, CONFIGURED_GROUPS_MAX};

pub const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
pub const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";

/// Longest value, which may have spaces around its number.
const VALUE_BYTES_MAX: usize = 32;

/// The values that a group may choose, both ends included, and the value of a group that has not chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounded {
    pub min: i32,
    pub default: i32,
    pub max: i32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupBounds {
    pub session_timeout_ms: Bounded,
    pub heartbeat_interval_ms: Bounded,
}

impl GroupBounds {
    pub fn named(&self) -> [(&'static str, Bounded); 2] {
        [(HEARTBEAT_INTERVAL, self.heartbeat_interval_ms), (SESSION_TIMEOUT, self.session_timeout_ms)]
    }

    /// Checks all configs of a group together.
    pub(super) fn check(&self, configs: &Configs) -> Result<(), String> {
        for (name, value) in configs {
            let Some((_, Bounded { min, max, .. })) = self.named().into_iter().find(|known| known.0 == name) else {
                let known = self.named().map(|known| known.0).join(", ");
                return Err(format!("Unknown group config name: {name}. Groups here have: {known}"));
            };
            if !number(value).is_some_and(|number| (min..=max).contains(&number)) {
                let setting = |end| format!("group.{}", name.replacen('.', end, 1));
                let (lower, upper) = (setting(".min."), setting(".max."));
                return Err(format!("{name} must be a number from {min} ({lower}) to {max} ({upper})"));
            }
        }
        let session = self.session_timeout_ms.in_force(configs.get(SESSION_TIMEOUT));
        let heartbeat = self.heartbeat_interval_ms.in_force(configs.get(HEARTBEAT_INTERVAL));
        if session <= heartbeat {
            return Err(format!(
                "{SESSION_TIMEOUT} ({session}) must be greater than {HEARTBEAT_INTERVAL} ({heartbeat})"
            ));
        }
        Ok(())
    }
}

impl Bounded {
    /// A stored value may lie outside the bounds, if the operator has changed those since.
    pub fn in_force(self, stored: Option<&String>) -> i32 {
        stored.and_then(|value| number(value)).map_or(self.default, |number| number.max(self.min).min(self.max))
    }
}

fn number(value: &str) -> Option<i32> {
    value.trim().parse().ok().filter(|_| value.len() <= VALUE_BYTES_MAX)
}

/// Checks that the metadata can hold configs of this group. `added` counts the groups that get their first config from
/// the same request.
pub(super) fn admit(image: &Image, group_id: &str, added: &mut usize) -> Result<(), String> {
    if image.group_configs(group_id).is_some() {
        return Ok(());
    }
    if image.level() < level::CONSUMER_GROUPS {
        return Err("Configs of groups are refused until the upgrade of the cluster is complete.".to_owned());
    }
    if !(1..=CONFIGURED_GROUP_ID_BYTES_MAX).contains(&group_id.len()) {
        return Err(format!("The id of a group with configs must have 1 to {CONFIGURED_GROUP_ID_BYTES_MAX} bytes."));
    }
    if image.configured_group_count() + *added >= CONFIGURED_GROUPS_MAX {
        return Err(format!(
            "{CONFIGURED_GROUPS_MAX} groups have configs already: delete those of groups that are gone."
        ));
    }
    *added += 1;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{Action, Change, ConfigChange, ConfigOwner, ConfigRecord, SetConfigs, SetFeature};

    const BOUNDS: GroupBounds = GroupBounds {
        session_timeout_ms: Bounded { min: 10, default: 45, max: 60 },
        heartbeat_interval_ms: Bounded { min: 5, default: 5, max: 15 },
    };

    fn apply(image: &Image, action: Action) -> Image {
        image.apply(image.version() + 1, &Change::new(action)).unwrap().0
    }

    fn set(image: &Image, groups: std::ops::Range<usize>, value: Option<&str>) -> Image {
        let config = ConfigRecord { name: SESSION_TIMEOUT.into(), value: value.map(Into::into) };
        let change =
            |id| ConfigChange { owner: Some(ConfigOwner::Group(format!("{id}"))), configs: vec![config.clone()] };
        apply(image, Action::SetConfigs(SetConfigs { changes: groups.map(change).collect() }))
    }

    #[test]
    fn values_must_lie_within_the_bounds_and_fit_each_other() {
        let check = |configs: &[(&str, &str)]| {
            BOUNDS.check(&configs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect())
        };
        assert_eq!(check(&[(SESSION_TIMEOUT, " 60 "), (HEARTBEAT_INTERVAL, "15")]), Ok(()));
        for value in ["9", "61", "", "1e1", &format!("{:40}", 50)] {
            assert!(check(&[(SESSION_TIMEOUT, value)]).unwrap_err().contains("group.consumer.max.session.timeout.ms"));
        }
        assert!(check(&[(SESSION_TIMEOUT, "12"), (HEARTBEAT_INTERVAL, "12")]).unwrap_err().contains("greater"));
        assert!(check(&[("share.session.timeout.ms", "50")]).unwrap_err().contains("Unknown group config"));
        assert_eq!(BOUNDS.session_timeout_ms.in_force(Some(&"100".to_owned())), 60);
    }

    #[test]
    fn the_metadata_holds_configs_from_their_level_on_and_up_to_a_limit() {
        let image = Image::empty("c", []);
        assert!(admit(&image, "g", &mut 0).unwrap_err().contains("upgrade"));
        let raise = SetFeature { name: level::FEATURE.into(), level: level::CONSUMER_GROUPS };
        let image = set(&apply(&image, Action::SetFeature(raise)), 1..CONFIGURED_GROUPS_MAX, Some("50"));
        assert!(Image::from_bytes(&image.to_bytes()).unwrap() == image);
        assert!(admit(&image, "", &mut 0).is_err());
        let mut added = 0;
        assert_eq!(["g", "h", "1"].map(|id| admit(&image, id, &mut added).is_ok()), [true, false, true]);
        assert_eq!(admit(&set(&image, 1..2, None), "h", &mut added), Ok(()));
    }
}
