//! Logs changes to leaders, in-sync replicas, brokers and topics. Only the controller writes these lines, so that the
//! cluster logs each change once. Every node logs which broker is the controller.
//!
//! *Which core*: metadata. *Invariants*: the number of lines per change is bounded.

use std::time::Duration;

use metadata::change::{Action, Change, ChangeAccess, ChangeMember, MemberStep, PartitionChange, Reason};
use metadata::image::{Image, PLACEMENT, Partition, Topic};
use model::{BrokerId, Id, PartitionId, ReplicationDefaults};

/// Maximum number of partitions or topics that are logged individually for one change; the rest are only counted.
const LINES_MAX: usize = 200;

/// Logs which broker is the controller, as far as this node knows.
pub(super) fn report_controller(controller: Option<BrokerId>, term: u64) {
    match controller {
        Some(leader) => tracing::info!("metadata: broker {} leads, elected in term {term}", leader.0),
        None => tracing::info!("metadata: electing a controller (term {term})"),
    }
}

/// Logs that there has been no controller for longer than an election takes. `awaited`: the voters that this node must
/// hear before it votes. `ahead`: the observers with newer metadata than every voter.
pub(super) fn report_no_controller(time: Duration, awaited: &[BrokerId], ahead: &[BrokerId]) {
    if !ahead.is_empty() {
        return tracing::warn!(
            "metadata: no controller is elected, because the brokers {} have newer metadata than every voter that runs. \
             Start the other voters. To go on with the older metadata, stop those brokers: see docs/operate/rare-cases.md#metadata-after-a-restore",
            BrokerId::list(ahead)
        );
    }
    if !awaited.is_empty() {
        return tracing::warn!(
            "metadata: this data directory is a copy, so this broker waits for the voters {} before it votes. If they \
             are lost for good, see docs/operate/rare-cases.md#metadata-after-a-restore",
            BrokerId::list(awaited)
        );
    }
    tracing::warn!(
        "metadata: no controller is known for {} s: no majority of the voters can be reached. Until there is one, topics \
         and leaders cannot change",
        time.as_secs()
    );
}

/// Logs the effects of a committed change.
pub(super) fn report(before: &Image, after: &Image, change: &Change) {
    let Some(action) = &change.action else { return };
    let grown = |id: Id, what: &str| {
        after.topic(id.into()).map(|topic| format!("{} {what}, partitions: {}", topic.name, topic.partitions.len()))
    };
    let (partitions, why) = match action {
        Action::ChangePartitions(changes) => (&changes.partitions, because(changes.reason())),
        Action::RegisterBroker(register) => {
            let state = if register.fenced { ", fenced until it has caught up" } else { "" };
            tracing::info!(epoch = after.version(), "broker {} registers{state}", register.broker);
            (&register.partitions, "a broker was started anew")
        }
        Action::FenceBrokers(fence) => {
            let (what, why) = match fence.fenced {
                true => ("fenced", "a broker is fenced"),
                false => ("unfenced", "a broker is unfenced"),
            };
            fence.brokers.iter().for_each(|broker| tracing::info!("broker {broker} is {what}"));
            (&fence.partitions, why)
        }
        Action::BeginLeaving(leave) => {
            tracing::info!("broker {} prepares to stop", leave.broker);
            (&leave.partitions, "a broker prepares to stop")
        }
        Action::SetFeature(feature) => {
            tracing::info!("feature {} is at level {} from now on", feature.name, feature.level);
            return report_acls_after_upgrade(before, after);
        }
        Action::CreateTopics(create) => {
            return report_topics(create.topics.iter().filter_map(|topic| grown(topic.id, "is created")));
        }
        Action::DeleteTopics(delete) => {
            let deleted = delete.ids.iter().filter_map(|&id| before.topic(id.into()));
            let what =
                |topic: &Topic| if topic.is_hidden() { "is purged: its deletion is final" } else { "is deleted" };
            return report_topics(deleted.map(|topic| format!("{} {}", topic.name, what(topic))));
        }
        Action::HideTopics(hide) => {
            let hidden = hide.ids.iter().filter_map(|&id| before.topic(id.into()));
            let line = |name| format!("{name} is deleted; `chronik topic undelete {name}` brings it back");
            return report_topics(hidden.map(|topic| line(&topic.name)));
        }
        Action::UndeleteTopic(undelete) => return report_topics(grown(undelete.id, "is undeleted").into_iter()),
        Action::DeclareSettings(_) | Action::SetStore(_) | Action::SetTiers(_) | Action::ForgetTier(_) => return,
        Action::CreatePartitions(create) => {
            return report_topics(create.topics.iter().filter_map(|topic| grown(topic.topic_id, "grows")));
        }
        Action::HoldBalancer(hold) if !hold.unpinned.is_empty() => {
            return report_topics(hold.unpinned.iter().filter_map(|id| grown(*id, "is no longer pinned")));
        }
        Action::HoldBalancer(hold) if hold.is_held => {
            return tracing::info!("replicas are assigned by hand: the balancer only advises from now on");
        }
        Action::HoldBalancer(_) => return tracing::info!("the balancer's mode is set: its pause is over"),
        Action::RenameTopic(rename) => {
            let former = before.topic(rename.id.into()).map_or("", |topic| &topic.name);
            tracing::warn!(
                "topic {former} is named {} from now on, with all its records: consumer groups need a topic of the old name",
                rename.name
            );
            return;
        }
        Action::DeclareDefaults(declare) => return report_defaults(after, BrokerId(declare.broker)),
        Action::BeginTerm(_) => return,
        Action::MarkRestored(_) => return tracing::info!("the whole cluster is restored from copies"),
        Action::MarkVotersRestored(_) => return tracing::info!("the voters are restored from copies"),
        Action::ChangeAccess(change) => return report_access(after, change),
        Action::SetSeats(set) => return tracing::info!("the brokers that should vote are {:?}", set.seats),
        Action::ChangeMember(change) => return report_member(after, change),
        Action::UnregisterBroker(broker) => return tracing::info!("broker {broker} is removed from the cluster"),
        Action::SetConfigs(set) if set.changes.iter().flat_map(|it| &it.configs).any(|it| it.name == PLACEMENT) => {
            return report_split_voters(after);
        }
        Action::SetConfigs(_) | Action::AllocateProducerIds(_) | Action::BindVoter(_) => return,
    };
    partitions.iter().take(LINES_MAX).for_each(|change| report_partition(before, after, change, why));
    if partitions.len() > LINES_MAX {
        tracing::info!("{} more partitions have changed: {why}", partitions.len() - LINES_MAX);
    }
}

