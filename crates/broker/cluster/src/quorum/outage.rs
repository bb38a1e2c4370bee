//! Logs that a member cannot be reached.
//!
//! *Invariants*: each error is logged once at each level, although there are several attempts a second. A planned
//! restart causes no warning, unless the member returns and TLS with it fails.
//!
//! A broker warns 5 seconds after it has lost a peer, or 10 minutes after that peer's clean stop.

use std::time::Duration;

use model::Monotonic;

/// How long a member may be unreachable before that is a warning: brokers that start together need a moment.
const PATIENCE: Duration = Duration::from_secs(5);
/// The same for a member that has announced its stop. A machine takes minutes to boot.
const PLANNED_PATIENCE: Duration = Duration::from_secs(600);

/// How often a lasting failure of TLS is logged.
const TLS_WARNING_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(super) enum Cause {
    NobodyListens,
    Tls,
    Other,
}

pub(super) struct Outage {
    since: Monotonic,
    /// Stays set when the member registers again, which it may do before it can be reached from here.
    is_planned: bool,
    /// The error that was logged last, and whether as a warning.
    told: Option<(String, bool)>,
    /// The first failure of TLS since the member's port was last closed.
    tls_since: Option<Monotonic>,
    tls_warned: Option<Monotonic>,
}

impl Outage {
    pub(super) fn since(since: Monotonic) -> Outage {
        Outage { since, is_planned: false, told: None, tls_since: None, tls_warned: None }
    }

    pub(super) fn report(&mut self, peer: i32, (cause, error): (Cause, String), is_planned: bool, now: Monotonic) {
        self.is_planned |= is_planned;
        match cause {
            Cause::NobodyListens => self.tls_since = None,
            // A broker that stops may break off one handshake.
            Cause::Tls if now.since(*self.tls_since.get_or_insert(now)) >= PATIENCE => {
                if self.tls_warned.is_none_or(|warned| now.since(warned) >= TLS_WARNING_INTERVAL) {
                    tracing::warn!("metadata: cannot reach broker {peer}, although it listens, retrying: {error}");
                    self.tls_warned = Some(now);
                }
                return;
            }
            Cause::Tls | Cause::Other => {}
        }
        let time = now.since(self.since);
        let warns = time >= if self.is_planned { PLANNED_PATIENCE } else { PATIENCE };
        if self.told.as_ref().is_some_and(|told| (&told.0, told.1) == (&error, warns)) {
            return;
        }
        if warns {
            tracing::warn!("metadata: cannot reach broker {peer} for {} s, retrying: {error}", time.as_secs());
        } else if self.is_planned {
            tracing::info!("metadata: broker {peer} has stopped as planned, waiting for its return: {error}");
        } else {
            tracing::info!("metadata: cannot reach broker {peer}, retrying: {error}");
        }
        self.told = Some((error, warns));
    }
}
