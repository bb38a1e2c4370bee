//! Logs which changes of in-sync replicas are proposed, and why: only the leaders know which replicas lag.
//!
//! *Invariants*: each request to the controller causes a bounded number of log lines.
//! *Not here*: committed changes, which the controller logs once.

use model::{BrokerId, IsrAnswer, IsrProposal, Monotonic};
use replication::Leader;

use crate::replicas::Table;

/// Maximum number of partitions per request that are logged individually.
const LINES_MAX: usize = 200;

/// Logs the proposals of a request that is about to be sent.
pub(super) fn proposed(table: &Table, proposals: &[IsrProposal], now: Monotonic) {
    for proposal in proposals.iter().take(LINES_MAX) {
        let Some(replica) = table.get(proposal.partition) else { continue };
        let Some(leader) = replica.role.leader() else { continue };
        let (topic, partition) = (&replica.metrics.topic, proposal.partition.partition);
        tracing::info!("{topic}-{partition}: {}", describe(leader, proposal, now));
    }
    if proposals.len() > LINES_MAX {
        tracing::info!("ISR changes of {} more partitions are proposed", proposals.len() - LINES_MAX);
    }
}

fn describe(leader: &Leader, proposal: &IsrProposal, now: Monotonic) -> String {
    let is: Vec<BrokerId> = leader.replica_status().isr().collect();
    let wanted: Vec<BrokerId> = proposal.isr.iter().map(|member| member.broker).collect();
    let leave = is.iter().filter(|broker| !wanted.contains(broker));
    let join = wanted.iter().filter(|broker| !is.contains(broker));
    let mut reasons: Vec<String> = leave
        .map(|broker| match leader.replica_status().lag(*broker, leader.offsets(), now) {
            Some(lag) => format!("broker {} {lag}", broker.0),
            None => format!("broker {} lagged until a moment ago", broker.0),
        })
        .collect();
    reasons.extend(join.map(|broker| format!("broker {} has caught up", broker.0)));
    if reasons.is_empty() {
        reasons.push("an earlier proposal is withdrawn".to_owned());
    }
    format!(
        "isr {} -> {} is proposed (leader epoch {}, partition epoch {}): {}",
        BrokerId::list(&is),
        BrokerId::list(&wanted),
        proposal.leader_epoch.0,
        proposal.partition_epoch.0,
        reasons.join(", ")
    )
}

/// Logs that the controller did not apply ISR changes, or did not answer. `proposals` is the number of new proposals,
/// not counting repeats. If it is 0, nothing is logged.
pub(super) fn answered(answers: Option<&[IsrAnswer]>, proposals: usize) {
    if proposals == 0 {
        return;
    }
    let Some(answers) = answers else {
        return tracing::info!(
            "{proposals} ISR changes were proposed, and the controller did not answer: they may have been applied"
        );
    };
    let count = |is: &dyn Fn(&IsrAnswer) -> bool| answers.iter().filter(|answer| is(answer)).count();
    let refused = count(&|answer| *answer == IsrAnswer::Refused);
    let superseded = count(&|answer| *answer == IsrAnswer::Superseded);
    let unknown = count(&|answer| *answer == IsrAnswer::Unknown);
    if refused + superseded + unknown > 0 {
        tracing::info!(refused, superseded, unknown, "ISR changes were not applied");
    }
}
