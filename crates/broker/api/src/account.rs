//! Counts what the client of one connection does, for `chronik top` and the status page.
//!
//! *Invariants*: a request only compares its client id with the previous one, and adds to the connection's own counters.
//! They go to the shard's tally when the admin thread collects that, when the id changes, and when the connection ends or
//! moves. As with quotas, a response counts for the id of the latest request.

use std::cell::RefCell;

use extensions::load::{Client, Usage};
use mesh::tally::ShardTally;
use model::Monotonic;
use records::batch::BatchHeader;
use runtime::Rt;

use crate::Session;

/// Longer client ids and users are cut.
const NAME_BYTES_MAX: usize = 200;

#[derive(Default)]
pub(crate) struct Account {
    /// One byte more than a name may have shows that it was cut.
    client_id: RefCell<Vec<u8>>,
    usage: RefCell<Usage>,
}

impl Account {
    pub(crate) fn on_request(&self) {
        self.usage.borrow_mut().requests += 1.0;
    }

    pub(crate) fn on_produced(&self, batch: &BatchHeader) {
        let mut usage = self.usage.borrow_mut();
        usage.produced_batches += 1.0;
        usage.produced_records += f64::from(batch.record_count);
        usage.produced_bytes += batch.batch_bytes as f64;
    }

    pub(crate) fn on_consumed(&self, records: u64, bytes: usize) {
        let mut usage = self.usage.borrow_mut();
        usage.consumed_records += records as f64;
        usage.consumed_bytes += bytes as f64;
    }
}

/// What the clients of one shard have done since the last collection.
#[derive(Default)]
pub(crate) struct Ledger(RefCell<ShardTally>);

impl Ledger {
    /// From now on, the session's account counts for this client id.
    pub(crate) fn on_client_id(&self, rt: &Rt, session: &Session, id: &[u8]) {
        let id = &id[..id.len().min(NAME_BYTES_MAX + 1)];
        if *session.account.client_id.borrow() != id {
            self.settle(session, rt.now());
            id.clone_into(&mut session.account.client_id.borrow_mut());
        }
    }

    /// Empties the session's account.
    pub(crate) fn settle(&self, session: &Session, now: Monotonic) {
        let throttled_seconds = session.throttle.take_paused_time(now).as_secs_f64();
        let usage = Usage { throttled_seconds, ..session.account.usage.take() };
        if usage != Usage::default() {
            let client_id = Some(name(&session.account.client_id.borrow()));
            let user = session.user().map(|user| name(user.as_bytes()));
            self.0.borrow_mut().add(Client { client_id, user, address: session.ip().to_canonical() }, usage);
        }
    }

    pub(crate) fn take(&self) -> ShardTally {
        self.0.take()
    }
}

fn name(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let kept = &text[..text.floor_char_boundary(NAME_BYTES_MAX)];
    [kept, if kept.len() < text.len() { "…" } else { "" }].concat()
}
