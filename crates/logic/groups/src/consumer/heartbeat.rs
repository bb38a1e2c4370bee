//! ConsumerGroupHeartbeat: the one request with which a member joins, stays, gets its partitions and leaves.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::advance::Draft;
use super::member::{Member, places, without_epochs};
use super::{AWAY, Batch, Group, Surroundings};
use crate::assignor::Assignor;
use crate::context::Context;
use crate::membership::{self, JOIN_EPOCH, LEAVE_EPOCH};
use crate::record::consumer::{Change, Current, Held, MemberState, Profile};
use crate::{ConsumerBeat, ConsumerHeartbeat, Error, GroupConfig, Refusal, limits};

/// The checks that need no group.
pub(crate) fn validate(request: &ConsumerHeartbeat<'_>) -> Result<(), Refusal> {
    let ConsumerHeartbeat { group_id, member_id, member_epoch, instance_id, rack_id, regex, assignor, .. } = *request;
    let joins = member_epoch == JOIN_EPOCH;
    // librdkafka sends this if it subscribes just after it has left. Kafka's INVALID_REQUEST ends the consumer; after this
    // error it joins properly.
    if joins && request.rebalance_timeout_ms < 0 && request.owned.is_none() && request.topics.is_some() {
        return Err(Error::FencedMemberEpoch.into());
    }
    let texts = [group_id, member_id, request.client_id, request.client_host, request.fresh_uuid]
        .into_iter()
        .chain([instance_id, rack_id, assignor].into_iter().flatten())
        .chain(request.topics.iter().flatten().copied());
    membership::refuse_first_fault(&[
        (group_id.is_empty(), "the group id is empty"),
        (member_id.is_empty() && (request.must_name_member || !joins), "the member id is empty"),
        (instance_id == Some(""), "the instance id is empty"),
        membership::check_lengths(texts),
        (member_epoch < AWAY, "the member epoch is below -2"),
        (member_epoch == AWAY && instance_id.is_none(), "only a member with an instance id can leave with epoch -2"),
        (joins && request.rebalance_timeout_ms < 0, "a member that joins must send its rebalance timeout"),
        (joins && request.topics.is_none() && regex.is_none(), "a member that joins must send topics or an expression"),
        (
            joins && request.owned.as_ref().is_none_or(|owned| places(owned).next().is_some()),
            "a member that joins must send an empty list of partitions",
        ),
    ])?;
    if assignor.is_some_and(|name| Assignor::named(name).is_none()) {
        return Err(Refusal::new(Error::UnsupportedAssignor, "the assignor is unknown: use uniform or range"));
    }
    Ok(())
}

