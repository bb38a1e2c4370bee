//! The limit for the space in use on a data directory's file system.
//!
//! *Which core*: any; pure.
//! *Invariants*: without a limit, nothing is refused or deleted.
//! *Why* the policy applies until the usage is some percent below the limit: it would otherwise begin and end with every
//! segment.
//!
//! A replica that is catching up may use the room between the limit and the point at which writes are refused.

use config::broker::BrokerConfig;
use metadata::controller::balancer::DiskSpace;
use storage::disk::Space;

/// The distance of the low-water mark from the limit.
const MARGIN_PERCENT: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limit {
    pub(super) percent: u64,
    pub(super) deletes: bool,
}

/// How full a file system is, in rising order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Usage {
    #[default]
    Low,
    /// Above the low-water mark: other directories get the new replicas.
    High,
    /// The limit was reached: the oldest segments are deleted.
    Deleting,
    /// The limit was reached, and the policy is to refuse, or deleting does not free enough.
    Refusing,
}

impl Limit {
    pub(super) fn of(config: &BrokerConfig) -> Option<Limit> {
        let percent = u64::try_from(config.log_dir_usage_max_percent).ok()?;
        Some(Limit { percent, deletes: config.log_dir_usage_policy == "delete-oldest" })
    }

    pub(super) fn low_percent(self) -> u64 {
        self.percent - MARGIN_PERCENT
    }

    pub(super) fn bytes(self, space: Space) -> u64 {
        part(space, self.percent)
    }

    /// The part of the space that moves of replicas may fill: that below the low-water mark.
    pub(super) fn usable(self, space: DiskSpace) -> DiskSpace {
        let total_bytes = space.total_bytes / 100 * self.low_percent();
        DiskSpace { total_bytes, free_bytes: space.free_bytes.saturating_sub(space.total_bytes - total_bytes) }
    }

    /// The space in use above the low-water mark.
    pub(super) fn excess_bytes(self, space: Space) -> u64 {
        used_bytes(space).saturating_sub(part(space, self.low_percent()))
    }

    /// The usage now, if it was `before` at the last look. No records are deleted to make room for `exempt_bytes`.
    pub(super) fn usage(self, space: Space, exempt_bytes: u64, before: Usage) -> Usage {
        let (used, limit) = (used_bytes(space), self.bytes(space));
        // Refuse halfway between the limit and a full disk. The other half is for writes that are never refused.
        let halfway = limit.midpoint(space.total_bytes);
        // Deleting cannot bring a disk with exempt files back to its limit, so the refusal ends that much earlier.
        let refusing_from = if before == Usage::Refusing { halfway.min(limit + exempt_bytes) } else { halfway };
        match self.excess_bytes(space) {
            0 => Usage::Low,
            _ if used < limit && before <= Usage::High => Usage::High,
            _ if self.deletes && used < refusing_from => Usage::Deleting,
            _ => Usage::Refusing,
        }
    }
}

/// Includes the space that the file system reserves for others.
pub(super) fn used_bytes(space: Space) -> u64 {
    space.total_bytes.saturating_sub(space.free_bytes)
}

fn part(space: Space, percent: u64) -> u64 {
    space.total_bytes / 100 * percent
}

#[cfg(test)]
mod tests {
    use super::Usage::*;
    use super::*;

    fn usages<const N: usize>(deletes: bool, used_percents: [u64; N]) -> [Usage; N] {
        let (limit, mut usage) = (Limit { percent: 90, deletes }, Low);
        used_percents.map(|used| {
            usage = limit.usage(Space { total_bytes: 100, free_bytes: 100 - used }, 0, usage);
            usage
        })
    }

    #[test]
    fn the_balancer_sees_only_the_space_below_the_low_water_mark() {
        let usable =
            |free_bytes| Limit { percent: 55, deletes: true }.usable(DiskSpace { total_bytes: 1000, free_bytes });
        assert_eq!([800, 300].map(usable).map(|it| (it.total_bytes, it.free_bytes)), [(500, 300), (500, 0)]);
    }

    #[test]
    fn there_is_no_limit_until_it_is_set() {
        assert_eq!(Limit::of(&BrokerConfig::default()), None);
    }

    #[test]
    fn the_policy_applies_from_the_limit_down_to_the_low_water_mark() {
        assert_eq!(usages(false, [85, 89, 90, 86, 85, 86]), [Low, High, Refusing, Refusing, Low, High]);
        assert_eq!(usages(true, [89, 90, 94, 86, 85]), [High, Deleting, Deleting, Deleting, Low]);
    }

    #[test]
    fn producers_are_refused_if_deleting_does_not_free_enough() {
        assert_eq!(usages(true, [94, 95, 90, 89]), [Deleting, Refusing, Refusing, Deleting]);
    }

    #[test]
    fn a_refusal_ends_although_exempt_files_keep_the_disk_above_its_limit() {
        let limit = Limit { percent: 50, deletes: true };
        for (exempt, used, usage) in [(10, 60, Refusing), (10, 59, Deleting), (40, 75, Refusing), (40, 74, Deleting)] {
            assert_eq!(limit.usage(Space { total_bytes: 100, free_bytes: 100 - used }, exempt, Refusing), usage);
        }
    }
}
