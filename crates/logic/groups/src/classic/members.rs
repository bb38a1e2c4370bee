//! The members of a group, by id.

use std::sync::Arc;

use bytes::Bytes;

use crate::record::MemberValue;
use crate::{Error, Join, Ticket};

/// A request whose response is delayed until the other members are ready. Each member has at most one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Parked {
    #[default]
    None,
    /// A JoinGroup, while the group prepares a rebalance.
    Join(Ticket),
    /// A SyncGroup, until the assignment is replicated.
    Sync(Ticket),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberProtocol {
    pub(crate) name: Arc<str>,
    pub(crate) metadata: Bytes,
}

/// A member of a group. The fields up to `assignment` are in the log; the others are lost when the leadership ends.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// In the member's order of preference. The log stores only the protocol that the group selected.
    pub(crate) protocols: Vec<MemberProtocol>,
    pub(crate) assignment: Bytes,

    pub(crate) parked: Parked,
    /// The member's first join has not been answered yet.
    pub(crate) is_new: bool,
    /// The member was told the current generation, but has not asked for its assignment yet.
    pub(crate) must_sync: bool,
    /// When the member's session ends. Does not apply while a request is parked, unless the member is new.
    pub(crate) session_deadline: u64,
}

impl Member {
    pub(crate) fn new(id: Arc<str>, request: &Join<'_>) -> Member {
        let mut member = Member {
            id,
            instance_id: request.instance_id.map(Arc::from),
            client_id: request.client_id.into(),
            client_host: request.client_host.into(),
            rebalance_timeout_ms: 0,
            session_timeout_ms: 0,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            parked: Parked::None,
            is_new: true,
            must_sync: false,
            session_deadline: u64::MAX,
        };
        member.update(request);
        member
    }

    /// Updates the timeouts and protocols when the member rejoins.
    pub(crate) fn update(&mut self, request: &Join<'_>) {
        let is_unset = request.rebalance_timeout_ms < 0;
        self.session_timeout_ms = request.session_timeout_ms;
        self.rebalance_timeout_ms = if is_unset { request.session_timeout_ms } else { request.rebalance_timeout_ms };
        if !self.has_protocols(request) {
            self.protocols = protocols_of(request);
        }
    }

    /// Rebuilds a member from `value`, a part of `record`. `previous` supplies the state that the log does not store: the
    /// member's other protocols, its parked request and its deadline.
    pub(crate) fn replay(
        value: &MemberValue<'_>,
        record: &Bytes,
        protocol: &Arc<str>,
        previous: Option<Member>,
    ) -> Member {
        let previous =
            previous.map(|member| (member.protocols, member.parked, member.must_sync, member.session_deadline));
        let (mut protocols, parked, must_sync, session_deadline) =
            previous.unwrap_or((vec![], Parked::None, false, u64::MAX));
        let selected = MemberProtocol { name: protocol.clone(), metadata: record.slice_ref(value.subscription) };
        match protocols.iter_mut().find(|known| **known == selected) {
            // They are equal, but the old one may keep an older record in memory.
            Some(known) => *known = selected,
            None => protocols = vec![selected],
        }
        Member {
            id: value.member_id.into(),
            instance_id: value.instance_id.map(Arc::from),
            client_id: value.client_id.into(),
            client_host: value.client_host.into(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            session_timeout_ms: value.session_timeout_ms,
            protocols,
            assignment: record.slice_ref(value.assignment),
            parked,
            is_new: false,
            must_sync,
            session_deadline,
        }
    }

    /// The member's part of the group's record.
    pub(crate) fn value<'a>(&'a self, protocol: &str, assignment: &'a [u8]) -> MemberValue<'a> {
        MemberValue {
            member_id: &self.id,
            instance_id: self.instance_id.as_deref(),
            client_id: &self.client_id,
            client_host: &self.client_host,
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: self.protocol(protocol).map_or(&[], |known| &known.metadata),
            assignment,
        }
    }

    /// Whether the request has the same protocols, with the same metadata.
    pub(crate) fn has_protocols(&self, request: &Join<'_>) -> bool {
        let pairs = self.protocols.iter().zip(&request.protocols);
        self.protocols.len() == request.protocols.len()
            && pairs.into_iter().all(|(known, asked)| &*known.name == asked.name && known.metadata == asked.metadata)
    }

    /// The member's metadata for a protocol; empty if the member does not support it.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        self.protocol(protocol).map_or(Bytes::new(), |known| known.metadata.clone())
    }

    fn protocol(&self, name: &str) -> Option<&MemberProtocol> {
        self.protocols.iter().find(|known| &*known.name == name)
    }

    pub(crate) fn has_joined(&self) -> bool {
        matches!(self.parked, Parked::Join(_))
    }

