//! Brokers: registration, heartbeats, fencing and departure; and the producer ids that brokers hand out.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: no producer id is ever in two blocks; a broker's epoch only grows.

use model::{BrokerEpoch, BrokerId, ProducerId, level};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::succession::{Records, Restarted};
use super::{Decision, DiskAdvice, Rules, placement, succession};
use crate::change::{
    self, Action, BeginLeaving, Change, FenceBrokers, PRODUCER_ID_BLOCK, PartitionChange, Reason, RegisterBroker,
};
use crate::image::{Broker, Endpoint, Image, PeerAddress};
use crate::request::Heartbeat;
use crate::request::wire::Since;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    pub broker: BrokerId,
    pub directory_id: Uuid,
    /// The broker's addresses for clients.
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    /// The broker's address for other brokers; `None`: there are no other brokers.
    pub peer: Option<PeerAddress>,
    pub shards: u32,
    /// Whether the data directory is a copy, which may lack records that the broker has acknowledged.
    pub is_copy: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum RegisterBrokerError {
    /// The broker id, directory id or an endpoint is invalid.
    #[error("{0}")]
    Invalid(String),
}

/// Handles a broker registration. The log index of the last change becomes the broker's epoch.
///
/// A broker that registers again has restarted. It gets a new broker epoch, loses its leaderships, and is fenced until
/// it has seen its registration in the metadata. Its failed logs count as working again. In each of its partitions:
/// * If other replicas are in sync, the broker must catch up before it is in sync again.
/// * If it was the only in-sync replica and no other replica takes over, it stays in sync.
/// * If it was eligible to lead, it stays eligible, because it has acknowledged only what it had flushed.
///
/// With another data directory the broker has lost its records, and is neither in sync nor eligible. The same holds for
/// a copy wherever another replica may lead, unless the metadata was restored or recovered with it. The only broker of
/// a cluster is not fenced, and a restart does not change its partitions.
pub fn register_broker(
    image: &Image,
    registration: &BrokerRegistration,
    rules: &Rules,
) -> Decision<Result<(), RegisterBrokerError>> {
    let BrokerRegistration { broker: id, directory_id, endpoints, rack, peer, shards, is_copy } = registration.clone();
    let is_alone = image.voters().len() <= 1 && image.brokers().keys().all(|known| *known == id);
    let records = match image.brokers().get(&id) {
        Some(earlier) if earlier.directory_id != directory_id && !rules.injected.trust_new_directory.is_on() => {
            Records::Lost
        }
        Some(earlier) if is_copy && !image.has_gone_back_since(earlier.epoch) => Records::InDoubt,
        Some(_) | None => Records::Kept,
    };
    let record = RegisterBroker::of(&Broker {
        id,
        epoch: BrokerEpoch(0),
        directory_id,
        endpoints,
        rack,
        peer,
        shards,
        default_stride: placement::stride(image.voters().len()),
        fenced: !is_alone,
        leaving: None,
    });
    if let Err(error) = change::check_broker(&record) {
        return Decision::nothing(Err(RegisterBrokerError::Invalid(error.to_string())));
    }
    let lives = |other| if other == id { is_alone } else { image.lives(other) };
    let partitions = succession::recompute_all(image, rules, lives, Some(Restarted { broker: id, records }));
    let created_level = if image.brokers().is_empty() { level::NEWEST } else { 0 };
    let register = |partitions| Action::RegisterBroker(RegisterBroker { partitions, created_level, ..record });
    Decision { outcome: Ok(()), changes: succession::commands(partitions, register) }
}

/// Fences brokers that have exited or have been silent for too long.
pub fn fence_brokers(image: &Image, gone: &[BrokerId], rules: &Rules) -> Vec<Change> {
    let lives = |broker| image.lives(broker) && !gone.contains(&broker);
    fence(gone, true, succession::recompute_all(image, rules, lives, None))
}

fn fence(brokers: &[BrokerId], fenced: bool, partitions: Vec<PartitionChange>) -> Vec<Change> {
    let brokers = brokers.iter().map(|broker| broker.0).collect();
    succession::commands(partitions, |partitions| Action::FenceBrokers(FenceBrokers { brokers, fenced, partitions }))
}

