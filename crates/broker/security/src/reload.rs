//! Reloads keys, certificates and users when their files change.
//!
//! *Which core*: a thread of its own.
//! *Invariants*: files that are refused leave the earlier value in place. Open connections are not affected.
//! *Why* contents are compared, by path: events of the kernel miss a swapped symlink, and times can stay the same.
//! *Why* refused files are tried again and again: the time, or the change of another store, may make them right.

#![expect(clippy::disallowed_methods, reason = "simulated brokers have no such files")]

use std::sync::Arc;
use std::time::Duration;

use metrics::{SecurityMetrics, StoreMetrics};

use super::audit::{Audit, Event};
use super::stores::{Store, digests};

const INTERVAL: Duration = Duration::from_secs(5);
/// Changed files are used once they have stayed the same for this long: half a password would be valid.
const SETTLING: Duration = Duration::from_millis(250);

struct Watched {
    store: Store,
    /// Why the present files are not in use.
    refusal: Option<String>,
    metrics: Arc<StoreMetrics>,
}

/// Watches for as long as the process runs.
pub(super) fn start(stores: Vec<Store>, metrics: &SecurityMetrics, audit: Option<Audit>) -> Result<(), String> {
    let mut all = Vec::from_iter(stores.into_iter().map(|store| {
        let metrics = Arc::new(StoreMetrics { name: store.name.clone(), ..StoreMetrics::default() });
        Watched { store, refusal: None, metrics }
    }));
    all.iter().for_each(Watched::publish);
    metrics.stores.get_or_init(|| all.iter().map(|watched| watched.metrics.clone()).collect());
    if all.is_empty() {
        return Ok(());
    }
    let thread = std::thread::Builder::new().name("reload".into()).spawn(move || {
        loop {
            std::thread::sleep(INTERVAL);
            all.iter_mut().for_each(|watched| watched.look(audit.as_ref()));
        }
    });
    thread.map(drop).map_err(|error| format!("the thread that reloads keys cannot be started: {error}"))
}

impl Watched {
    fn look(&mut self, audit: Option<&Audit>) {
        let found = digests(&self.store.files);
        let has_changed = found != self.store.digests;
        if has_changed {
            std::thread::sleep(SETTLING);
        }
        if !(has_changed || self.refusal.is_some()) || digests(&self.store.files) != found {
            return;
        }
        self.store.digests = found;
        let earlier = std::mem::replace(&mut self.refusal, self.store.reload().err());
        if has_changed || earlier != self.refusal {
            self.publish();
            self.report(audit);
        }
    }

    fn publish(&self) {
        self.metrics.reload_failed.set(self.refusal.is_some().into());
        self.store.state.iter().for_each(|state| self.metrics.expires.set(state.expires_ms / 1000));
    }

    fn report(&self, audit: Option<&Audit>) {
        let (name, reason) = (&self.store.name, self.refusal.clone());
        match &reason {
            None => tracing::info!("{name}: the changed files are in use for new connections"),
            Some(why) => {
                tracing::warn!("{name}: the changed files cannot be used, so the earlier ones stay in use: {why}")
            }
        }
        let result = if reason.is_none() { "ok" } else { "failed" };
        audit.inspect(|audit| {
            audit.record(Event { resource: Some(name.clone()), reason, ..Event::new("reload", result) })
        });
    }
}