    /// The time at which the member is removed unless it sends a request first.
    pub(crate) fn deadline(&self) -> u64 {
        if self.parked == Parked::None || self.is_new { self.session_deadline } else { u64::MAX }
    }

    /// Size of the member's strings and subscriptions.
    pub(crate) fn bytes(&self) -> usize {
        let instance_id = self.instance_id.as_deref().map_or(0, str::len);
        let texts = self.id.len() + self.client_id.len() + self.client_host.len() + instance_id;
        texts + self.protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum::<usize>()
    }
}

pub(crate) fn protocols_of(request: &Join<'_>) -> Vec<MemberProtocol> {
    let protocols = request.protocols.iter();
    protocols
        .map(|protocol| MemberProtocol {
            name: protocol.name.into(),
            metadata: Bytes::copy_from_slice(protocol.metadata),
        })
        .collect()
}

/// All members of a group, sorted by id. This is a vector because most groups are small, and a tree would use several
/// times as much memory.
#[derive(Debug, Default)]
pub(crate) struct Members {
    #[allow(clippy::vec_box, reason = "an insert or a removal moves only pointers")]
    by_id: Vec<Box<Member>>,
}

impl Members {
    /// Returns `Ok` with the member's index, or `Err` with the index at which to insert it.
    fn place(&self, id: &str) -> Result<usize, usize> {
        self.by_id.binary_search_by(|member| (*member.id).cmp(id))
    }

    pub(crate) fn insert(&mut self, member: Member) {
        match self.place(&member.id) {
            Ok(place) => *self.by_id[place] = member,
            // An insert would make room for four, but most groups have one member.
            Err(_) if self.by_id.is_empty() => self.by_id = vec![Box::new(member)],
            Err(place) => self.by_id.insert(place, Box::new(member)),
        }
    }

    pub(crate) fn remove(&mut self, id: &str) -> Option<Member> {
        self.place(id).ok().map(|place| *self.by_id.remove(place))
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&Member) -> bool) {
        self.by_id.retain(|member| keep(member));
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Member> {
        self.place(id).ok().map(|place| &*self.by_id[place])
    }

    pub(crate) fn get_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.place(id).ok().map(|place| &mut *self.by_id[place])
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> + Clone {
        self.by_id.iter().map(|member| &**member)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.by_id.iter_mut().map(|member| &mut **member)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn with_instance_id(&self, instance_id: &str) -> Option<&Member> {
        self.iter().find(|member| member.instance_id.as_deref() == Some(instance_id))
    }

    /// Checks that the member exists and, if `instance_id` is given, that the member holds it.
    pub(crate) fn check(&self, id: &str, instance_id: Option<&str>) -> Result<&Member, Error> {
        match (self.get(id), instance_id) {
            (Some(member), None) => Ok(member),
            (Some(member), Some(_)) if member.instance_id.as_deref() == instance_id => Ok(member),
            (_, Some(instance_id)) if self.with_instance_id(instance_id).is_some() => Err(Error::FencedInstanceId),
            _ => Err(Error::UnknownMemberId),
        }
    }

    /// Total size of all members' strings and metadata.
    pub(crate) fn bytes(&self) -> usize {
        self.iter().map(Member::bytes).sum()
    }

    /// Whether at least one of `protocols` is supported by every member.
    pub(crate) fn support_one_of<'a>(&self, mut protocols: impl Iterator<Item = &'a str>) -> bool {
        protocols.any(|name| self.iter().all(|member| supports(&member.protocols, name)))
    }

    /// Selects the protocol that most members prefer, among those that all members support. In a tie, the name that
    /// sorts first wins. `replaced` overrides the protocols of one member.
    pub(crate) fn preferred_protocol(&self, replaced: Option<(&str, &[MemberProtocol])>) -> Option<Arc<str>> {
        let lists = self.iter().map(|member| match replaced {
            Some((id, protocols)) if *id == *member.id => protocols,
            _ => member.protocols.as_slice(),
        });
        let mut candidates: Vec<(&Arc<str>, usize)> =
            lists.clone().next()?.iter().map(|known| (&known.name, 0)).collect();
        candidates.retain(|(name, _)| lists.clone().all(|list| supports(list, name)));
        candidates.sort();
        for list in lists {
            let vote = list.iter().find_map(|known| candidates.iter().position(|(name, _)| **name == known.name));
            if let Some(vote) = vote {
                candidates[vote].1 += 1;
            }
        }
        let most = candidates.iter().map(|(_, votes)| *votes).max()?;
        candidates.iter().find(|(_, votes)| *votes == most).map(|(name, _)| (*name).clone())
    }
}

fn supports(protocols: &[MemberProtocol], name: &str) -> bool {
    protocols.iter().any(|known| &*known.name == name)
}
