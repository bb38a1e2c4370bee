//! The topics that the test broker's offsets belong to. A topic exists from its first use on, except the one named `gone`.

use std::cell::RefCell;
use std::collections::BTreeMap;

use groups::record::TopicId;
use groups::{KnownTopic, Topics};
use model::LeaderEpoch;

use super::catalog::id_of;

/// Every topic has skipped this leader epoch.
pub(crate) const SKIPPED_EPOCH: i32 = 999;

#[derive(Default)]
pub(crate) struct Metadata {
    kept: RefCell<Vec<KnownTopic>>,
    used_ids: RefCell<Vec<TopicId>>,
    /// The first id of each topic that has got another.
    pub first_ids: RefCell<BTreeMap<TopicId, TopicId>>,
    /// Only of the topics whose growth a test reports.
    pub partition_counts: RefCell<BTreeMap<TopicId, i32>>,
}

impl Metadata {
    /// The topic that has the name, which is created if there is none.
    pub(crate) fn named(&self, name: &str) -> Option<TopicId> {
        if self.id_of(name).is_none() && name != "gone" {
            let id =
                (0..=u8::MAX).map(|count| id_of(name, count).into()).find(|id| !self.used_ids.borrow().contains(id))?;
            self.used_ids.borrow_mut().push(id);
            self.kept.borrow_mut().push(KnownTopic { id, name: name.into(), is_hidden: false });
        }
        self.id_of(name)
    }

    pub(crate) fn with(name: &str) -> std::rc::Rc<Metadata> {
        let metadata = Metadata::default();
        metadata.named(name);
        metadata.into()
    }

    /// Lists a topic under a name, or hides it. Returns what it was before.
    pub(crate) fn list(&self, id: TopicId, name: Option<&str>) -> KnownTopic {
        let before = self.purge(id);
        let (is_hidden, name) = (name.is_none(), name.map_or(before.name.clone(), Into::into));
        self.kept.borrow_mut().push(KnownTopic { id, name, is_hidden });
        before
    }

    pub(crate) fn purge(&self, id: TopicId) -> KnownTopic {
        self.kept.borrow_mut().extract_if(.., |topic| topic.id == id).next().unwrap()
    }

    pub(crate) fn delete(&self, name: &str) -> KnownTopic {
        self.purge(self.named(name).unwrap())
    }

    pub(crate) fn all(&self) -> Vec<KnownTopic> {
        self.kept.borrow().clone()
    }
}

impl Topics for Metadata {
    fn id_of(&self, name: &str) -> Option<TopicId> {
        self.kept.borrow().iter().find(|topic| *topic.name == *name && !topic.is_hidden).map(|topic| topic.id)
    }

    fn find(&self, id: TopicId) -> Option<KnownTopic> {
        let id = self.first_ids.borrow().get(&id).copied().unwrap_or(id);
        self.kept.borrow().iter().find(|topic| topic.id == id).cloned()
    }

    fn partition_count(&self, id: TopicId) -> i32 {
        self.partition_counts.borrow().get(&id).copied().unwrap_or(0)
    }

    fn has_skipped(&self, _: TopicId, epoch: LeaderEpoch) -> bool {
        epoch.0 == SKIPPED_EPOCH
    }
}