fn report_acls_after_upgrade(before: &Image, after: &Image) {
    let acls = after.acls();
    for acl in acls.iter().filter(|acl| acl.has_subnet() && !before.knows_subnets()).take(LINES_MAX) {
        tracing::warn!("the ACL ({acl}) applies from now on: earlier releases have ignored its subnet");
    }
    for acl in acls.iter().filter(|acl| acl.is_void()).take(LINES_MAX) {
        tracing::warn!("the ACL ({acl}) matches no client: `chronik health` says what to do");
    }
}

/// Logs only counts: the audit log has the names.
fn report_access(image: &Image, change: &ChangeAccess) {
    for (what, changed, total) in [
        ("ACLs created", change.acls_created.len(), image.acls().len()),
        ("ACLs deleted", change.acls_deleted.len(), image.acls().len()),
        ("SCRAM credentials changed", change.credentials.len(), image.credential_count()),
        ("client quotas changed", change.quotas.len(), image.quotas().len()),
    ] {
        if changed > 0 {
            tracing::info!("{what}: {changed}; the cluster has {total}");
        }
    }
}

fn report_member(image: &Image, change: &ChangeMember) {
    let what = match change.step() {
        MemberStep::Admit => "joins the metadata group",
        MemberStep::Promote => "gets a vote",
        MemberStep::Demote => "loses its vote",
        MemberStep::Remove => "leaves the metadata group",
    };
    let voters: Vec<BrokerId> = image.voters().values().map(|voter| voter.node_id).collect();
    tracing::info!("broker {} {what}; the voters are {}", change.node, BrokerId::list(&voters));
    let count = voters.len();
    if count.is_multiple_of(2) && count == image.seats().len() && change.step() != MemberStep::Admit {
        tracing::warn!("{count} voters survive no more failures than {}: add or remove one", count - 1);
    }
}

fn report_split_voters(image: &Image) {
    let sites: Vec<Option<&str>> = image.voters().values().map(|voter| image.site(voter.node_id)).collect();
    let has_half = |site: &Option<&str>| 2 * sites.iter().filter(|other| *other == site).count() == sites.len();
    if sites.iter().all(has_half) {
        tracing::warn!(
            "each of two sites has half of the voters, so neither has a controller without the other: keep the \
             voters in one site (see docs/operate/sites.md)"
        );
    }
}

