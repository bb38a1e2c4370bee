//! The checker `access`: a broker admits no user and allows no read without a grant that may exist, and refuses none
//! with a grant that it must know.
//!
//! A broker must know a change once it has acknowledged it, or if its process started after any broker had.
//! *Why* a grant is created by a single request, and never again: a request without an answer may take effect at any
//! later time, also after a revocation.

use anyhow::{Result, ensure};

/// A user's credential, or an ACL.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Grant {
    pub creation: Progress,
    pub revocation: Progress,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Progress {
    #[default]
    NotAsked,
    Asked,
    Acknowledged {
        broker: usize,
        at_ns: u64,
    },
}

/// A request that shows whether a broker has a grant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probe {
    pub broker: usize,
    /// The process that answers has started at this time or later.
    pub started_ns: u64,
    pub sent_ns: u64,
}

impl Probe {
    fn must_know(&self, change: Progress) -> bool {
        let Progress::Acknowledged { broker, at_ns } = change else { return false };
        at_ns < self.sent_ns && (broker == self.broker || at_ns < self.started_ns)
    }
}

impl Grant {
    /// Checks the answer to a probe, when it arrives.
    pub(crate) fn check(&self, probe: Probe, is_allowed: bool) -> Result<()> {
        if is_allowed {
            ensure!(self.creation != Progress::NotAsked, "allowed, but never granted");
            ensure!(!probe.must_know(self.revocation), "allowed, but revoked: {self:?}, {probe:?}");
        } else {
            let is_in_force = probe.must_know(self.creation) && self.revocation == Progress::NotAsked;
            ensure!(!is_in_force, "refused, but granted: {self:?}, {probe:?}");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_broker_that_must_know_a_change_is_held_to_it() {
        let acknowledged = Progress::Acknowledged { broker: 0, at_ns: 10 };
        let granted = Grant { creation: acknowledged, revocation: Progress::NotAsked };
        let revoked = Grant { revocation: acknowledged, ..granted };
        for (broker, started_ns, sent_ns, knows) in
            [(0, 0, 11, true), (0, 0, 9, false), (1, 0, 20, false), (1, 11, 20, true)]
        {
            let probe = Probe { broker, started_ns, sent_ns };
            assert_eq!([granted.check(probe, false).is_err(), revoked.check(probe, true).is_err()], [knows; 2]);
            assert!(granted.check(probe, true).is_ok() && revoked.check(probe, false).is_ok());
            assert!(Grant::default().check(probe, true).is_err());
        }
    }
}
