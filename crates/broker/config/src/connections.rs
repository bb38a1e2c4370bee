//! The limits on client connections that can change while a broker runs.
//!
//! *Not here*: the limits of single listeners (`security`), and the bounds of memory and descriptors (the acceptor).

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::running::Running;
use crate::security::limits_by_ip;

/// The connections that a tool needs to undo a change. Changes outlast restarts, so there must be a way back.
pub const CONNECTIONS_MIN: usize = 4;

#[derive(Debug)]
pub struct ConnectionLimits {
    pub total: usize,
    pub per_second: Option<usize>,
    per_ip: usize,
    overrides: BTreeMap<IpAddr, usize>,
}

impl ConnectionLimits {
    pub fn of(running: &Running<'_>) -> ConnectionLimits {
        let text = |name| running.values(name).into_iter().next().map(|it| it.value).unwrap_or_default();
        let number = |name| text(name).parse().unwrap_or(usize::MAX);
        ConnectionLimits {
            total: running.own().max_connections,
            per_second: Some(number("max.connection.creation.rate")).filter(|rate| *rate < i32::MAX as usize),
            per_ip: number("max.connections.per.ip"),
            overrides: limits_by_ip(&text("max.connections.per.ip.overrides")).unwrap_or_default(),
        }
    }

    /// For the limits of the start: the connections from a local address that no later change refuses.
    pub fn reserve_of(&self, ip: IpAddr) -> usize {
        self.overrides.get(&ip).copied().unwrap_or(CONNECTIONS_MIN)
    }

    pub fn of_address(&self, ip: IpAddr) -> usize {
        self.overrides.get(&ip).copied().unwrap_or(self.per_ip)
    }
}
