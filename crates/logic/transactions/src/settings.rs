//! The coordinator's settings, with Kafka's names for them.

/// Settings of the coordinator. They stay the same until the partition is loaded again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i64,
    /// The first epoch of a new transactional id. Only tests raise it.
    pub first_epoch: i16,
    /// Injected fault: the markers of transactions that an earlier coordinator has decided are not sent.
    pub bug_no_markers_after_load: bool,
    /// Injected fault: markers are sent before the outcome is replicated.
    pub bug_send_markers_early: bool,
    /// Injected fault: EndTxn of TV2 does not raise the epoch.
    pub bug_keep_epoch: bool,
    /// Injected fault: a refused AddPartitionsToTxn makes a committed transaction count as aborted.
    pub bug_abort_on_refused_add: bool,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Settings {
        Settings {
            max_timeout_ms: 900_000,
            id_expiration_ms: 7 * 24 * 3_600_000,
            first_epoch: 0,
            bug_no_markers_after_load: false,
            bug_send_markers_early: false,
            bug_keep_epoch: false,
            bug_abort_on_refused_add: false,
        }
    }
}
