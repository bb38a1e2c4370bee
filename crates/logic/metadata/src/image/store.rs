//! Which store holds the cluster's tiered records, and which brokers reach it.
//!
//! *Why* an id beside the URL: the same URL may lead to another directory, or another server, on each machine.

use model::BrokerId;
use serde::{Deserialize, Serialize};

use super::{Image, is_tiered};
use crate::controller::STORE;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
pub struct KnownStore {
    #[prost(string, tag = "1")]
    pub url: String,
    /// Random. The store has an object that is named after it.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// The brokers whose stores have answered that they lack that object.
    #[prost(int32, repeated, tag = "3")]
    pub strangers: Vec<i32>,
}

impl Image {
    pub fn store(&self) -> Option<&KnownStore> {
        self.store.as_deref()
    }

    /// The URL that a broker was started with.
    pub fn store_url(&self, broker: BrokerId) -> Option<&String> {
        self.declared_settings(broker)?.get(STORE)
    }

    pub fn has_tiered_topics(&self) -> bool {
        self.topics().any(|topic| is_tiered(&topic.configs))
    }

    /// Whether a broker has no store or another one, while some broker has the right one. A store that does not answer
    /// changes nothing here.
    pub fn lacks_store(&self, broker: BrokerId) -> bool {
        self.store().is_some_and(|store| {
            let has = |it: &BrokerId| self.store_url(*it) == Some(&store.url) && !store.strangers.contains(&it.0);
            !has(&broker) && self.brokers().keys().any(has)
        })
    }
}
