//! The addresses of the other brokers, and how this broker introduces itself to them.
//!
//! *Which core*: metadata.
//! *Invariants*: a member is dialed at the address with which it has introduced itself, or else registered. If DNS has
//! led to the broker, that address is tried first, and so is the address that `--peers` has for an initial voter.
//! Until a member has been reached in this way, its address in `--peers` is tried too: the stored ones are all wrong
//! after a whole cluster has moved. A restored copy prefers `--peers` to the addresses that it was copied with.
//!
//! Two stored addresses are left out if `--peers` names the member, because in a copy of a cluster they lead to the
//! original: an address from before a restore, and that of a fenced initial voter. Such a member is found when it
//! connects and tells its address. Every address of a host name is tried.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use metadata::image::PeerAddress;
use model::BrokerId;
use net::stream::Net;
use runtime::Rt;
use uuid::Uuid;

use super::Discovery;
use crate::peer::hello::{HELLO_BYTES_MAX, Hello, Introduction, PEER_FORMAT, Purpose, Welcome};
use crate::peer::status::NodeStatus;
use crate::peer::supported::Supported;
use crate::peer::{Connection, DialError, Dialer, Local, PeerTls};

/// When a learnt address is tried, if `--peers` has one for the same broker.
#[derive(Clone, Copy)]
pub(super) enum Rank {
    First,
    Second,
    Never,
}

pub struct Peers {
    pub rt: Rt,
    pub(super) dialer: Dialer,
    pub local: Local,
    /// The peer listeners that `--peers` names.
    pub listed: BTreeMap<BrokerId, PeerAddress>,
    /// `None` unless `--peers` has a name for SRV records.
    pub(super) discovery: Option<Rc<Discovery>>,
    /// Those of other members.
    learnt: RefCell<BTreeMap<BrokerId, PeerAddress>>,
    /// The addresses that are tried last. One at which its broker answers becomes the known address.
    fallbacks: RefCell<BTreeMap<BrokerId, PeerAddress>>,
    /// The members that have answered at their known addresses. `--peers` may have an outdated one, and waiting for
    /// that would delay every dial.
    reached: RefCell<BTreeSet<BrokerId>>,
    /// `None` until this broker is a member.
    introduction: RefCell<Option<Introduction>>,
}

impl Peers {
    pub fn new(rt: Rt, net: Net, local: Local, listed: BTreeMap<BrokerId, PeerAddress>) -> Peers {
        let dialer = Dialer::plain(net);
        Peers {
            rt,
            dialer,
            local,
            listed,
            discovery: None,
            learnt: RefCell::default(),
            fallbacks: RefCell::default(),
            reached: RefCell::default(),
            introduction: RefCell::default(),
        }
    }

    #[must_use]
    pub fn with_discovery(self, discovery: Option<Rc<Discovery>>) -> Peers {
        Peers { discovery, ..self }
    }

    #[must_use]
    pub fn with_tls(mut self, tls: Option<PeerTls>) -> Peers {
        self.dialer.tls = tls;
        self
    }

    /// The other brokers that `--peers` names or leads to.
    pub(super) fn others(&self) -> BTreeSet<BrokerId> {
        self.listed.keys().copied().chain(self.discovery.iter().flat_map(|it| it.nodes())).collect()
    }

    /// Sets this broker's raft id, and the address of its peer listener.
    #[must_use]
    pub fn as_member(self, raft_id: u64, PeerAddress { host, port }: PeerAddress) -> Peers {
        self.introduction.replace(Some(Introduction {
            raft_id,
            host,
            port: port.into(),
            is_bound: false,
            process_id: 0,
        }));
        self
    }

    pub(super) fn set_process_id(&self, process_id: u64) {
        self.introduction.borrow_mut().iter_mut().for_each(|introduction| introduction.process_id = process_id);
    }

    /// This broker's image has its data directory.
    pub(super) fn on_bound(&self) {
        self.introduction.borrow_mut().iter_mut().for_each(|introduction| introduction.is_bound = true);
    }

