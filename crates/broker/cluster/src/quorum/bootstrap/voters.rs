//! Which brokers are the voters of a new cluster, and how many of them must agree.
//!
//! *Invariants*: a list in `--peers` is the same on all brokers, so a majority decides. Answers from DNS may differ from
//! broker to broker and change, so all voters must agree: two configurations with a voter in common are then never both
//! chosen. A broker that has accepted a configuration keeps to its voters, and so ends what it has begun.

use model::BrokerId;

use super::{Bootstrap, BootstrapReply, BootstrapRequest, InitialConfig, PeerReply};

impl Bootstrap {
    /// In ascending order.
    ///
    /// # Errors
    /// DNS has not named enough brokers yet. The text says what is missing.
    pub(super) fn voters(&self) -> Result<Vec<BrokerId>, String> {
        let mut known = self.peers.others();
        known.insert(self.peers.local.node);
        match (&self.peers.discovery, self.accepted_voters()) {
            (Some(_), Some(accepted)) => Ok(accepted),
            (Some(discovery), None) if !self.trusts_partial_answer.get().is_on() => discovery.voters(&known),
            _ => Ok(Vec::from_iter(known)),
        }
    }

    fn accepted_voters(&self) -> Option<Vec<BrokerId>> {
        self.acceptor.borrow().accepted().map(InitialConfig::nodes)
    }

    pub(super) fn is_quorum(&self, count: usize, voters: &[BrokerId]) -> bool {
        if self.peers.discovery.is_some() { count == voters.len() } else { count > voters.len() / 2 }
    }

    /// The other voters that would take part in a ballot, by the replies of the `asked` peers.
    pub(super) fn partners(&self, voters: &[BrokerId], heard: &[PeerReply], asked: usize) -> Vec<BrokerId> {
        let by_dns = self.peers.discovery.is_some();
        let has_begun = by_dns && self.accepted_voters().is_some();
        // A silent broker may belong to a cluster already.
        if by_dns && !has_begun && heard.len() < asked {
            return Vec::new();
        }
        let willing = heard.iter().filter(|heard| has_begun || heard.answer == BootstrapReply::Empty);
        willing.map(|heard| heard.node).filter(|node| voters.contains(node)).collect()
    }

    /// Checks the voters that a peer's question names.
    ///
    /// # Errors
    /// This broker names other ones: these.
    pub(super) fn agrees(&self, nodes: &[BrokerId], question: &BootstrapRequest) -> Result<(), Vec<BrokerId>> {
        let is_ballot = !matches!(question, BootstrapRequest::Status(_)) && nodes.contains(&self.peers.local.node);
        let own = self.voters().unwrap_or_default();
        if own == nodes || self.peers.discovery.is_some() && is_ballot { Ok(()) } else { Err(own) }
    }
}
