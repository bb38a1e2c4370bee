//! Decides from a broker's samples whether its use of each resource has levelled off. It does no I/O.
//!
//! Why the run is split into thirds: the first third is the warm-up, in which caches fill and expiry begins. The last
//!   third is compared with the second.
//! Why medians: a single sample may coincide with a snapshot, a compaction or a pause of the machine.

use std::{array, fmt};

use crate::statistics::median;

/// A resource of a broker, with the growth that it may show without counting as a leak.
#[derive(Clone, Copy)]
pub(super) struct Resource {
    pub name: &'static str,
    /// The largest allowed ratio of the median in the run's last third to the median in its second third.
    growth_max: f64,
    /// Growth that is allowed in each round on top of `growth_max`. It covers tables that have a limit, but that grow
    /// throughout a run because the run is too short to reach that limit.
    per_round: f64,
}

impl Resource {
    const fn new(name: &'static str, growth_max: f64) -> Self {
        Self { name, growth_max, per_round: 0.0 }
    }
}

pub(super) const RESOURCES: [Resource; 7] = [
    Resource::new("memory (MiB)", 1.05),
    Resource::new("descriptors", 1.1),
    // The kernel starts and ends io_uring's workers as the disk's speed varies.
    Resource::new("threads", 1.25),
    Resource::new("files", 1.1),
    Resource::new("disk (MiB)", 1.1),
    // A round deletes two topics, and each leaves about 20 bytes in the metadata. The metadata remembers the last
    // 10,000 deletions, and up to 65,536 lowest leader epochs for topics that are created again.
    Resource { per_round: 50.0 / 1024.0, ..Resource::new("metadata (KiB)", 1.1) },
    Resource::new("series", 1.1),
];

/// A value for each of [`RESOURCES`].
pub(super) type Sample = [f64; RESOURCES.len()];

/// The median of one resource's samples in each third of the run.
struct ResourceMedians {
    name: &'static str,
    medians: [f64; 3],
    /// The highest median that the last third may have.
    last_max: f64,
}

/// For each resource of one broker, the medians in the three thirds of the run.
pub(super) struct MediansOfThirds([ResourceMedians; RESOURCES.len()]);

impl MediansOfThirds {
    /// Computes the medians from one sample for each round. Panics if there are fewer than three samples.
    pub(super) fn of(samples: &[Sample]) -> Self {
        Self(array::from_fn(|index| {
            let Resource { name, growth_max, per_round } = RESOURCES[index];
            let medians = array::from_fn(|third| {
                let part = &samples[samples.len() * third / 3..samples.len() * (third + 1) / 3];
                median(part.iter().map(|sample| sample[index]).collect()).expect("each third has a sample")
            });
            ResourceMedians {
                name,
                medians,
                last_max: medians[1] * growth_max + per_round * samples.len() as f64 / 3.0,
            }
        }))
    }

    /// The names of the resources that have not levelled off.
    pub(super) fn grown(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().filter(|row| row.medians[2] > row.last_max).map(|row| row.name)
    }
}

impl fmt::Display for MediansOfThirds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:16}{:>10}{:>10}{:>10}{:>8}{:>8}", "third", "first", "second", "last", "ratio", "limit")?;
        for ResourceMedians { name, medians: [first, second, last], last_max } in &self.0 {
            let ratio = last / second;
            let limit = last_max / second;
            writeln!(f, "{name:16}{first:10.1}{second:10.1}{last:10.1}{ratio:8.3}{limit:8.2}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges 90 rounds in which one resource varies.
    fn thirds(resource: usize, value: impl Fn(u32) -> u32) -> MediansOfThirds {
        let sample = |round| array::from_fn(|index| if index == resource { value(round).into() } else { 100.0 });
        MediansOfThirds::of(&Vec::from_iter((0..90).map(sample)))
    }

    #[test]
    fn a_leak_of_any_resource_is_named() {
        for (index, resource) in RESOURCES.iter().enumerate() {
            assert_eq!(Vec::from_iter(thirds(index, |round| 50 + round).grown()), [resource.name]);
        }
    }

    #[test]
    fn warm_up_spikes_and_cycles_are_no_growth() {
        assert_eq!(thirds(0, |round| 10 * round.min(30)).grown().count(), 0);
        assert_eq!(thirds(0, |round| if round > 80 { 900 } else { 100 }).grown().count(), 0);
        assert_eq!(thirds(0, |round| 100 + 20 * (round % 7)).grown().count(), 0);
    }

    #[test]
    fn metadata_may_grow_only_by_its_memory_of_deleted_topics() {
        let growing_by = |bytes| {
            let kib = |round| 1.0 + f64::from(round * bytes) / 1024.0;
            MediansOfThirds::of(&Vec::from_iter((0..270).map(|round| [1.0, 1.0, 1.0, 1.0, 1.0, kib(round), 1.0])))
        };
        assert_eq!([40, 70].map(|bytes| growing_by(bytes).grown().count()), [0, 1]);
    }

    #[test]
    fn memory_may_grow_by_a_twentieth() {
        let ending_at = |mib| thirds(0, |round| if round < 60 { 1000 } else { mib });
        assert_eq!([1050, 1051].map(|mib| ending_at(mib).grown().count()), [0, 1]);
        let table = ending_at(1051).to_string();
        assert_eq!(table.lines().nth(1), Some("memory (MiB)        1000.0    1000.0    1051.0   1.051    1.05"));
    }
}
