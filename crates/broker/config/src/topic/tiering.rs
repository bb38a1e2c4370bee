//! The effective configs of a tiered topic.
//!
//! *Invariants*: local retention never keeps more than total retention.
//! *Not here*: which configs are refused together (`metadata::controller::tier_configs`).

use super::{BrokerConfig, COPY_DISABLE, Overrides, Value, given};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// The age at which uploaded segments leave the disks; `None`: never.
    pub local_retention_ms: Option<i64>,
    /// The size of a replica beyond which uploaded segments leave the disks; `None`: no limit.
    pub local_retention_bytes: Option<u64>,
    /// Whether closed segments are uploaded.
    pub copies: bool,
}

impl Tiering {
    pub(super) fn of(
        overrides: &Overrides,
        broker: &BrokerConfig,
        retention_ms: Option<i64>,
        retention_bytes: Option<u64>,
    ) -> Tiering {
        let copies = !matches!(given(COPY_DISABLE, overrides), Some(Value::Bool(true)));
        // Under the cap, -1 (no limit) and -2 (as the total) mean the same.
        let local = |name, default: i64| {
            let limit = if let Some(Value::Int(limit)) = given(name, overrides) { limit } else { default };
            (limit >= 0 && copies).then_some(limit).into_iter()
        };
        let bytes = local("local.retention.bytes", broker.log_local_retention_bytes).map(i64::unsigned_abs);
        Tiering {
            local_retention_ms: local("local.retention.ms", broker.log_local_retention_ms).chain(retention_ms).min(),
            local_retention_bytes: bytes.chain(retention_bytes).min(),
            copies,
        }
    }
}