/// Updates leaders and in-sync replicas where an earlier controller did not react to a broker that was fenced or
/// unfenced.
pub fn recompute_leaders(image: &Image, rules: &Rules) -> Vec<Change> {
    let partitions = succession::recompute_all(image, rules, |broker| image.lives(broker), None);
    succession::changes(partitions, Reason::Reconfigured)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply {
    /// Whether the broker is fenced, and so may not lead.
    pub fenced: bool,
    /// Whether the broker may stop: it leads no partition, and all live brokers know that.
    pub may_leave: bool,
    #[serde(with = "Since::<14>")]
    pub disks: DiskAdvice,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum IncarnationError {
    #[error("broker {} is not registered", .0.0)]
    NotRegistered(BrokerId),
    /// The broker has since re-registered and has a newer epoch.
    #[error("broker epoch {} is stale, the broker is at {}", .asked.0, .registered.0)]
    StaleBrokerEpoch { asked: BrokerEpoch, registered: BrokerEpoch },
}

/// The broker, if `epoch` is its current epoch.
pub(super) fn incarnation(image: &Image, broker: BrokerId, epoch: BrokerEpoch) -> Result<&Broker, IncarnationError> {
    let registered = image.brokers().get(&broker).ok_or(IncarnationError::NotRegistered(broker))?;
    if registered.epoch != epoch {
        return Err(IncarnationError::StaleBrokerEpoch { asked: epoch, registered: registered.epoch });
    }
    Ok(registered)
}

/// Handles a heartbeat. `known_everywhere` is the image version that every live broker has reached. A broker may stop
/// only once all live brokers know the new leaders of its partitions.
pub fn heartbeat(
    image: &Image,
    beat: &Heartbeat,
    known_everywhere: u64,
    rules: &Rules,
) -> Decision<Result<HeartbeatReply, IncarnationError>> {
    let id = beat.broker;
    let broker = match incarnation(image, id, beat.epoch) {
        Ok(broker) => broker,
        Err(error) => return Decision::nothing(Err(error)),
    };
    let reply = |fenced, may_leave| Ok(HeartbeatReply { fenced, may_leave, disks: DiskAdvice::default() });
    match broker.leaving {
        _ if broker.fenced && (beat.wants_to_leave || broker.leaving.is_some()) => Decision::nothing(reply(true, true)),
        None if beat.wants_to_leave => {
            let lives = |other| image.lives(other) && other != id;
            let partitions = succession::recompute_all(image, rules, lives, None);
            let leave = |partitions| Action::BeginLeaving(BeginLeaving { broker: id.0, partitions });
            Decision { outcome: reply(false, false), changes: succession::commands(partitions, leave) }
        }
        Some(since) if known_everywhere >= since => {
            Decision { outcome: reply(true, true), changes: fence(&[id], true, Vec::new()) }
        }
        None if broker.fenced && i64::try_from(beat.applied).is_ok_and(|applied| applied >= broker.epoch.0) => {
            let partitions = succession::recompute_all(image, rules, |other| image.lives(other) || other == id, None);
            Decision { outcome: reply(false, false), changes: fence(&[id], false, partitions) }
        }
        Some(_) | None => Decision::nothing(reply(broker.fenced, false)),
    }
}

/// A range of producer ids. The broker that gets it hands out each id once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdBlock {
    pub first: ProducerId,
    pub count: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AllocateProducerIdsError {
    /// The broker is not registered, or the request has a stale broker epoch.
    #[error(transparent)]
    Incarnation(#[from] IncarnationError),
    #[error("no producer ids left")]
    Exhausted,
}

pub fn allocate_producer_ids(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Decision<Result<ProducerIdBlock, AllocateProducerIdsError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error.into()));
    }
    let first = image.next_producer_id();
    if first.0 > ProducerId::IMPORTED - PRODUCER_ID_BLOCK {
        return Decision::nothing(Err(AllocateProducerIdsError::Exhausted));
    }
    let block = change::AllocateProducerIds { broker: broker.0, first: first.0, count: PRODUCER_ID_BLOCK };
    let outcome = Ok(ProducerIdBlock { first, count: PRODUCER_ID_BLOCK });
    Decision::propose(outcome, Action::AllocateProducerIds(block))
}