    pub(super) fn learn(&self, node: BrokerId, rank: Rank, address: &PeerAddress) {
        let addresses = match if self.listed.contains_key(&node) { rank } else { Rank::First } {
            Rank::First => {
                self.fallbacks.borrow_mut().remove(&node);
                &self.learnt
            }
            Rank::Second => &self.fallbacks,
            Rank::Never => return,
        };
        addresses.borrow_mut().insert(node, address.clone());
    }

    /// Connects to a peer.
    ///
    /// # Errors
    /// See [`DialError`].
    pub async fn dial(&self, to: BrokerId, purpose: Purpose, frame_bytes_max: usize) -> Result<Connection, DialError> {
        let found = self.discovery.as_ref().and_then(|discovery| discovery.address_of(to));
        let listed = self.listed.get(&to).filter(|_| !self.reached.borrow().contains(&to));
        let (known, mut addresses) = (self.known_address(to), Vec::new());
        let fallback = self.fallbacks.borrow().get(&to).cloned();
        for address in [found.as_ref(), known.as_ref(), listed, fallback.as_ref()].into_iter().flatten() {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let mut failure = None;
        for address in addresses {
            match self.dial_at(address, to, purpose, frame_bytes_max).await {
                outcome @ (Ok(_) | Err(DialError::Dismissed(_))) => {
                    if Some(address) == known.as_ref() {
                        self.reached.borrow_mut().insert(to);
                    } else if Some(address) == self.fallbacks.borrow().get(&to) {
                        self.learnt.borrow_mut().insert(to, address.clone());
                    }
                    return outcome;
                }
                // A refusal fences the broker at once, so it counts only if every address refuses.
                Err(error) => failure = failure.filter(|it| !matches!(it, DialError::NobodyListens)).or(Some(error)),
            }
        }
        self.discovery.iter().for_each(|discovery| discovery.on_missed());
        Err(failure.unwrap_or(DialError::Unknown(to)))
    }

    pub(super) fn known_address(&self, node: BrokerId) -> Option<PeerAddress> {
        self.learnt.borrow().get(&node).or(self.listed.get(&node)).cloned()
    }

    /// The id of the data directory of the process that answers as broker `node`, at the address that the cluster or
    /// the operator has for it. DNS would also lead to a process with a mistyped id.
    ///
    /// # Errors
    /// See [`DialError`].
    pub async fn directory_of(&self, node: BrokerId) -> Result<Uuid, DialError> {
        Ok(self.welcome_of(node).await?.directory_id)
    }

    /// The answer of the process that [`Peers::directory_of`] asks.
    pub(super) async fn welcome_of(&self, node: BrokerId) -> Result<Welcome, DialError> {
        let address = self.known_address(node).ok_or(DialError::Unknown(node))?;
        Ok(self.dial_at(&address, node, Purpose::Bootstrap, HELLO_BYTES_MAX).await?.peer)
    }

    /// The status of the first peer that answers as a member of this cluster, and has caught up with a controller.
    pub async fn current_status(&self, cluster_id: &str) -> Option<NodeStatus> {
        let ask = |node| self.dial(node, Purpose::Bootstrap, HELLO_BYTES_MAX);
        let mut answers: FuturesUnordered<_> = self.others().into_iter().map(ask).collect();
        while let Some(answer) = answers.next().await {
            if let Ok(Connection { peer: Welcome { cluster_id: Some(theirs), status: Some(status), .. }, .. }) = answer
                && theirs == cluster_id
                && status.has_controller
            {
                return Some(*status);
            }
        }
        None
    }

    pub(super) async fn dial_at(
        &self,
        address: &PeerAddress,
        to: BrokerId,
        purpose: Purpose,
        frame_bytes_max: usize,
    ) -> Result<Connection, DialError> {
        let hello = Hello {
            format: PEER_FORMAT,
            cluster_id: self.local.cluster_id.clone(),
            node: self.local.node,
            directory_id: self.local.directory_id,
            broker_epoch: None,
            to,
            purpose,
            supports: Supported { memory_bytes: Some(self.rt.memory_bytes()), ..self.local.supports() },
            introduction: self.introduction.borrow().clone().filter(|_| purpose == Purpose::Raft),
        };
        self.dialer.dial(&self.rt, (&address.host, address.port), &hello, frame_bytes_max).await
    }
}
