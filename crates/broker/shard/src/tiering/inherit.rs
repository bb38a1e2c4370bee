//! Writes the ancestors and forks of a restored topic, or of a copied cluster, to the store.
//!
//! *Why* each inherited partition gets a manifest of its own: the ancestor may go on writing, and its newest manifest
//! is then another history. That waits for the topic's first own manifest, so a cluster that only reads is no writer
//! that a restore would have to ask about.

use std::collections::BTreeMap;

use tier::{Ancestor, List, Name, Origin};

use super::job::{Failure, Job};
use crate::replicas::TierStep;

impl Job<'_> {
    pub(super) fn has_foreign_manifest(&self) -> bool {
        self.tiering.cx.image().may_have_inherited(self.id.topic_id)
            && Name::of(&self.tier).is_some_and(|name| name.attempt.owner != self.owner())
    }

    pub(super) fn has_written_topic(&self) -> bool {
        *self.tiering.written_topics.borrow_mut().entry(self.id.topic_id).or_insert_with(|| {
            let (image, own) = (self.tiering.cx.image(), self.owner());
            image.tiers_of(self.id.topic_id).any(|(_, tier)| Name::of(tier).is_some_and(|it| it.attempt.owner == own))
        })
    }

    pub(super) async fn inherit(&self) -> Result<(), Failure> {
        let attempt = self.attempt().await?;
        if !self.has_written_topic() {
            return Ok(());
        }
        self.publish(TierStep::Inherit, attempt, self.folder()?.manifest_of(&self.tier).await?).await
    }

    /// What a restore needs. The manifest still has the origin of the previous one.
    pub(super) fn origin(&self, manifest: &List) -> Option<Origin> {
        let (image, own, topic_id) = (self.tiering.cx.image(), self.owner(), self.id.topic_id);
        let tiers = image.tiers_of(topic_id).take_while(|_| image.may_have_inherited(topic_id));
        let owners = tiers.filter_map(|(id, tier)| Some((id.partition, Name::of(tier)?.attempt.owner)));
        let inherited =
            BTreeMap::from_iter(owners.filter(|(index, owner)| *owner != own && *index != self.id.partition));
        // A build of metadata level 9 has left no other trace of its ancestors.
        let entries = manifest.entries.iter().take_while(|_| image.may_have_inherited(topic_id));
        let listed = entries.filter_map(|entry| Some((Name::parse(&entry.name)?.attempt.owner, entry.end_offset)));
        // Later entries say more, and replace earlier ones.
        let forks = self.tier.forks.iter().map(|fork| (fork.owner, fork.end_offset));
        let nameless = inherited.values().map(|owner| (*owner, 0)).chain(listed).chain(forks);
        let nameless = nameless.map(|(owner, end_offset)| Ancestor { owner, end_offset, ..Ancestor::default() });
        let Origin { cluster_id, topic, written_ms, ancestors, .. } = manifest.origin.clone().unwrap_or_default();
        let parent = Name::of(&self.tier).map(|name| Ancestor {
            owner: name.attempt.owner,
            cluster_id,
            topic,
            written_ms,
            end_offset: name.end_offset,
        });
        let all = nameless.chain(ancestors).chain(parent).filter(|ancestor| ancestor.owner != own);
        let topic = image.topic(topic_id)?;
        Some(Origin {
            cluster_id: image.cluster_id().to_owned(),
            topic: topic.name.to_string(),
            partitions: topic.partition_count(),
            configs: (*topic.configs).clone(),
            written_ms: self.tiering.cx.rt.wall_ms(),
            ancestors: BTreeMap::from_iter(all.map(|ancestor| (ancestor.owner, ancestor))).into_values().collect(),
            tells_descent: true,
            has_adopted: self.deletes_inherited,
            inherited_partitions: inherited.into_keys().collect(),
        })
    }
}
