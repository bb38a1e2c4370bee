//! Members of a KIP-848 group that speak the classic protocol, while an application changes from one to the other.
//!
//! JoinGroup does what a heartbeat does for the other members, and its generation is the member epoch. SyncGroup returns
//! the assigned partitions. Heartbeat asks for a new join when that would change something. No member is the leader.

use std::sync::Arc;

use bytes::Bytes;

use super::advance::Draft;
use super::member::{Member, places, without_epochs};
use super::{Batch, Group, Surroundings};
use crate::assignor::Assignment;
use crate::catalog::named;
use crate::classic::CONSUMER;
use crate::context::Context;
use crate::record::consumer::{ClassicProfile, MemberState, Profile};
use crate::subscription::{self, Partitions, Subscription};
use crate::{Catalog, Error, Heartbeat, Join, JoinRefused, Joined, Missed, Sync, Synced, limits};

impl Group {
    pub(crate) fn join(
        &mut self,
        cx: &mut Context<'_>,
        around: Surroundings<'_>,
        request: &Join<'_>,
        batch: &mut Batch,
    ) -> Result<Joined, JoinRefused> {
        let refused = |error| JoinRefused { error, member_id: request.member_id.into() };
        let before = self.rejoining(request).map_err(refused)?;
        let (protocol, subscription) = self.check_protocols(request, before).map_err(refused)?;
        let member_id = match request.member_id {
            "" => format!("{}-{}", request.instance_id.unwrap_or(request.client_id), request.fresh_uuid),
            member_id => member_id.to_owned(),
        };
        if request.member_id.is_empty() && request.instance_id.is_none() && request.can_require_member_id {
            return Err(JoinRefused { error: Error::MemberIdRequired, member_id: member_id.into() });
        }
        let mut draft = Draft::new(&member_id, before);
        draft.member.profile = Arc::new(profile(request, &subscription));
        let owned = by_id(around.catalog, &subscription.owned);
        self.advance(cx, around, &mut draft, Some(&owned), batch).map_err(|refusal| refused(refusal.error))?;
        if let Some(member) = self.members.get_mut(&*member_id) {
            member.due.take_if(|(_, missed)| *missed == Missed::Join);
        }
        Ok(Joined {
            member_id: draft.member.id,
            generation: draft.member.current.member_epoch,
            protocol_type: CONSUMER.into(),
            protocol: protocol.into(),
            leader: Arc::default(),
            members: Vec::new(),
            skip_assignment: false,
        })
    }

    /// The member that joins again, or that a static member replaces. An unknown member id is taken for one that
    /// MEMBER_ID_REQUIRED has handed out.
    fn rejoining(&self, request: &Join<'_>) -> Result<Option<&Member>, Error> {
        match request.instance_id {
            Some(instance_id) if request.member_id.is_empty() => Ok(self.with_instance_id(instance_id)),
            None if request.member_id.len() <= 2 * limits::TEXT_BYTES
                && !self.members.contains_key(request.member_id) =>
            {
                Ok(None)
            }
            instance_id => self.classic_member(request.member_id, instance_id).map(Some),
        }
    }

