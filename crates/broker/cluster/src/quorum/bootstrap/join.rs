//! How a broker without a metadata log gets its place in a cluster that exists.
//!
//! *Which core*: metadata.
//! *Invariants*: the broker takes the raft id of an initial voter only if no other directory has voted under it, and
//! this directory has never had a log.
//! *Not here*: the member's part (`admission`).

use std::time::Duration;

use metadata::controller::{Applicant, MembersError};

use super::{Bootstrap, BootstrapError, BootstrapReply, BootstrapRequest, InitialConfig, PeerReply, REMINDER, Waiting};
use crate::raft_log::origin;

/// Joining takes a few requests. The broker logs the reason for a delay only after this time.
const QUIET: Duration = Duration::from_secs(3);

impl Bootstrap {
    /// The initial configuration of the peers' cluster, if they are in one.
    pub(super) fn cluster_of_peers(
        &self,
        heard: &[PeerReply],
        wanted: Option<&str>,
    ) -> Result<Option<InitialConfig>, BootstrapError> {
        let mut clusters = heard.iter().filter_map(|heard| match &heard.answer {
            BootstrapReply::Member(initial, _) => Some(initial),
            _ => None,
        });
        let Some(initial) = clusters.next() else { return Ok(None) };
        if let Some(other) = clusters.find(|other| other.cluster_id != initial.cluster_id) {
            return Err(BootstrapError::TwoClusters(initial.cluster_id.clone(), other.cluster_id.clone()));
        }
        let earlier = self.initial_config().map(|earlier| earlier.cluster_id);
        match [wanted, earlier.as_deref()].into_iter().flatten().find(|wanted| *wanted != initial.cluster_id) {
            Some(wanted) => Err(self.no_place(initial, format!("it belongs to cluster {wanted}"))),
            None => Ok(Some(initial.clone())),
        }
    }

    /// Asks one of the members that have answered. Returns this broker's raft id, or `None` if it must ask again.
    pub(super) async fn join(
        &self,
        initial: &InitialConfig,
        heard: &[PeerReply],
        applicant: &Applicant,
        waiting: &mut Waiting,
    ) -> Result<Option<u64>, BootstrapError> {
        let members: Vec<&PeerReply> =
            heard.iter().filter(|heard| matches!(heard.answer, BootstrapReply::Member(..))).collect();
        if !applicant.has_run && members.iter().any(|member| self.is_expected_by(member)) {
            return Ok(Some(self.initial_raft_id()));
        }
        let member = members[usize::try_from(self.peers.rt.random_u64() % members.len() as u64).unwrap_or(0)];
        let asked = self.ask_one(member.node, &BootstrapRequest::Join(applicant.clone())).await;
        let reason = match asked.map(|reply| reply.answer) {
            Some(BootstrapReply::Joined(Ok(raft_id))) => return Ok(Some(raft_id)),
            Some(BootstrapReply::Joined(Err(MembersError::Refused(reason)))) => {
                if let Some(dir) = self.path.parent().filter(|_| applicant.replaces || applicant.has_run) {
                    origin::mark_duplicate(&self.disk, dir).await?;
                }
                return Err(self.no_place(initial, reason));
            }
            Some(BootstrapReply::Joined(Err(error))) => error.to_string(),
            _ => format!("broker {} does not answer", member.node.0),
        };
        let now = self.peers.rt.now();
        if now >= *waiting.complains.get_or_insert(now.after(QUIET)) {
            waiting.complains = Some(now.after(REMINDER));
            tracing::warn!("waiting to join cluster {}: {reason}", initial.cluster_id);
        }
        Ok(None)
    }

    /// Whether `member` has this broker among the initial voters, so that it need not ask. That is so if the broker
    /// helped to create the cluster.
    fn is_expected_by(&self, member: &PeerReply) -> bool {
        let BootstrapReply::Member(initial, voters) = &member.answer else { return false };
        let local = &self.peers.local;
        let me = (local.node, Some(local.directory_id));
        initial.voters.contains(&me) && voters.contains(&me)
    }

    fn no_place(&self, initial: &InitialConfig, reason: String) -> BootstrapError {
        BootstrapError::NoPlace { node: self.peers.local.node, cluster_id: initial.cluster_id.clone(), reason }
    }
}
