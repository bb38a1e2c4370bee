//! Renders the totals of each tiered topic.

use std::collections::BTreeMap;

use super::partitions::topic_label;
use super::{Page, add};
use crate::table::MetricSet;
use crate::{Lists, TierMetrics};

pub(super) fn render(page: &mut Page, lists: &Lists) {
    let mut totals: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for partition in lists.partitions().filter(|it| it.tier.is_tiered.get() > 0) {
        let mut readings = partition.tier.read();
        if let Some(total) = totals.remove(&*partition.topic) {
            readings = total.into_iter().zip(readings).map(|(total, more)| add(total, more)).collect();
        }
        totals.insert(&partition.topic, readings);
    }
    for (topic, total) in totals {
        let label = topic_label(topic);
        TierMetrics::TABLE.iter().zip(&total).for_each(|(metric, reading)| page.reading(metric, &label, reading));
    }
}