    /// The classic members must have a protocol in common, so that the group can become classic again. Returns the
    /// member's first protocol, and its subscription.
    fn check_protocols<'a>(
        &self,
        request: &Join<'a>,
        before: Option<&Member>,
    ) -> Result<(&'a str, Subscription<'a>), Error> {
        let others = self.members.values().filter(|other| before.is_none_or(|before| before.id != other.id));
        let others = others.filter_map(|other| other.profile.classic.as_ref());
        let is_shared = |name| others.clone().all(|other| other.metadata(name).is_some());
        let fits = request.protocol_type == CONSUMER
            && request.protocols.len() <= limits::PROTOCOLS
            && request.protocols.iter().any(|protocol| is_shared(protocol.name));
        let first = request.protocols.first().filter(|_| fits);
        let read = first.and_then(|first| Some((first.name, Subscription::read(first.metadata).ok()?)));
        read.ok_or(Error::InconsistentGroupProtocol)
    }

    pub(crate) fn sync(
        &mut self,
        cx: &mut Context<'_>,
        catalog: &dyn Catalog,
        request: &Sync<'_>,
    ) -> Result<Synced, Error> {
        let member = self.in_generation(request.member_id, request.instance_id, request.generation)?;
        let (protocol, _) = member.first_protocol().ok_or(Error::InconsistentGroupProtocol)?;
        if request.protocol_type.is_some_and(|it| it != CONSUMER)
            || request.protocol.is_some_and(|it| *it != **protocol)
        {
            return Err(Error::InconsistentGroupProtocol);
        }
        let assignment = member.classic_assignment(catalog, &without_epochs(&member.current.assigned));
        let synced = Synced { protocol_type: CONSUMER.into(), protocol: protocol.clone(), assignment };
        self.touch(cx, request.member_id);
        Ok(synced)
    }

    pub(crate) fn classic_heartbeat(&mut self, cx: &mut Context<'_>, request: &Heartbeat<'_>) -> Result<(), Error> {
        let Member { current, target, .. } =
            self.in_generation(request.member_id, request.instance_id, request.generation)?;
        let can_take = |place| current.held_since(place).is_none() && self.is_free(place, current);
        // A join also turns a group of classic members into a classic group.
        let must_join = self.is_due_to_be_classic()
            || current.member_epoch < self.group_epoch()
            || current.state == MemberState::Unrevoked
            || (current.state == MemberState::Unreleased && places(target).any(can_take));
        self.touch(cx, request.member_id);
        let Some(member) = self.members.get_mut(request.member_id).filter(|_| must_join) else { return Ok(()) };
        member.due = member.due.or_else(|| Some((member.rebalance_deadline(cx), Missed::Join)));
        Err(Error::RebalanceInProgress)
    }

    fn in_generation(&self, member_id: &str, instance_id: Option<&str>, generation: i32) -> Result<&Member, Error> {
        let member = self.classic_member(member_id, instance_id)?;
        if member.current.member_epoch == generation { Ok(member) } else { Err(Error::IllegalGeneration) }
    }

    fn classic_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<&Member, Error> {
        let member = self.member(member_id, instance_id)?;
        if member.is_classic() { Ok(member) } else { Err(Error::UnknownMemberId) }
    }
}

impl Member {
    fn first_protocol(&self) -> Option<&(Arc<str>, Bytes)> {
        self.profile.classic.as_ref()?.protocols.first()
    }

    /// Encodes partitions in the version of the member's subscription.
    pub(super) fn classic_assignment(&self, catalog: &dyn Catalog, assignment: &Assignment) -> Bytes {
        let subscription = self.first_protocol().and_then(|(_, metadata)| Subscription::read(metadata).ok());
        subscription::assignment(subscription.map_or(0, |it| it.version), &named(catalog, assignment))
    }
}

impl ClassicProfile {
    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| **name == *protocol).map(|(_, metadata)| metadata)
    }
}

fn profile(request: &Join<'_>, subscription: &Subscription<'_>) -> Profile {
    let Join { session_timeout_ms, rebalance_timeout_ms, .. } = *request;
    let protocols = request.protocols.iter().map(|it| (it.name.into(), Bytes::copy_from_slice(it.metadata)));
    Profile {
        instance_id: request.instance_id.map(Arc::from),
        client_id: request.client_id.into(),
        client_host: request.client_host.into(),
        rebalance_timeout_ms: if rebalance_timeout_ms < 0 { session_timeout_ms } else { rebalance_timeout_ms },
        classic: Some(ClassicProfile { session_timeout_ms, protocols: protocols.collect() }),
        ..subscribing(subscription)
    }
}

/// The part of a classic member's profile that is in its subscription.
pub(super) fn subscribing(subscription: &Subscription<'_>) -> Profile {
    let topics = subscription.topics.iter().copied().map(Arc::from).collect();
    Profile { topics, rack_id: subscription.rack_id.map(Arc::from), ..Profile::default() }
}

/// Leaves out the partitions that do not exist.
pub(super) fn by_id(catalog: &dyn Catalog, topics: &Partitions<'_>) -> Assignment {
    let mut assignment = Assignment::new();
    for (name, partitions) in topics {
        let Some((id, count)) = catalog.topic(name) else { continue };
        for partition in partitions.iter().filter(|partition| (0..count).contains(*partition)) {
            assignment.entry(id).or_default().insert(*partition);
        }
    }
    assignment
}
