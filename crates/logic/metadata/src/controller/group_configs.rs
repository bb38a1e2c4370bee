//! The configs of consumer groups and share groups, and the bounds that the operator has set for them.
//!
//! *Which core*: any. Pure.
//! *Why* they do not end with their group: as in Kafka, they may be set before it exists, and apply when it returns.

use model::share::{FirstOffset, ShareConfig};

use crate::image::{Configs, Image};
use crate::limits::{CONFIGURED_GROUP_ID_BYTES_MAX, CONFIGURED_GROUPS_MAX};

pub const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
pub const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const SHARE_SESSION_TIMEOUT: &str = "share.session.timeout.ms";
const SHARE_HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
const LOCKS_MAX: &str = "share.partition.max.record.locks";
const LOCK_DURATION: &str = "share.record.lock.duration.ms";

/// The configs that are numbers. Each has three settings of the broker; see [`settings_of`].
pub const NUMBERS: [&str; 7] = [
    HEARTBEAT_INTERVAL,
    SESSION_TIMEOUT,
    SHARE_HEARTBEAT_INTERVAL,
    SHARE_SESSION_TIMEOUT,
    DELIVERY_LIMIT,
    LOCKS_MAX,
    LOCK_DURATION,
];
/// Each heartbeat interval must stay below its session timeout.
pub const HEARTBEATS: [(&str, &str); 2] =
    [(HEARTBEAT_INTERVAL, SESSION_TIMEOUT), (SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT)];

/// A config that is a word.
pub struct Choice {
    pub name: &'static str,
    /// The default comes first.
    pub words: [&'static str; 2],
    pub doc: &'static str,
}

const OFFSET_RESET: Choice = Choice {
    name: "share.auto.offset.reset",
    words: ["latest", "earliest"],
    doc: "Where the group begins in a new topic: latest, earliest, or an age such as by_duration:PT1H.",
};
const ISOLATION: Choice = Choice {
    name: "share.isolation.level",
    words: ["read_uncommitted", "read_committed"],
    doc: "Whether the group gets the records of open and aborted transactions: read_uncommitted or read_committed.",
};
const RENEWAL: Choice = Choice {
    name: "share.renew.acknowledge.enable",
    words: ["true", "false"],
    doc: "Whether a member may renew its locks: true or false.",
};
pub const CHOICES: [Choice; 3] = [OFFSET_RESET, ISOLATION, RENEWAL];

/// Numbers that are only stored, so that what is written for Kafka works. Assignors here are paced by their work.
pub const WITHOUT_EFFECT: [&str; 2] = ["consumer.assignment.interval.ms", "share.assignment.interval.ms"];

/// The group config for the time without progress after which a partition is reported as stalled. It is Chronik's own,
/// and applies to groups of every protocol. It only decides what is reported, so its bounds are fixed.
pub const STALL_TIMEOUT: &str = "stall.timeout.ms";
/// The bounds and the default of [`STALL_TIMEOUT`]. The default leaves room for Kafka Connect, which commits every
/// minute.
const STALL_TIMEOUT_BOUNDS: Bounded = Bounded { min: 1_000, default: 150_000, max: i32::MAX };

/// Longest value, which may have spaces around its number.
const VALUE_BYTES_MAX: usize = 64;

/// The values that a group may choose, both ends included, and the value of a group that has not chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounded {
    pub min: i32,
    pub default: i32,
    pub max: i32,
}

/// In the order of [`NUMBERS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupBounds(pub [Bounded; NUMBERS.len()]);

/// The broker's settings with the least, the default and the greatest value of one of [`NUMBERS`].
pub fn settings_of(name: &str) -> [String; 3] {
    [".min.", ".", ".max."].map(|infix| format!("group.{}", name.replacen('.', infix, 1)))
}

/// Returns a group's `stall.timeout.ms`, given the configs that clients have `stored` for the group.
pub fn stall_timeout_ms(stored: Option<&Configs>) -> i32 {
    STALL_TIMEOUT_BOUNDS.in_force(stored.and_then(|configs| configs.get(STALL_TIMEOUT)))
}

