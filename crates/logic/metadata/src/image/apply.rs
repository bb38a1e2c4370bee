//! Applies a change to an image; returns the next image and what changed.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a change is applied completely or not at all; all nodes that apply the same entries have the same
//! image.
//! *Why* applying can fail: entries come from the disk and from peers. The controller proposes only valid changes, so a
//! failure means a damaged log or a bug, and the node stops before its image can diverge.

use std::sync::Arc;

use model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, PartitionId, TopicId};

use super::balance::CREATED_FEATURE;
use super::{Broker, Configs, Delta, Endpoint, Image, OrderedMap, Partition, PeerAddress, Topic, TopicName, is_tiered};
use crate::change::{
    Action, AllocateProducerIds, BeginLeaving, Change, ConfigChange, ConfigOwner, ConfigRecord, EndpointRecord,
    FenceBrokers, NO_LEADER, NewPartitions, PartitionChange, PartitionRecord, RegisterBroker, RenameTopic, SetFeature,
    TopicRecord,
};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry {index}: {reason}")]
pub struct ApplyError {
    pub index: u64,
    pub reason: String,
}

impl Image {
    /// The image after entry `index`, which carries `change`.
    ///
    /// # Errors
    /// The change is not valid for this image. Nothing is applied.
    pub fn apply(&self, index: u64, change: &Change) -> Result<(Image, Delta), ApplyError> {
        let fault = |reason| ApplyError { index, reason };
        if index <= self.version {
            return Err(fault(format!("applied already: the image is at {}", self.version)));
        }
        let tier_entries = if matches!(change.action, Some(Action::SetTiers(_))) { self.tier_entries + 1 } else { 0 };
        let mut image = Image { version: index, tier_entries, ..self.clone() };
        let mut delta = Delta::default();
        image.take(change, &mut delta).map_err(fault)?;
        image.extend_term();
        Ok((image, delta))
    }

    /// The image after entry `index`, which is empty: each new raft leader begins with such an entry.
    #[must_use]
    pub fn skip(&self, index: u64) -> Image {
        assert!(index > self.version);
        Image { version: index, tier_entries: 0, ..self.clone() }
    }

    fn take(&mut self, change: &Change, delta: &mut Delta) -> Result<(), String> {
        match change.action.as_ref().ok_or("no action")? {
            Action::CreateTopics(create) => create.topics.iter().try_for_each(|topic| {
                delta.topics_created.insert(topic.id.into());
                self.put_topic(Topic::from(topic))?;
                self.put_tiers(topic, delta)
            }),
            Action::DeleteTopics(delete) => {
                delete.ids.iter().try_for_each(|id| self.delete_topic((*id).into(), delete.at_ms, delta))
            }
            Action::SetTiers(set) => set.tiers.iter().try_for_each(|it| self.set_tier(it.id(), &it.tier, delta)),
            Action::SetStore(store) => {
                self.store = Some(Arc::new(store.clone()));
                Ok(())
            }
            Action::ForgetTier(id) => {
                self.purged_tiers.remove(&(*id).into()).map(drop).ok_or_else(|| format!("no purged tier {id:?}"))
            }
            Action::HideTopics(hide) => self.hide_topics(hide, delta),
            Action::UndeleteTopic(undelete) => self.undelete_topic(undelete, delta),
            Action::DeclareSettings(declare) => {
                delta.broker_configs.insert(None);
                self.declare_settings(declare);
                Ok(())
            }
            Action::CreatePartitions(create) => {
                create.topics.iter().try_for_each(|new| self.create_partitions(new, delta))
            }
            Action::ChangePartitions(changes) => self.change_partitions(&changes.partitions, delta),
            Action::SetConfigs(set) => set.changes.iter().try_for_each(|change| self.reconfigure(change, delta)),
            Action::RegisterBroker(register) => self.register(register, delta),
            Action::AllocateProducerIds(block) => self.allocate_producer_ids(block),
            Action::SetFeature(feature) => self.set_feature(feature, delta),
            Action::FenceBrokers(fence) => self.fence(fence, delta),
            Action::HoldBalancer(hold) => self.hold_balancer(hold),
            Action::DeclareDefaults(declare) => {
                delta.broker_configs.insert(None);
                self.declare_defaults(declare)
            }
            Action::ChangeAccess(change) => self.access.change(change),
            Action::BeginTerm(id) => {
                self.begin_term(*id);
                Ok(())
            }
            Action::MarkRestored(id) => {
                self.mark_gone_back();
                self.go_on_from_backup(*id, delta)
            }
            Action::MarkVotersRestored(id) => self.go_on_from_backup(*id, delta),
            Action::BindVoter(bind) => self.bind_voter(bind),
            Action::SetSeats(set) => {
                self.set_seats(set);
                Ok(())
            }
            Action::ChangeMember(change) => self.change_member(change),
            Action::UnregisterBroker(broker) => self.unregister(BrokerId(*broker), delta),
            Action::BeginLeaving(leave) => self.begin_leaving(leave, delta),
            Action::RenameTopic(rename) => self.rename_topic(rename, delta),
        }
    }

