//! Gives each partition of a restored topic, or of a copied cluster, a manifest of this cluster's own.
//!
//! *Why*: the ancestor may go on writing, and its newest manifest is then another history. The step waits for the topic's
//! first own manifest, so a cluster that only reads is no writer that a restore would have to ask about.
//! *Not here*: what a manifest says of its ancestors ([`tier::Origin::of_next_manifest`]).

use tier::Name;

use super::job::{Failure, Job};
use crate::replicas::TierStep;

impl Job<'_> {
    /// Whether the partition's current manifest was written by the topic or cluster that this one was restored or
    /// copied from.
    pub(super) fn has_foreign_manifest(&self) -> bool {
        self.tiering.cx.image().may_have_inherited(self.id.topic_id)
            && Name::of(&self.tier).is_some_and(|name| name.attempt.owner != self.owner())
    }

    /// Whether this cluster has written the current manifest of any partition of the topic.
    pub(super) fn has_written_topic(&self) -> bool {
        *self.tiering.written_topics.borrow_mut().entry(self.id.topic_id).or_insert_with(|| {
            let image = self.tiering.cx.image();
            let own = self.owner();
            image.tiers_of(self.id.topic_id).any(|(_, tier)| Name::of(tier).is_some_and(|it| it.attempt.owner == own))
        })
    }

    pub(super) async fn inherit(&self) -> Result<(), Failure> {
        let attempt = self.begin_write_attempt().await?;
        if !self.has_written_topic() {
            return Ok(());
        }
        self.publish(TierStep::Inherit, attempt, self.folder()?.manifest_of(&self.tier).await?).await
    }
}