impl GroupBounds {
    pub fn of(&self, name: &str) -> Bounded {
        self.0[NUMBERS.iter().position(|known| *known == name).expect("the config is a number")]
    }

    /// `stored` is what clients have set.
    pub fn in_force(&self, name: &str, stored: Option<&Configs>) -> i32 {
        self.of(name).in_force(stored.and_then(|configs| configs.get(name)))
    }

    pub fn share(&self, stored: Option<&Configs>) -> ShareConfig {
        let value = |choice: &Choice| stored?.get(choice.name);
        let is_second = |choice: Choice| value(&choice).and_then(|value| choice.position(value)) == Some(1);
        ShareConfig {
            session_timeout_ms: self.in_force(SHARE_SESSION_TIMEOUT, stored),
            heartbeat_interval_ms: self.in_force(SHARE_HEARTBEAT_INTERVAL, stored),
            lock_duration_ms: self.in_force(LOCK_DURATION, stored),
            delivery_limit: self.in_force(DELIVERY_LIMIT, stored) as u16,
            locks_max: self.in_force(LOCKS_MAX, stored) as usize,
            first_offset: match value(&OFFSET_RESET).and_then(|value| age_ms(value)) {
                Some(ms) => FirstOffset::Age { ms },
                None if is_second(OFFSET_RESET) => FirstOffset::Earliest,
                None => FirstOffset::Latest,
            },
            reads_committed: is_second(ISOLATION),
            allows_renewal: !is_second(RENEWAL),
        }
    }

    /// Checks all configs of a group together.
    pub(super) fn check(&self, configs: &Configs) -> Result<(), String> {
        for (name, value) in configs {
            self.check_one(name, value)?;
        }
        for (interval, timeout) in HEARTBEATS {
            let [heartbeat, session] = [interval, timeout].map(|name| self.in_force(name, Some(configs)));
            if session <= heartbeat {
                return Err(format!("{timeout} ({session}) must be greater than {interval} ({heartbeat})"));
            }
        }
        Ok(())
    }

    fn check_one(&self, name: &str, value: &str) -> Result<(), String> {
        if let Some(choice) = CHOICES.iter().find(|choice| choice.name == name) {
            let is_known = choice.position(value).is_some() || (name == OFFSET_RESET.name && age_ms(value).is_some());
            let is_valid = is_known && value.len() <= VALUE_BYTES_MAX;
            return is_valid.then_some(()).ok_or_else(|| format!("Invalid value for {name}. {}", choice.doc));
        }
        if WITHOUT_EFFECT.contains(&name) {
            let is_valid = number(value).is_some_and(|number| number >= 0);
            return is_valid.then_some(()).ok_or_else(|| format!("{name} must be a number from 0"));
        }
        if name == STALL_TIMEOUT {
            let Bounded { min, max, .. } = STALL_TIMEOUT_BOUNDS;
            let is_valid = number(value).is_some_and(|number| number >= min);
            return is_valid.then_some(()).ok_or_else(|| format!("{name} must be a number from {min} to {max}"));
        }
        if !NUMBERS.contains(&name) {
            let known = [&NUMBERS[..], &CHOICES.map(|choice| choice.name), &[STALL_TIMEOUT]].concat().join(", ");
            return Err(format!("Unknown group config name: {name}. Groups here have: {known}"));
        }
        let Bounded { min, max, .. } = self.of(name);
        let [lower, _, upper] = settings_of(name);
        let is_valid = number(value).is_some_and(|number| (min..=max).contains(&number));
        is_valid.then_some(()).ok_or_else(|| format!("{name} must be a number from {min} ({lower}) to {max} ({upper})"))
    }
}

impl Choice {
    pub fn is_boolean(&self) -> bool {
        self.words.contains(&"true")
    }

    /// As in Kafka, only a boolean may have capitals.
    pub fn normalize(&self, value: &str) -> String {
        if self.is_boolean() { value.trim().to_ascii_lowercase() } else { value.trim().to_owned() }
    }

    fn position(&self, value: &str) -> Option<usize> {
        let value = value.trim();
        self.words.iter().position(|word| *word == value || self.is_boolean() && word.eq_ignore_ascii_case(value))
    }
}

