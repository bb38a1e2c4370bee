//! What a broker reports for its own page: its topics by size, and its settings.
//!
//! *Invariants*: it reports only the settings that clients can change. The others include those of security, and a reader
//! of the page needs no right to describe configs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use config::running::Running;
use config::topic::describe::{self, Described, Source};
use serde::{Deserialize, Serialize};

use crate::excerpt::{Excerpt, PAGE_ROWS};
use crate::{Shared, lock};

/// Longer values, such as lists of throttled replicas, are cut.
const VALUE_CHARS_MAX: usize = 500;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    pub(crate) id: i32,
    pub(crate) page: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Detail {
    /// The largest first.
    pub(crate) topics: Excerpt<Stored>,
    pub(crate) settings: Vec<Setting>,
}

/// The replicas of one topic on this broker.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Stored {
    pub(crate) name: String,
    pub(crate) replicas: usize,
    pub(crate) leaders: usize,
    pub(crate) size: i64,
    /// Bytes produced and consumed per second.
    pub(crate) rates: [f64; 2],
}

/// A broker's setting or a topic's config.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) value: String,
    /// Where it is set; `None` for a default.
    pub(crate) source: Option<String>,
    pub(crate) meaning: String,
}

impl Setting {
    /// The most specific come first. What DescribeConfigs withholds is left out.
    pub(crate) fn list(mut all: Vec<Described>) -> Vec<Setting> {
        all.sort_by_key(|it| it.source as i8);
        let shown = all.into_iter().filter(|it| !it.is_sensitive()).map(|it| {
            let mut value = it.value.unwrap_or_default();
            if let Some((end, _)) = value.char_indices().nth(VALUE_CHARS_MAX) {
                value.replace_range(end.., "…");
            }
            let source = match it.source {
                Source::DynamicTopic => Some("this topic"),
                Source::DynamicBroker => Some("broker config"),
                Source::DynamicDefaultBroker => Some("cluster config"),
                Source::StaticBroker => Some("broker setting"),
                _ => None,
            };
            Setting { name: it.name.into(), value, source: source.map(String::from), meaning: it.documentation.into() }
        });
        shown.collect()
    }
}

/// `None` if the page is about another broker, or this one has no metadata yet.
pub(crate) fn open(shared: &Shared, asked: &Asked) -> Option<Detail> {
    let me = shared.config.process.node_id;
    let image = shared.image().filter(|_| asked.id == me.0)?;
    let mut settings = describe::broker(&Running::of(&shared.config, &image, me));
    settings.retain(|it| !it.read_only);
    let (reporter, mut renderer) = (lock(&shared.reporter), lock(&shared.renderer));
    let mut topics = BTreeMap::<&str, Stored>::new();
    for partition in renderer.lists().partitions() {
        let stored = topics.entry(&partition.topic).or_default();
        stored.replicas += 1;
        stored.leaders += usize::from(partition.leader.leads());
        stored.size += partition.counters.size.get();
    }
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, stored)| Reverse(stored.size));
    let named = |(name, stored): (&str, Stored)| Stored { name: name.into(), rates: reporter.rates.of(name), ..stored };
    Some(Detail { topics: Excerpt::page(topics, asked.page, PAGE_ROWS).map(named), settings: Setting::list(settings) })
}