    pub(super) fn name_topic(&mut self, name: Arc<str>, id: TopicId) -> Result<(), String> {
        match self.names.insert(TopicName(name.clone()), id) {
            None => Ok(()),
            Some(_) => Err(format!("topic {name} exists, or one that differs only in '.' and '_'")),
        }
    }

    fn rename_topic(&mut self, rename: &RenameTopic, delta: &mut Delta) -> Result<(), String> {
        let (id, name) = (rename.id.into(), Arc::<str>::from(&*rename.name));
        let former = self.listed_topic(id).ok_or_else(|| format!("no topic {id:?} to rename"))?.name.clone();
        self.names.remove(&TopicName(former));
        self.name_topic(name.clone(), id)?;
        delta.topics_changed.insert(id);
        self.change_topic(id, |topic| {
            topic.name = name;
            Ok(())
        })
    }

    fn delete_topic(&mut self, id: TopicId, at_ms: i64, delta: &mut Delta) -> Result<(), String> {
        let topic = self.take_topic(id).ok_or_else(|| format!("no topic {id:?} to delete"))?;
        self.remember_deletion(id);
        self.purge_tiers(&topic, at_ms);
        delta.topics_deleted.insert(id, topic);
        Ok(())
    }

    fn create_partitions(&mut self, new: &NewPartitions, delta: &mut Delta) -> Result<(), String> {
        let added: Vec<Partition> = new.partitions.iter().map(Partition::from).collect();
        let ids =
            new.partitions.iter().map(|it| PartitionId { topic_id: new.topic_id.into(), partition: it.partition });
        self.count_partitions([], ids.zip(&added));
        self.change_topic(new.topic_id.into(), |topic| {
            if new.partitions.first().is_some_and(|first| first.partition != topic.partition_count()) {
                return Err(format!("topic {} has {} partitions already", topic.name, topic.partition_count()));
            }
            topic.is_pinned |= new.pins;
            for (record, partition) in new.partitions.iter().zip(added) {
                topic.partitions.insert(record.partition, Arc::new(partition));
                delta.partitions.insert(PartitionId { topic_id: topic.id, partition: record.partition });
            }
            Ok(())
        })
    }

    /// Applies partition changes. A topic is copied once per run of consecutive changes to it, not once per change.
    fn change_partitions(&mut self, changes: &[PartitionChange], delta: &mut Delta) -> Result<(), String> {
        changes.chunk_by(|a, b| a.topic_id == b.topic_id).try_for_each(|of_topic| {
            let topic_id = of_topic[0].topic_id.into();
            let (mut gone, mut come) = (Vec::with_capacity(of_topic.len()), Vec::with_capacity(of_topic.len()));
            self.change_topic(topic_id, |topic| {
                for record in of_topic.iter().map(|change| &change.partition) {
                    let id = PartitionId { topic_id, partition: record.partition };
                    let after = Arc::new(Partition::from(record));
                    let before = topic.partitions.insert(id.partition, after.clone());
                    let before = before.ok_or_else(|| format!("no partition {id:?}"))?;
                    if after.partition_epoch.0 != before.partition_epoch.0 + 1
                        || after.leader_epoch < before.leader_epoch
                        || after.stride != before.stride
                    {
                        return Err(format!("partition {id:?} goes from {before:?} to {after:?}"));
                    }
                    delta.partitions.insert(id);
                    gone.push((id, before));
                    come.push((id, after));
                }
                Ok(())
            })?;
            if self.listed_topic(topic_id).is_some() {
                self.count_partitions(
                    gone.iter().map(|(id, it)| (*id, &**it)),
                    come.iter().map(|(id, it)| (*id, &**it)),
                );
            }
            of_topic.iter().for_each(|change| self.note_move(topic_id, &change.partition));
            Ok(())
        })
    }