/// Reads `by_duration:PnDTnHnMn.nS`. Any of the four terms may be left out.
fn age_ms(value: &str) -> Option<i64> {
    let text = value.trim().strip_prefix("by_duration:")?.to_ascii_uppercase().replace(',', ".");
    let terms = text.strip_prefix('+').unwrap_or(&text).strip_prefix('P').filter(|terms| !terms.ends_with('T'))?;
    let (date, time) = terms.split_once('T').unwrap_or((terms, ""));
    let mut seconds = None;
    for (mut rest, units) in [(date, &[('D', 86_400.0)][..]), (time, &[('H', 3600.0), ('M', 60.0), ('S', 1.0)])] {
        for (letter, unit) in units {
            if let Some((number, after)) = rest.split_once(*letter) {
                let is_plain = number.chars().all(|it| matches!((it, *letter), ('0'..='9' | '+', _) | ('.', 'S')));
                let number = number.parse::<f64>().ok().filter(|_| is_plain)?;
                (seconds, rest) = (Some(seconds.unwrap_or(0.0) + number * unit), after);
            }
        }
        rest.is_empty().then_some(())?;
    }
    seconds.map(|seconds| (seconds * 1000.0) as i64)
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
    use crate::change::{Action, Change, ConfigChange, ConfigOwner, ConfigRecord, SetConfigs};

    const LONG: Bounded = Bounded { min: 10, default: 45, max: 60 };
    const SHORT: Bounded = Bounded { min: 5, default: 5, max: 15 };
    const BOUNDS: GroupBounds = GroupBounds([SHORT, LONG, SHORT, LONG, SHORT, LONG, LONG]);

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
        for value in ["9", "61", "", "1e1", &format!("{:70}", 50)] {
            assert!(check(&[(SESSION_TIMEOUT, value)]).unwrap_err().contains("group.consumer.max.session.timeout.ms"));
        }
        assert!(check(&[(SESSION_TIMEOUT, "12"), (HEARTBEAT_INTERVAL, "12")]).unwrap_err().contains("greater"));
        for name in WITHOUT_EFFECT {
            assert_eq!(["0", "-1", "soon"].map(|value| check(&[(name, value)]).is_ok()), [true, false, false]);
        }
        assert!(check(&[("streams.session.timeout.ms", "50")]).unwrap_err().contains("Unknown group config"));
        assert_eq!(BOUNDS.of(SESSION_TIMEOUT).in_force(Some(&"100".to_owned())), 60);
    }

    #[test]
    fn a_share_group_begins_at_an_end_or_at_an_age() {
        let configs = |value: &str| Configs::from_iter([(OFFSET_RESET.name.to_owned(), value.to_owned())]);
        let read = |value| BOUNDS.check(&configs(value)).map(|()| BOUNDS.share(Some(&configs(value))).first_offset);
        assert_eq!(["latest", " earliest"].map(read), [Ok(FirstOffset::Latest), Ok(FirstOffset::Earliest)]);
        assert_eq!(read("by_duration:P1DT2H3M4.5S"), Ok(FirstOffset::Age { ms: 93_784_500 }));
        assert_eq!(read("by_duration:+pt0,5s"), Ok(FirstOffset::Age { ms: 500 }));
        assert!(read("none").is_err() && read("EARLIEST").is_err());
        for age in ["P", "P1M", "PT-1S", "1h", "PT1", "PT1.5H", "P1DT", "PT1e3S"] {
            assert_eq!(age_ms(&format!("by_duration:{age}")), None, "{age}");
        }
    }

    #[test]
    fn the_metadata_holds_configs_up_to_a_limit() {
        let image = set(&Image::empty("c", []), 1..CONFIGURED_GROUPS_MAX, Some("50"));
        assert!(Image::from_bytes(&image.to_bytes()).unwrap() == image);
        assert!(admit(&image, "", &mut 0).is_err());
        let mut added = 0;
        assert_eq!(["g", "h", "1"].map(|id| admit(&image, id, &mut added).is_ok()), [true, false, true]);
        assert_eq!(admit(&set(&image, 1..2, None), "h", &mut added), Ok(()));
    }
}
