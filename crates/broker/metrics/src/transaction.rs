//! What a shard publishes about its oldest open transactions, for the status page.

use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct OpenTransaction {
    pub id: Arc<str>,
    pub status: &'static str,
    pub producer_id: i64,
    pub age_ms: i64,
    pub timeout_ms: i32,
    /// The first few.
    pub topics: Vec<Arc<str>>,
    pub topic_count: usize,
}

impl OpenTransaction {
    pub const LISTED_MAX: usize = 50;
    pub const TOPICS_MAX: usize = 3;
}
