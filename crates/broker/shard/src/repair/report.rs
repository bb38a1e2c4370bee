//! Tells the operator of damage and repairs: in the log, in the metrics, and through DescribeLogDirs.
//!
//! *Invariants*: attempts that fail in the same way are logged once.

use std::ops::Range;

use config::topic::loss::show_offsets;
use extensions::damage::{DamagedOffsets, OUTCOME_WARNING};
use model::PartitionId;
use storage::log::Obstacle;

use super::{Case, Repairs};
use crate::replicas::Missing;

/// Most ranges of offsets in a log line, and in a description for each segment.
const RANGES_SHOWN_MAX: usize = 100;

impl Repairs {
    pub(super) fn report_found(&self, id: PartitionId, holes: &[Range<i64>]) {
        self.cx.metrics.damage_found.add(1);
        tracing::warn!("{}: the offsets {} are damaged; asking other replicas", self.cx.name_of(id), show(holes));
    }

    pub(super) fn report_repaired(&self, id: PartitionId, base_offset: i64) {
        self.cx.metrics.damage_repaired.add(1);
        tracing::info!("{}: the segment at offset {base_offset} is repaired", self.cx.name_of(id));
    }

    /// An accepted loss also covers later damage, of which no command has warned the operator.
    pub(super) fn report_outcomes(&self, id: PartitionId, holes: &[Range<i64>], accepted: &[Range<i64>]) {
        for offsets in accepted.iter().filter(|it| holes.iter().any(|hole| hole.start < it.end && it.start < hole.end))
        {
            let (name, offsets) = (self.cx.name_of(id), show_offsets(offsets));
            tracing::warn!("{name}: the loss of the offsets {offsets} is accepted, so {OUTCOME_WARNING}");
        }
    }

    pub(super) fn report_error(&self, id: PartitionId, error: String, case: &mut Case) {
        if case.error.as_ref() != Some(&error) {
            tracing::warn!("{}: the repair has failed, and is tried again: {error}", self.cx.name_of(id));
            case.error = Some(error);
        }
    }

    pub(super) fn report_missing(&self, id: PartitionId, missing: Vec<Missing>) {
        let (name, before) = (self.cx.name_of(id), self.replicas.damage.set_missing(id, missing.clone()));
        for Missing { offsets, obstacle, risks_outcomes } in missing.iter().filter(|missing| !before.contains(missing))
        {
            let offsets = show(offsets);
            let command = format!("chronik partition accept-loss {name} {offsets}");
            match obstacle {
                Obstacle::Lost => tracing::error!(
                    "{name}: the offsets {offsets} are lost: no replica has them intact. Consumers stop there. To go on \
                     without them: {command}"
                ),
                Obstacle::Compacted => tracing::error!(
                    "{name}: the offsets {offsets} cannot be repaired yet: the copies of other replicas might bring \
                     deleted keys back. To accept that: {command}"
                ),
                Obstacle::NoAnswer(reason) => {
                    tracing::warn!("{name}: the repair of the offsets {offsets} waits for {reason}");
                }
            }
            if *risks_outcomes {
                tracing::warn!("{name}: without the offsets {offsets}, {OUTCOME_WARNING}");
            }
        }
    }

    pub(crate) fn describe(&self) -> Vec<DamagedOffsets> {
        let (image, mut described) = (self.cx.image(), Vec::new());
        let remote = &self.replicas.remote;
        let folder =
            |id: PartitionId| Some(format!("{}/{}/{}", remote.url().ok()?, remote.topic_folder(id).0, id.partition));
        let in_logs = self.replicas.damage.missing().into_iter().map(|(id, missing)| (id, missing, None));
        let in_store = self.replicas.lost_uploads().into_iter().map(|(id, missing)| (id, missing, folder(id)));
        for (id, Missing { offsets, obstacle, risks_outcomes }, store_folder) in in_logs.chain(in_store) {
            // A newer topic may have the name of a deleted one.
            let Some(topic) = image.listed_topic(id.topic_id) else { continue };
            described.extend(offsets.iter().take(RANGES_SHOWN_MAX).map(|offsets| DamagedOffsets {
                broker: self.cx.me.0,
                topic: topic.name.to_string(),
                partition: id.partition,
                first_offset: offsets.start,
                last_offset: offsets.end - 1,
                waits_for: if let Obstacle::NoAnswer(reason) = &obstacle { Some(reason.clone()) } else { None },
                risks_outcomes,
                store_folder: store_folder.clone(),
            }));
        }
        described
    }

    pub(super) fn publish(&self) {
        let (metrics, missing) =
            (&self.cx.metrics, [self.replicas.damage.missing(), self.replicas.lost_uploads()].concat());
        let image = self.cx.image();
        let is_listed = |id: &PartitionId| image.listed_topic(id.topic_id).is_some();
        let lost = missing.iter().filter(|(id, it)| is_listed(id) && !matches!(it.obstacle, Obstacle::NoAnswer(_)));
        metrics.offsets_lost.set(lost.flat_map(|(_, it)| &it.offsets).map(|offsets| offsets.end - offsets.start).sum());
        metrics.logs_damaged.set_size(self.replicas.damage.ids().into_iter().filter(is_listed).count());
    }
}

fn show(ranges: &[Range<i64>]) -> String {
    ranges.iter().take(RANGES_SHOWN_MAX).map(show_offsets).collect::<Vec<_>>().join(",")
}
