//! Brokers that join the cluster, return without their metadata, or leave it for good.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a broker without its metadata log never votes under its old raft id; an id that is in use goes only to
//! a process with a claim to it, and only while its broker is fenced; only the operator gives up a directory
//! with the last copy of a partition; a broker with replicas is not unregistered.
//! *Not here*: promotions and demotions (`voters`), which observer inherits a seat (`seats`), how a claim is checked (`cluster::quorum`).
//! *Why* requests are repeated: raft changes one member at a time. Each request takes the next step that follows from
//! the image, so any controller can go on.
//!
//! ```text
//! a new broker          register, admit                       (promote, if it has a seat)
//! a lost disk           demote | remove | register, admit     (promote)
//! a broker that leaves  demote | remove, unregister           (give its seat to a learner, promote)
//! ```

use std::collections::BTreeSet;

use model::BrokerId;
use serde::{Deserialize, Serialize};

use super::seats::{SEATS_MIN, vacate};
use super::{BrokerRegistration, Decision, RegisterBrokerError, Rules, recompute_leaders, register_broker, voters};
use crate::change::{Action, Change, ChangeMember, MemberStep};
use crate::image::{Image, Member, Partition};
use crate::limits::MEMBERS_MAX;
use crate::request::Quorum;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applicant {
    pub registration: BrokerRegistration,
    /// Whether its data directory has been in this cluster before, and has lost its metadata log.
    pub has_run: bool,
    /// Whether it was started with `--replace`.
    pub replaces: bool,
}

/// Whether an applicant may take over its id, if the id is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claim {
    /// It answers at the address that the cluster knows for the id, or the operator says so.
    Good,
    /// The known address did not answer.
    Unproven,
    /// It is at another address.
    None,
}

/// Why the members have not changed as asked. The text is shown to the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum MembersError {
    /// The same request may succeed soon.
    #[error("{0}")]
    Later(String),
    /// The controller hands its role over. The next one can grant the request.
    #[error("broker {} is the controller, and hands that role over first", .0.0)]
    IsController(BrokerId),
    /// Only from a controller of 0.12.0.
    #[error("the metadata is at level {0}: run `chronik broker finish-upgrade`")]
    Level(u32),
    #[error("{0}")]
    Refused(String),
    #[error("broker {} is not in this cluster, or has another directory id", .0.0)]
    NoMember(BrokerId),
    #[error("broker {} is no voter, or has another directory id", .0.0)]
    NoVoter(BrokerId),
    #[error("broker {} is a voter already", .0.0)]
    AlreadyVoter(BrokerId),
}

impl MembersError {
    /// Whether the request should be repeated.
    pub fn is_passing(&self) -> bool {
        matches!(self, MembersError::Later(_) | MembersError::IsController(_))
    }
}

/// Takes the next step to make `applicant` a member; the outcome is its raft id. The first change gets the log index
/// `index`.
pub fn join(
    image: &Image,
    quorum: &Quorum,
    (applicant, claim): (&Applicant, Claim),
    index: u64,
    rules: &Rules,
) -> Decision<Result<u64, MembersError>> {
    try_join(image, quorum, (applicant, claim), index, rules).unwrap_or_else(|error| Decision::nothing(Err(error)))
}

fn try_join(
    image: &Image,
    quorum: &Quorum,
    (applicant, claim): (&Applicant, Claim),
    index: u64,
    rules: &Rules,
) -> Result<Decision<Result<u64, MembersError>>, MembersError> {
    let BrokerRegistration { broker: node, directory_id, .. } = applicant.registration;
    let (member, broker) = (image.member_on(node), image.brokers().get(&node));
    let is_known = member.map(|it| it.directory_id).or(broker.map(|it| Some(it.directory_id)));
    match (is_known, member) {
        // The reply to an earlier request was lost.
        (Some(Some(known)), Some(member)) if known == directory_id && !applicant.has_run => {
            return Ok(Decision::nothing(Ok(member.raft_id)));
        }
        (Some(known), _) if known != Some(directory_id) => check_claim(node, claim)?,
        _ => {}
    }
    if let Some(voter) = image.voter(node).filter(|voter| voter.directory_id.is_none()) {
        return Ok(voters::bind_voter(image, node, directory_id).map(|_| Ok(voter.raft_id)));
    }
    if broker.is_some_and(|broker| !broker.fenced) {
        return Err(MembersError::Later(format!("the earlier broker {} is not fenced yet", node.0)));
    }
    let is_other_directory = broker.is_some_and(|broker| broker.directory_id != directory_id);
    if is_other_directory && !applicant.replaces && !rules.injected.admit_empty_directory.is_on() {
        check_no_last_copy(image, node)?;
    }
    let mut seats = image.seats();
    let registered_at = broker.map(|broker| broker.epoch.0.unsigned_abs());
    let has_started = |member: &Member| Member::admitted_at(member.raft_id) <= registered_at;
    match member {
        // Again a lost reply: this member has not run since its admission, and so has no vote to forget.
        Some(new) if new.directory_id == Some(directory_id) && !has_started(new) => {
            return Ok(Decision::nothing(Ok(new.raft_id)));
        }
        Some(earlier) => {
            let later = MembersError::Later(format!("the earlier broker {} is being removed", node.0));
            return Ok(Decision { outcome: Err(later), changes: vec![step_out(image, quorum, earlier, &seats)?] });
        }
        None if image.members().count() >= MEMBERS_MAX => {
            return Err(MembersError::Refused(format!("a cluster has at most {MEMBERS_MAX} brokers")));
        }
        None => {}
    }
    // The registration gives the others its address, and takes a broker with a new disk out of ISR and ELR.
    let Decision { outcome, mut changes } = register_broker(image, &applicant.registration, rules);
    outcome.map_err(|error| MembersError::Refused(error.to_string()))?;
    let nodes: BTreeSet<BrokerId> = image.members().map(|member| member.node_id).chain([node]).collect();
    if broker.is_none() && seats.len() < SEATS_MIN && nodes.len() == SEATS_MIN {
        seats.extend(nodes);
    }
    let member = Member::joined(index + changes.len() as u64, node, directory_id);
    changes.push(change(MemberStep::Admit, &member, &seats));
    Ok(Decision { outcome: Ok(member.raft_id), changes })
}