    /// Updates the list of partitions with a reassignment in progress.
    fn note_move(&mut self, topic_id: TopicId, record: &PartitionRecord) {
        let id = PartitionId { topic_id, partition: record.partition };
        match record.original.is_empty() {
            true => self.moving.remove(&id),
            false => self.moving.insert(id, ()),
        };
    }

    pub(super) fn change_topic(
        &mut self,
        id: TopicId,
        change: impl FnOnce(&mut Topic) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut topic = Topic::clone(self.topics.get(&id).ok_or_else(|| format!("no topic {id:?}"))?);
        change(&mut topic)?;
        self.topics.insert(id, Arc::new(topic));
        Ok(())
    }

    /// Updates the counts of partitions, leaders and replicas: subtracts those in `gone`, and adds those in `come`.
    pub(super) fn count_partitions<'a>(
        &mut self,
        gone: impl IntoIterator<Item = (PartitionId, &'a Partition)>,
        come: impl IntoIterator<Item = (PartitionId, &'a Partition)>,
    ) {
        let leaders = Arc::make_mut(&mut self.leader_counts);
        let replicas = Arc::make_mut(&mut self.replica_counts);
        for ((id, partition), step) in come.into_iter().map(|it| (it, 1)).chain(gone.into_iter().map(|it| (it, -1))) {
            let count = |count: &mut usize| *count = count.saturating_add_signed(step);
            count(&mut self.partition_count);
            Arc::make_mut(&mut self.counts_by_broker).count(partition.target(), step);
            Arc::make_mut(&mut self.counts_by_shard).count(id, partition, step);
            partition.leader.iter().for_each(|broker| count(leaders.entry(*broker).or_default()));
            partition.replicas.iter().for_each(|broker| count(replicas.entry(*broker).or_default()));
        }
        leaders.retain(|_, count| *count > 0);
        replicas.retain(|_, count| *count > 0);
    }

    /// A preview of the new configs. Its partitions are still this image's.
    pub(crate) fn with_configs(&self, changes: &[ConfigChange]) -> Result<(Image, Delta), String> {
        let (mut image, mut delta) = (self.clone(), Delta::default());
        changes.iter().try_for_each(|change| image.set_configs(change, &mut delta))?;
        Ok((image, delta))
    }

    /// Tiering begins with new leader epochs, so no follower drops uploaded records while it takes them for deleted.
    fn reconfigure(&mut self, change: &ConfigChange, delta: &mut Delta) -> Result<(), String> {
        let Some(ConfigOwner::Topic(id)) = change.owner else { return self.set_configs(change, delta) };
        let id = TopicId::from(id);
        let is_tiered_in = |image: &Image| image.topic(id).is_some_and(|topic| is_tiered(&topic.configs));
        let was_tiered = is_tiered_in(self);
        self.set_configs(change, delta)?;
        match (was_tiered, is_tiered_in(self)) {
            (true, false) => self.switch_tiers_off(id, delta),
            (false, true) if self.knows_its_store() => self.change_topic(id, |topic| {
                topic.partitions = topic.with_later_epochs(|epoch| epoch.saturating_add(1), delta);
                Ok(())
            })?,
            _ => {}
        }
        Ok(())
    }

    fn set_configs(&mut self, change: &ConfigChange, delta: &mut Delta) -> Result<(), String> {
        let owner = match *change.owner.as_ref().ok_or("configs of nobody")? {
            ConfigOwner::Topic(id) => return self.set_topic_configs(id.into(), change, delta),
            ConfigOwner::Group(ref id) => {
                self.set_group_configs(id, change);
                return Ok(());
            }
            ConfigOwner::Broker(broker) => Some(BrokerId(broker)),
            ConfigOwner::AllBrokers(_) => None,
        };
        let owners = Arc::make_mut(&mut self.broker_configs);
        let configs = owners.entry(owner).or_default();
        change.apply_to(Arc::make_mut(configs));
        if configs.is_empty() {
            owners.remove(&owner);
        }
        delta.broker_configs.insert(owner);
        Ok(())
    }

    fn set_topic_configs(&mut self, id: TopicId, change: &ConfigChange, delta: &mut Delta) -> Result<(), String> {
        delta.topics_changed.insert(id);
        self.change_topic(id, |topic| {
            change.apply_to(Arc::make_mut(&mut topic.configs));
            Ok(())
        })
    }

    fn register(&mut self, register: &RegisterBroker, delta: &mut Delta) -> Result<(), String> {
        let epoch = i64::try_from(self.version).map_err(|_| "log index beyond i64")?;
        let broker = broker(register, BrokerEpoch(epoch))?;
        delta.brokers.insert(broker.id);
        self.inherit_defaults(broker.id);
        self.is_assigned_by_hand &= self.brokers.contains_key(&broker.id);
        if register.created_level > 0 {
            self.set_feature(&SetFeature { name: CREATED_FEATURE.to_owned(), level: register.created_level }, delta)?;
        }
        Arc::make_mut(&mut self.brokers).insert(broker.id, Arc::new(broker));
        self.recount_if_shards_changed();
        self.change_partitions(&register.partitions, delta)
    }

    fn fence(&mut self, fence: &FenceBrokers, delta: &mut Delta) -> Result<(), String> {
        for id in fence.brokers.iter().map(|id| BrokerId(*id)) {
            self.broker_mut(id)?.fenced = fence.fenced;
            delta.brokers.insert(id);
        }
        self.change_partitions(&fence.partitions, delta)
    }

    fn begin_leaving(&mut self, leave: &BeginLeaving, delta: &mut Delta) -> Result<(), String> {
        let (id, version) = (BrokerId(leave.broker), self.version);
        self.broker_mut(id)?.leaving = Some(version);
        delta.brokers.insert(id);
        self.change_partitions(&leave.partitions, delta)
    }

    fn broker_mut(&mut self, id: BrokerId) -> Result<&mut Broker, String> {
        let broker = Arc::make_mut(&mut self.brokers).get_mut(&id).ok_or_else(|| format!("no broker {}", id.0))?;
        Ok(Arc::make_mut(broker))
    }

    fn allocate_producer_ids(&mut self, block: &AllocateProducerIds) -> Result<(), String> {
        if block.first != self.next_producer_id {
            return Err(format!("producer ids from {}, the next one is {}", block.first, self.next_producer_id));
        }
        self.next_producer_id = block.first + block.count;
        Ok(())
    }

    fn set_feature(&mut self, feature: &SetFeature, delta: &mut Delta) -> Result<(), String> {
        let level = i16::try_from(feature.level).map_err(|_| format!("feature level {}", feature.level))?;
        let had_floors = self.has_epoch_floors();
        let features = Arc::make_mut(&mut self.features);
        if level == 0 {
            features.remove(&feature.name);
        } else {
            features.insert(feature.name.clone(), level);
        }
        if !had_floors {
            self.raise_floors_of_hidden_topics();
        }
        delta.features.insert(feature.name.clone());
        Ok(())
    }
}

impl ConfigChange {
    pub(crate) fn apply_to(&self, configs: &mut Configs) {
        for ConfigRecord { name, value } in &self.configs {
            match value {
                Some(value) => _ = configs.insert(name.clone(), value.clone()),
                None => _ = configs.remove(name),
            }
        }
    }
}

fn numbered(record: &PartitionRecord) -> (i32, Arc<Partition>) {
    (record.partition, Arc::new(Partition::from(record)))
}

impl From<&TopicRecord> for Topic {
    fn from(record: &TopicRecord) -> Topic {
        let name: Arc<str> = record.name.as_str().into();
        Topic {
            id: record.id.into(),
            name: name.clone(),
            directory: record.directory.as_deref().map_or(name, Arc::from),
            configs: Arc::new(record.configs.clone()),
            partitions: record.partitions.iter().map(numbered).collect(),
            deleted_at_ms: None,
            restored_from: record.restored_from.map(Into::into),
            listing: record.listing.clone().unwrap_or_default(),
            is_pinned: record.is_pinned,
        }
    }
}

impl From<&PartitionRecord> for Partition {
    fn from(record: &PartitionRecord) -> Partition {
        let is_added = |id: &&i32| !record.original.is_empty() && !record.original.contains(id);
        Partition {
            replicas: record.replicas.iter().map(|id| BrokerId(*id)).collect(),
            isr: record.isr.iter().map(|id| BrokerId(*id)).collect(),
            elr: record.elr.iter().map(|id| BrokerId(*id)).collect(),
            offline: record.offline.iter().map(|id| BrokerId(*id)).collect(),
            leader: (record.leader != NO_LEADER).then_some(BrokerId(record.leader)),
            leader_epoch: LeaderEpoch(record.leader_epoch),
            unclean_epoch: LeaderEpoch(record.unclean_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
            stride: record.stride,
            original: record.original.iter().map(|id| BrokerId(*id)).collect(),
            adding: record.replicas.iter().filter(is_added).map(|id| BrokerId(*id)).collect(),
            removing: record.removing.iter().map(|id| BrokerId(*id)).collect(),
            reassigned_epoch: PartitionEpoch(record.reassigned_epoch),
            asynchronous: record.asynchronous.iter().map(|id| BrokerId(*id)).collect(),
            copying: record.copying.iter().map(|id| BrokerId(*id)).collect(),
        }
    }
}

pub(super) fn broker(register: &RegisterBroker, epoch: BrokerEpoch) -> Result<Broker, String> {
    let endpoint = |record: &EndpointRecord| {
        let port = u16::try_from(record.port).map_err(|_| format!("port {}", record.port))?;
        Ok::<_, String>(Endpoint { listener: record.listener.clone(), host: record.host.clone(), port })
    };
    Ok(Broker {
        id: BrokerId(register.broker),
        epoch,
        directory_id: register.directory_id.into(),
        endpoints: register.endpoints.iter().map(endpoint).collect::<Result<_, _>>()?,
        rack: register.rack.clone(),
        peer: register
            .peer
            .as_ref()
            .map(endpoint)
            .transpose()?
            .map(|Endpoint { host, port, .. }| PeerAddress { host, port }),
        shards: register.shards.max(1),
        default_stride: register.default_stride,
        fenced: register.fenced,
        leaving: None,
    })
}

impl RegisterBroker {
    /// Builds a registration record for `broker`, without any partition updates.
    pub fn of(broker: &Broker) -> RegisterBroker {
        let endpoint = |end: &Endpoint| EndpointRecord {
            listener: end.listener.clone(),
            host: end.host.clone(),
            port: end.port.into(),
        };
        RegisterBroker {
            broker: broker.id.0,
            directory_id: broker.directory_id.into(),
            endpoints: broker.endpoints.iter().map(endpoint).collect(),
            rack: broker.rack.clone(),
            fenced: broker.fenced,
            created_level: 0,
            peer: broker.peer.as_ref().map(|PeerAddress { host, port }| EndpointRecord {
                listener: String::new(),
                host: host.clone(),
                port: (*port).into(),
            }),
            shards: broker.shards,
            default_stride: broker.default_stride,
            partitions: Vec::new(),
        }
    }
}

impl PartitionRecord {
    pub fn of(partition: i32, state: &Partition) -> PartitionRecord {
        PartitionRecord {
            partition,
            replicas: state.replicas.iter().map(|id| id.0).collect(),
            isr: state.isr.iter().map(|id| id.0).collect(),
            leader: state.leader.map_or(NO_LEADER, |id| id.0),
            leader_epoch: state.leader_epoch.0,
            unclean_epoch: state.unclean_epoch.0,
            partition_epoch: state.partition_epoch.0,
            elr: state.elr.iter().map(|id| id.0).collect(),
            offline: state.offline.iter().map(|id| id.0).collect(),
            stride: state.stride,
            removing: state.removing.iter().map(|id| id.0).collect(),
            original: state.original.iter().map(|id| id.0).collect(),
            reassigned_epoch: state.reassigned_epoch.0,
            asynchronous: state.asynchronous.iter().map(|id| id.0).collect(),
            copying: state.copying.iter().map(|id| id.0).collect(),
        }
    }
}

impl OrderedMap<i32, Arc<Partition>> {
    pub(super) fn records(&self) -> Vec<PartitionRecord> {
        self.iter().map(|(partition, state)| PartitionRecord::of(*partition, state)).collect()
    }
}