/// Warns of the settings in which the broker that has just declared its defaults differs from another one.
fn report_defaults(image: &Image, broker: BrokerId) {
    let (Some(own), Some(in_force)) = (image.defaults_of(broker), image.replication_defaults()) else { return };
    let all = image.brokers().keys().filter_map(|other| image.defaults_of(*other));
    // While a cluster grows, its brokers derive different defaults from the number of voters.
    if all.clone().all(|defaults| (1..=3).any(|voters| defaults == ReplicationDefaults::of_cluster(voters))) {
        return;
    }
    for ((name, value), (_, highest)) in own.named().into_iter().zip(in_force.named()) {
        if all.clone().any(|other| !other.named().contains(&(name, value))) {
            let broker = broker.0;
            tracing::warn!("broker {broker} has {name}={value}, unlike another broker: all use the highest, {highest}");
        }
    }
}

fn report_topics(mut lines: impl Iterator<Item = String>) {
    lines.by_ref().take(LINES_MAX).for_each(|line| tracing::info!("topic {line}"));
    let more = lines.count();
    if more > 0 {
        tracing::info!("{more} more topics have changed");
    }
}

fn report_partition(before: &Image, after: &Image, change: &PartitionChange, why: &str) {
    let id = PartitionId { topic_id: change.topic_id.into(), partition: change.partition.partition };
    let (Some(topic), Some(old), Some(new)) = (after.topic(id.topic_id), before.partition(id), after.partition(id))
    else {
        return;
    };
    if Partition::clone(new) != (Partition { partition_epoch: new.partition_epoch, ..old.clone() }) {
        tracing::info!("{}-{}: {}: {why}", topic.name, id.partition, describe(old, new));
    }
}

fn describe(old: &Partition, new: &Partition) -> String {
    let leader = |leader: Option<BrokerId>| leader.map_or("none".to_owned(), |leader| leader.0.to_string());
    let mut text = format!("leader {}", leader(old.leader));
    if old.leader_epoch != new.leader_epoch {
        text += &format!(" -> {} (epoch {} -> {})", leader(new.leader), old.leader_epoch.0, new.leader_epoch.0);
    }
    if old.replicas != new.replicas {
        text += &format!(", replicas {} -> {}", BrokerId::list(&old.replicas), BrokerId::list(&new.replicas));
    }
    if new.is_moving() {
        text += &format!(", adding {}, removing {}", BrokerId::list(&new.adding), BrokerId::list(&new.removing));
    }
    text += &format!(", isr {}", BrokerId::list(&old.isr));
    if old.isr != new.isr {
        text += &format!(" -> {}", BrokerId::list(&new.isr));
    }
    if !new.asynchronous.is_empty() {
        text += &format!(", asynchronous {}", BrokerId::list(&new.asynchronous));
    }
    if !new.elr.is_empty() {
        text += &format!(", eligible {}", BrokerId::list(&new.elr));
    }
    if !new.offline.is_empty() {
        text += &format!(", offline {}", BrokerId::list(&new.offline));
    }
    text + &format!(" (partition epoch {})", new.partition_epoch.0)
}

fn because(reason: Reason) -> &'static str {
    match reason {
        Reason::Unknown => "for a reason that an older build did not say",
        Reason::Proposed => "its leader proposed it",
        Reason::Asked => "an operator asked for it",
        Reason::Balanced => "leaders go back to where they are preferred",
        Reason::Reconfigured => "configs have changed",
        Reason::LogsFailed => "a log has failed",
        Reason::DiskFails => "a broker's disk does not work",
        Reason::SteppedDown => "another replica has records that its leader lacks",
        Reason::Reassigned => "it is reassigned",
        Reason::Planned => "the balancer moves it",
        Reason::Draining => "its leader's broker is being drained",
        Reason::WithoutStore => "its leader does not use the cluster's store",
        Reason::CutOff => "its leader cannot reach its followers",
        Reason::Demoted => "its leader's broker is demoted",
        Reason::Shed => "its leader's broker is about to stop",
        Reason::Damaged => "a leader's log is damaged",
        Reason::Repaired => "a log is repaired",
        Reason::LongestLog => "unclean elections are enabled, and no live replica has a longer log",
        Reason::Part => "see what follows",
    }
}