/// A mount point without its drive looks like a new disk.
fn check_no_last_copy(image: &Image, node: BrokerId) -> Result<(), MembersError> {
    let is_last = |partition: &Partition| {
        let mut complete = partition.isr.iter().chain(&partition.elr).peekable();
        complete.peek().is_some() && complete.all(|broker| *broker == node)
    };
    let mut lost = image.topics().flat_map(|topic| {
        topic.partitions.iter().filter(|(_, partition)| is_last(partition)).map(move |(index, _)| (topic, index))
    });
    let Some((topic, index)) = lost.next() else { return Ok(()) };
    // Deleted topics come last. A new topic may have the same name, and look healthy.
    let of = if topic.is_hidden() { ", all of deleted topics that can still be undeleted" } else { "" };
    Err(MembersError::Later(format!(
        "the earlier data directory of broker {} has the only complete copy of {} partition(s){of}, such as \
         {}-{index}. Stop this broker, and mount that drive. If it is lost for good, start with --replace",
        node.0,
        1 + lost.count(),
        topic.name
    )))
}

fn check_claim(BrokerId(node): BrokerId, claim: Claim) -> Result<(), MembersError> {
    let advice = format!("Check --node-id; if this machine does replace broker {node}, add --replace");
    match claim {
        Claim::Good => Ok(()),
        Claim::Unproven => Err(MembersError::Later(format!(
            "the id {node} is in use, and this broker is not reached at its address. {advice}"
        ))),
        Claim::None => {
            Err(MembersError::Refused(format!("the id {node} belongs to a broker at another address. {advice}")))
        }
    }
}

/// Takes the next step to remove a broker from the cluster.
pub fn unregister_broker(
    image: &Image,
    quorum: &Quorum,
    node: BrokerId,
    rules: &Rules,
) -> Decision<Result<(), MembersError>> {
    try_unregister(image, quorum, node, rules).unwrap_or_else(|error| Decision::nothing(Err(error)))
}

fn try_unregister(
    image: &Image,
    quorum: &Quorum,
    node: BrokerId,
    rules: &Rules,
) -> Result<Decision<Result<(), MembersError>>, MembersError> {
    let (member, is_registered) = (image.member_on(node), image.brokers().contains_key(&node));
    if member.is_none() && !is_registered {
        return Err(MembersError::NoMember(node));
    }
    let partitions = image.topics().flat_map(|topic| topic.partitions.values());
    let replicas = partitions.filter(|partition| partition.replicas.contains(&node)).count();
    if replicas > 0 {
        return Err(MembersError::Refused(format!(
            "broker {0} still has {replicas} replicas: `chronik broker remove {0}` moves them first",
            node.0
        )));
    }
    let (seats, mut changes) = vacate(image, node);
    if let Some(member) = member {
        changes.push(step_out(image, quorum, member, &seats)?);
    }
    if image.voter(node).is_some() {
        let later = MembersError::Later(format!("broker {} gives up its vote first", node.0));
        return Ok(Decision { outcome: Err(later), changes });
    }
    let unregister = Change::new(Action::UnregisterBroker(node.0));
    if let Ok((after, _)) = image.apply(image.version() + 1, &unregister) {
        // The broker's `min.insync.replicas` may have been the highest: see `defaults`.
        changes.extend(recompute_leaders(image, &rules.under(&after)));
        changes.push(unregister);
    }
    Ok(Decision { outcome: Ok(()), changes })
}

/// Demotes a voter, or removes a learner.
fn step_out(
    image: &Image,
    quorum: &Quorum,
    member: &Member,
    seats: &BTreeSet<BrokerId>,
) -> Result<Change, MembersError> {
    match image.voter(member.node_id) {
        Some(voter) => voters::demote(image, quorum, voter, seats),
        None => Ok(change(MemberStep::Remove, member, seats)),
    }
}

/// Checks that a broker that has started is still a member: it may have been replaced or removed meanwhile.
///
/// # Errors
/// It is not.
pub fn check_member(image: &Image, registration: &BrokerRegistration) -> Result<(), RegisterBrokerError> {
    let is_it = |member: &Member| member.directory_id.is_none_or(|known| known == registration.directory_id);
    if image.member_on(registration.broker).is_some_and(is_it) {
        return Ok(());
    }
    Err(RegisterBrokerError::Invalid(format!("broker {} was removed or replaced", registration.broker.0)))
}

pub(super) fn change(step: MemberStep, member: &Member, seats: &BTreeSet<BrokerId>) -> Change {
    Change::new(Action::ChangeMember(ChangeMember {
        step: step.into(),
        raft_id: member.raft_id,
        node: member.node_id.0,
        directory_id: member.directory_id.map(Into::into),
        seats: seats.iter().map(|node| node.0).collect(),
    }))
}

#[cfg(test)]
mod tests;
