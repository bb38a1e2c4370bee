//! The image with which a cluster goes on after it has lost the majority of its voters for good, or has been restored
//! from a backup.
//!
//! *Which core*: any. Pure.
//! *Invariants*: the survivor's image may lack the last changes, so everything that must never be used twice jumps
//! ahead: log indexes (and with them broker epochs and raft ids), leader epochs and producer ids.
//! *Why* each survivor jumps by another number of steps: if an operator recovers two by mistake, their histories then
//! differ at any metadata level. Raft would take equal terms and indexes for equal states.
//! *Why* the lost members are removed: one that returns after all is then told so, and exits.
//!
//! A recovered observer takes the vote of the lost voter with the highest id. A lost broker that rejoins with
//! `--replace` may have records that the leader lacks. Its replica stays out of sync until the operator chooses one
//! of the two logs. If the partition has had an unclean election, the broker sets the extra records aside instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{BrokerId, LeaderEpoch};

use super::{Broker, Delta, Image, Members, Partition, Topic};

/// Each step is far more than a survivor can have missed while it was a member.
pub(super) const INDEX_STEP: u64 = 1 << 28;
pub(super) const LEADER_EPOCH_STEP: i32 = 100_000;
const PRODUCER_ID_STEP: i64 = 1 << 32;

impl Image {
    /// By how many steps a recovery on the member `survivor` jumps ahead.
    pub fn recovery_steps(&self, survivor: u64) -> u16 {
        u16::try_from(self.members().filter(|member| member.raft_id <= survivor).count()).unwrap_or(u16::MAX)
    }

    /// The image in which the member `survivor` is the only voter, and the brokers `lost` are no members. All brokers
    /// are fenced. They keep their replicas and their seats, except that a survivor without a seat takes that of a lost
    /// broker: the number of voters is to stay the same.
    ///
    /// # Errors
    /// The recovery is not needed, or the brokers are not members. The text says which.
    pub fn recovered(&self, survivor: u64, lost: &BTreeSet<BrokerId>) -> Result<Image, String> {
        let me = *self.member(survivor).ok_or("this broker's metadata does not have it as a member")?;
        if let Some(stranger) = lost.iter().find(|node| self.member_on(**node).is_none() || **node == me.node_id) {
            return Err(format!("broker {} is not one of the other members", stranger.0));
        }
        let left = self.voters().values().filter(|voter| !lost.contains(&voter.node_id)).count();
        if left > self.voters().len() / 2 {
            return Err(format!(
                "{left} of {} voters are left, which is a majority: start them, and then start each lost broker with \
                 an empty directory",
                self.voters().len()
            ));
        }
        let others = self.members().filter(|member| member.raft_id != survivor && !lost.contains(&member.node_id));
        // An initial voter that has never connected has nothing, and joins like any new broker.
        let learners = others.filter(|member| member.directory_id.is_some()).map(|member| (member.raft_id, *member));
        let mut members = Members { learners: learners.collect(), seats: self.seats(), ..Members::initial([me]) };
        members.are_chosen = self.members.are_chosen;
        if members.seats.insert(me.node_id)
            && let Some(replaced) = lost.iter().rfind(|node| members.seats.contains(node))
        {
            members.seats.remove(replaced);
        }
        let fenced = |broker: &Arc<Broker>| Arc::new(Broker { fenced: true, ..Broker::clone(broker) });
        let steps = self.recovery_steps(survivor);
        let mut image = Image {
            version: self.version + INDEX_STEP * u64::from(steps),
            members: Arc::new(members),
            brokers: Arc::new(self.brokers.iter().map(|(id, broker)| (*id, fenced(broker))).collect()),
            topics: self.topics.iter().map(|(id, topic)| (*id, Arc::new(without_leaders(topic, steps)))).collect(),
            next_producer_id: self.next_producer_id.saturating_add(PRODUCER_ID_STEP * i64::from(steps)),
            leader_counts: Arc::default(),
            ..self.clone()
        };
        image.end_adoptions_of_purged();
        Ok(image.with_configs(&image.adoptions_ended())?.0)
    }

    /// Skips the leader epochs and producer ids that the cluster may have used after its backup was made. The jump
    /// depends on the random `id`, because the same backup may be restored again.
    pub(super) fn go_on_from_backup(&mut self, id: u64, delta: &mut Delta) -> Result<(), String> {
        self.begin_lineage(id);
        if self.knows_its_store() {
            self.end_adoptions_of_purged();
        }
        self.next_producer_id = self.next_producer_id.saturating_add(PRODUCER_ID_STEP);
        let jump = LEADER_EPOCH_STEP + i32::from(id as u16);
        let topic_ids = Vec::from_iter(self.topics().map(|topic| topic.id));
        topic_ids.into_iter().try_for_each(|topic_id| {
            self.change_topic(topic_id, |topic| {
                topic.partitions = topic.with_later_epochs(|epoch| epoch.saturating_add(jump), delta);
                Ok(())
            })
        })
    }
}

fn without_leaders(topic: &Topic, steps: u16) -> Topic {
    let without_leader = |partition: &Partition| {
        let leader_epoch = LeaderEpoch(partition.leader_epoch.0.saturating_add(LEADER_EPOCH_STEP * i32::from(steps)));
        Arc::new(Partition { leader: None, leader_epoch, ..partition.clone() })
    };
    let partitions = topic.partitions.iter().map(|(index, partition)| (*index, without_leader(partition)));
    Topic { partitions: partitions.collect(), ..topic.clone() }
}
