//! Renders the metrics of each topic that is being taken over.

use std::collections::BTreeMap;

use super::Page;
use super::partitions::topic_label;
use crate::table::MetricSet;
use crate::{ImportMetrics, Lists};

pub(super) fn render(page: &mut Page, lists: &Lists) {
    let mut topics: BTreeMap<&str, [i64; 2]> = BTreeMap::new();
    for partition in lists.partitions().filter(|it| it.import.partitions.get() > 0) {
        let [partitions, silence] = topics.entry(&partition.topic).or_default();
        *partitions += 1;
        *silence = partition.import.silence_seconds.get().max(*silence);
    }
    for (topic, values) in topics {
        let label = topic_label(topic);
        ImportMetrics::TABLE.iter().zip(values).for_each(|(metric, value)| page.sample(metric, &label, value));
    }
}
