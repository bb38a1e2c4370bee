//! Counts what the client of one connection does, for `chronik top` and the status page.
//!
//! *Invariants*: the work for each request is only to compare its client id with the previous one, and to add to the
//! connection's own counters. Those counters are moved to the shard's tally when the admin thread collects it, when the
//! client id changes, and when the connection ends or moves. As with quotas, a response counts for the client id of the
//! latest request.

use std::cell::RefCell;

use extensions::load::{Client, Usage};
use mesh::tally::ShardTally;
use model::Monotonic;
use records::batch::BatchHeader;
use runtime::Rt;

use crate::Session;

/// Client ids and user names are truncated to this length in the usage statistics.
const REPORTED_NAME_BYTES_MAX: usize = 200;

/// One connection's requests, bytes and records that have not been added to the shard's tally yet.
#[derive(Default)]
pub(crate) struct ConnectionUsage {
    /// The client id of the latest request. Up to one byte beyond [`REPORTED_NAME_BYTES_MAX`] is kept, to tell that it
    /// was longer.
    client_id: RefCell<Vec<u8>>,
    uncollected: RefCell<Usage>,
}

impl ConnectionUsage {
    pub(crate) fn count_request(&self) {
        self.uncollected.borrow_mut().requests += 1.0;
    }

    /// The client has sent `sent_bytes`. The batch has another size if the broker has recompressed it.
    pub(crate) fn count_produced(&self, batch: &BatchHeader, sent_bytes: usize) {
        let mut usage = self.uncollected.borrow_mut();
        usage.produced_batches += 1.0;
        usage.produced_records += f64::from(batch.record_count);
        usage.produced_bytes += sent_bytes as f64;
    }

    pub(crate) fn count_consumed(&self, records: u64, bytes: usize) {
        let mut usage = self.uncollected.borrow_mut();
        usage.consumed_records += records as f64;
        usage.consumed_bytes += bytes as f64;
    }
}

/// The usage of all clients of one shard since the admin thread last collected it.
#[derive(Default)]
pub(crate) struct ShardClientUsage(RefCell<ShardTally>);

impl ShardClientUsage {
    /// Attributes the connection's further usage to the client id `id`. If that differs from the previous client id,
    /// the usage so far is first added to the shard's statistics under the previous one.
    pub(crate) fn attribute_usage_to(&self, rt: &Rt, session: &Session, id: &[u8]) {
        let id = &id[..id.len().min(REPORTED_NAME_BYTES_MAX + 1)];
        if *session.usage.client_id.borrow() != id {
            self.collect_from(session, rt.now());
            id.clone_into(&mut session.usage.client_id.borrow_mut());
        }
    }

    /// Moves the requests, bytes and records that one connection has counted into the shard's usage statistics.
    pub(crate) fn collect_from(&self, session: &Session, now: Monotonic) {
        let throttled_seconds = session.throttle.take_paused_time(now).as_secs_f64();
        let usage = Usage { throttled_seconds, ..session.usage.uncollected.take() };
        if usage != Usage::default() {
            let client_id = Some(truncated_name(&session.usage.client_id.borrow()));
            let user = session.user().map(|user| truncated_name(user.as_bytes()));
            self.0.borrow_mut().add(Client { client_id, user, address: session.ip().to_canonical() }, usage);
        }
    }

    pub(crate) fn take_tally(&self) -> ShardTally {
        self.0.take()
    }
}

fn truncated_name(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let kept = &text[..text.floor_char_boundary(REPORTED_NAME_BYTES_MAX)];
    [kept, if kept.len() < text.len() { "…" } else { "" }].concat()
}
