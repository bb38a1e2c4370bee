//! Metrics of the files with keys and users, and of the audit log.
//!
//! *Which core*: written by the threads that reload those files and write that log, and by the admin thread.

use std::sync::{Arc, OnceLock};

use super::instrument::{Counter, Gauge};
use super::table::metric_set;

metric_set! {
    /// The keys of a listener, or its file of users.
    pub struct StoreMetrics {
        /// When the certificate in use expires, in seconds since 1970.
        expires: Gauge = "chronik_certificate_expiry_seconds";
        /// The value is 1 while changed files cannot be used, so that the earlier ones stay in use. The log says why.
        reload_failed: Gauge = "chronik_reload_failed";
    }
    also {
        /// Such as `peer`, `listener SSL` or `users of SASL_SSL`.
        name: String;
    }
}

metric_set! {
    /// Counters of the audit log and the admin listener, and the stores.
    pub struct SecurityMetrics {
        /// Events that the audit log has lost, because they came too fast or its file could not be written.
        audit_dropped: Counter = "chronik_audit_dropped_total";
        /// Requests to the admin listener with a wrong name or password.
        admin_logins_failed: Counter = "chronik_admin_logins_failed_total";
    }
    also {
        /// Set at the start.
        stores: OnceLock<Vec<Arc<StoreMetrics>>>;
    }
}
