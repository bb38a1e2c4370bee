//! Applies the checkers to the store. The tiers are those of the newest metadata that any broker has used.
//!
//! The checkers read the objects directly. They put the uploads below the committed local start in front of each
//! replica's log, so all rules for records also hold across both tiers. Only `reader-ends` is relaxed: a fetch below
//! the local start may return nothing.

use metadata::image::Image;
use model::PartitionId;

use super::{Audit, Stored};
use crate::check::history::Topic;
use crate::check::import::Stage;
use crate::check::{Breach, Checker, tier};
use crate::mix::Feature;
use crate::process::Running;
use crate::uploads::Uploads;
use crate::world::World;

impl Audit {
    fn tiered_image(&self) -> Option<std::sync::Arc<Image>> {
        self.mix.has(Feature::Tiering).then(|| Running::newest_image(&self.running))?
    }

    /// Notes the store's objects, and the records that clients have given up by switching tiering off.
    pub(super) fn note_tiers(&mut self, world: &World) -> Result<(), Breach> {
        let Some(image) = self.tiered_image() else { return Ok(()) };
        let switched = if self.mix.switches_tiering_off() { self.metadata.switched_off() } else { Vec::new() };
        for topic in &self.topics {
            let topic_id = image.topic_by_name(topic.mix.name).map(|it| it.id);
            for (id, local_start) in switched.iter().filter(|(id, _)| Some(id.topic_id) == topic_id) {
                topic.history(id.partition).borrow_mut().deleted.on_asked(*local_start);
            }
        }
        Checker::TierEqual.of("the store", self.objects.note(&world.store, &image))
    }

    /// Reads a partition's uploads, and checks what must hold of them whatever the replicas have.
    pub(super) fn checked_uploads(&self, world: &World, topic: &Topic, id: PartitionId) -> Result<Uploads, Breach> {
        let Some(image) = self.tiered_image() else { return Ok(Uploads::default()) };
        let (name, history) = (topic.name_of(id.partition), &mut *topic.history(id.partition).borrow_mut());
        let uploads = Uploads::read(&world.store, &image, id);
        let uploads = uploads.map_err(|error| Checker::TierWhole.breach(error.context(name.clone())))?;
        match self.mix.has(Feature::Retention) {
            true => history.deleted.on_trimmed(uploads.tier.start_offset),
            false => Checker::TierWhole.of(&name, tier::check_start(history, &uploads.tier))?,
        }
        Checker::TierWhole.of(&name, tier::check_mended(&uploads, uploads.tier.local_start_offset))?;
        Checker::TierEqual.of(&name, tier::check_equal(history, &uploads))?;
        Ok(uploads)
    }

    pub(super) fn check_tiers_settled(&self, world: &World, all: &[Stored]) -> Result<(), Breach> {
        let Some(image) = self.tiered_image() else { return Ok(()) };
        // Ages and the deletion delay go by the wall clock, and brokers rightly wait if that was set back.
        let now_ms = (!world.was_wall_clock_set()).then(|| world.latest_wall_ms());
        for stored in all {
            let (name, uploads) = (stored.topic.name_of(stored.index), Uploads::read(&world.store, &image, stored.id));
            Checker::TierEnds.of(&name, uploads.and_then(|uploads| tier::check_mended(&uploads, i64::MAX)))?;
            if !stored.tier.flaws.is_empty() {
                return Err(Checker::TierEnds.breach(format_args!("{name} keeps the flaws {:?}", stored.tier.flaws)));
            }
            let leader = image.partition(stored.id).and_then(|it| Some(self.brokers[it.leader?.0 as usize - 1]));
            for ((broker, _), log) in stored.brokers.iter().zip(&stored.logs) {
                let replica = format!("{} on {}", stored.topic.name_of(stored.index), world.name(*broker));
                // Uploads end at an open transaction.
                if leader == Some(*broker) && stored.topic.stage() != Stage::Stopped {
                    Checker::TierEnds.of(&replica, tier::check_leader(&stored.configs, &stored.tier, log, now_ms))?;
                }
                Checker::TierEnds.of(&replica, tier::check_evicted(&stored.tier, log))?;
            }
        }
        now_ms.map_or(Ok(()), |_| Checker::TierEnds.of("the store", self.objects.check_swept(&world.store, &image)))
    }
}
