//! Offsets that transactions have committed, and that wait for their markers.
//!
//! *Invariants*: `by_producer` has exactly the keys of `offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::ProducerId;

use crate::memory::offset_bytes;
use crate::offsets::CommittedOffset;

/// A group, a topic and a partition.
pub(crate) type Place = (Arc<str>, Arc<str>, i32);

#[derive(Debug, Default)]
pub(crate) struct Pending {
    offsets: BTreeMap<(Place, ProducerId), CommittedOffset>,
    by_producer: BTreeMap<ProducerId, BTreeSet<Place>>,
    bytes: usize,
}

/// What a pending offset costs. It is in two maps.
pub(crate) fn pending_bytes(group_id: &str, metadata: &str) -> usize {
    2 * offset_bytes("") + group_id.len() + metadata.len()
}

impl Pending {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(crate) fn insert(&mut self, producer: ProducerId, place: Place, offset: CommittedOffset) {
        self.remove(producer, &place);
        self.bytes += pending_bytes(&place.0, offset.metadata());
        self.by_producer.entry(producer).or_default().insert(place.clone());
        self.offsets.insert((place, producer), offset);
    }

    /// Takes out the offsets of a transaction that has ended.
    pub(crate) fn end(&mut self, producer: ProducerId) -> Vec<(Place, CommittedOffset)> {
        let places = self.by_producer.remove(&producer).unwrap_or_default();
        places.into_iter().filter_map(|place| self.remove(producer, &place).map(|offset| (place, offset))).collect()
    }

    /// Removes the offsets of all transactions for a place.
    pub(crate) fn delete(&mut self, place: &Place) {
        for producer in self.producers_at(place).collect::<Vec<_>>() {
            self.remove(producer, place);
        }
    }

    pub(crate) fn has(&self, group_id: &str, topic: &str, partition: i32) -> bool {
        !self.is_empty() && self.producers_at(&(group_id.into(), topic.into(), partition)).next().is_some()
    }

    pub(crate) fn has_group(&self, group_id: &Arc<str>) -> bool {
        !self.is_empty() && self.of_group(group_id).next().is_some()
    }

    pub(crate) fn of_group(&self, group_id: &str) -> impl Iterator<Item = (&(Place, ProducerId), &CommittedOffset)> {
        let first = ((group_id.into(), Arc::default(), i32::MIN), ProducerId(i64::MIN));
        self.offsets.range(first..).take_while(move |((place, _), _)| *place.0 == *group_id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Place, &CommittedOffset)> {
        self.offsets.iter().map(|((place, _), offset)| (place, offset))
    }

    fn producers_at(&self, place: &Place) -> impl Iterator<Item = ProducerId> + use<'_> {
        let of = |producer| (place.clone(), ProducerId(producer));
        self.offsets.range(of(i64::MIN)..=of(i64::MAX)).map(|((_, producer), _)| *producer)
    }

    fn remove(&mut self, producer: ProducerId, place: &Place) -> Option<CommittedOffset> {
        let offset = self.offsets.remove(&(place.clone(), producer))?;
        self.bytes -= pending_bytes(&place.0, offset.metadata());
        if self.by_producer.get_mut(&producer).is_some_and(|places| places.remove(place) && places.is_empty()) {
            self.by_producer.remove(&producer);
        }
        debug_assert!(!self.is_empty() || self.bytes == 0 && self.by_producer.is_empty(), "left over: {self:?}");
        Some(offset)
    }
}
