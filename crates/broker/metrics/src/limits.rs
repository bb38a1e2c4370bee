//! The size limits of the metrics page.

/// Longer group ids are shortened on the metrics page, where each of the group's series repeats the id.
pub(crate) const GROUP_ID_SHOWN_BYTES_MAX: usize = 256;

/// Maximum number of partitions on the metrics page. The first ones in name order are shown.
pub(crate) const PARTITIONS_SHOWN_MAX: usize = 10_000;

/// Maximum number of consumer groups on the metrics page. The groups with the largest lag are shown.
pub(crate) const GROUPS_SHOWN_MAX: usize = 1_000;

/// Maximum number of committed offsets of consumer groups on one metrics page; each takes about 300 bytes.
pub(crate) const GROUP_OFFSETS_SHOWN_MAX: usize = 5_000;

/// Maximum number of series of each metric that has a share group, a topic and a shard.
pub(crate) const QUEUES_SHOWN_MAX: usize = 1_000;