impl Group {
    pub(crate) fn heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        around: Surroundings<'_>,
        request: &ConsumerHeartbeat<'_>,
        config: &GroupConfig,
        batch: &mut Batch,
    ) -> Result<ConsumerBeat, Refusal> {
        let mut draft = match request.member_epoch {
            LEAVE_EPOCH | AWAY => return Ok(self.depart(cx, request, batch)?),
            JOIN_EPOCH => self.joining(request)?,
            _ => Draft::new(request.member_id, Some(self.staying(request)?)),
        };
        update(&mut draft.member.profile, request);
        self.advance(cx, around, &mut draft, request.owned.as_ref(), batch)?;
        let Member { id, current, .. } = draft.member;
        // A client sends all fields after an error, when it may have missed an assignment.
        let is_full = request.rebalance_timeout_ms >= 0
            && (request.topics.is_some() || request.regex.is_some())
            && request.owned.is_some();
        let is_news = request.member_epoch != current.member_epoch
            || draft
                .before
                .is_none_or(|before| before.current != current && before.current.assigned != current.assigned);
        Ok(ConsumerBeat {
            member_id: id,
            member_epoch: current.member_epoch,
            heartbeat_interval_ms: self.interval_ms(config, batch),
            assignment: (is_full || is_news).then(|| without_epochs(&current.assigned)),
        })
    }

    /// While partitions move, members come back sooner: each move waits for a heartbeat of the old owner, and then for
    /// one of the new.
    fn interval_ms(&self, config: &GroupConfig, batch: &Batch) -> i32 {
        let is_quiet = batch.records.is_empty()
            && self.group_epoch() <= self.assignment_epoch()
            && self.stable_in(self.assignment_epoch()) + self.stable_in(AWAY) == self.members.len();
        // At most about one heartbeat of the group in each millisecond.
        let short_ms = i32::try_from(self.members.len()).unwrap_or(i32::MAX).max(limits::SHORT_HEARTBEAT_MS);
        if is_quiet { config.heartbeat_interval_ms } else { config.heartbeat_interval_ms.min(short_ms) }
    }

    fn joining(&self, request: &ConsumerHeartbeat<'_>) -> Result<Draft, Refusal> {
        let member_id = if request.member_id.is_empty() { request.fresh_uuid } else { request.member_id };
        let known = self.members.get(member_id);
        let holder = request.instance_id.and_then(|instance_id| self.with_instance_id(instance_id));
        let Some(holder) = holder.filter(|holder| *holder.id != *member_id) else {
            return Ok(Draft::new(member_id, known));
        };
        if known.is_some() || !(holder.is_classic() || holder.current.member_epoch == AWAY) {
            return Err(Refusal::new(
                Error::UnreleasedInstanceId,
                "another member has this instance id, and has not left",
            ));
        }
        Ok(Draft::new(member_id, Some(holder)))
    }

    fn staying(&self, request: &ConsumerHeartbeat<'_>) -> Result<&Member, Error> {
        let member = self.sender(request)?;
        let current = &member.current;
        let is_assigned =
            |(topic, partition)| current.assigned.get(&topic).is_some_and(|it| it.contains_key(&partition));
        let has_missed_response = request.member_epoch == current.previous_epoch
            && request.member_epoch < current.member_epoch
            && request.owned.as_ref().is_some_and(|owned| places(owned).all(is_assigned));
        if request.member_epoch == current.member_epoch || has_missed_response {
            Ok(member)
        } else {
            Err(Error::FencedMemberEpoch)
        }
    }

    fn sender(&self, request: &ConsumerHeartbeat<'_>) -> Result<&Member, Error> {
        let member = self.member(request.member_id, request.instance_id)?;
        if member.is_classic() { Err(Error::UnknownMemberId) } else { Ok(member) }
    }

    /// A static member that will return keeps its assigned partitions for one session.
    fn depart(
        &mut self,
        cx: &mut Context<'_>,
        request: &ConsumerHeartbeat<'_>,
        batch: &mut Batch,
    ) -> Result<ConsumerBeat, Error> {
        let member = self.sender(request)?;
        let member_id = member.id.clone();
        if request.member_epoch == LEAVE_EPOCH {
            self.remove(cx.now, &[member], batch);
        } else if member.current.member_epoch != AWAY {
            let away = Current {
                member_epoch: AWAY,
                previous_epoch: member.current.member_epoch,
                state: MemberState::Stable,
                assigned: member.current.assigned.clone(),
                revoking: Held::new(),
            };
            batch.push(&Change::Current(&member_id, Some(Arc::new(away))));
            self.touch(cx, &member_id);
        }
        Ok(membership::leave_response(member_id, request.member_epoch))
    }
}

/// Applies the fields that the request has. A join has them all: there, a missing field is an empty one.
fn update(profile: &mut Arc<Profile>, request: &ConsumerHeartbeat<'_>) {
    let ConsumerHeartbeat { instance_id, rack_id, regex, assignor, .. } = *request;
    let is_bare =
        [rack_id, regex, assignor] == [None; 3] && request.topics.is_none() && request.rebalance_timeout_ms < 0;
    if is_bare && *profile.client_id == *request.client_id && *profile.client_host == *request.client_host {
        return;
    }
    let old = if request.member_epoch == JOIN_EPOCH { Profile::default() } else { Profile::clone(profile) };
    let text = |new: Option<&str>, old| new.map_or(old, |new| (!new.is_empty()).then(|| new.into()));
    let names = |names: &Vec<&str>| names.iter().copied().map(Arc::from).collect::<BTreeSet<_>>();
    *profile = Arc::new(Profile {
        instance_id: text(instance_id, old.instance_id),
        rack_id: text(rack_id, old.rack_id),
        client_id: request.client_id.into(),
        client_host: request.client_host.into(),
        topics: request.topics.as_ref().map_or(old.topics, names),
        regex: text(regex, old.regex),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms)
            .filter(|ms| *ms >= 0)
            .unwrap_or(old.rebalance_timeout_ms),
        assignor: text(assignor, old.assignor),
        classic: None,
    });
}
