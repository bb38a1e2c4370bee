//! Finds brokers through the SRV records of a name. The records have no broker ids, so each target is asked for its id.
//!
//! *Which core*: metadata.
//! *Invariants*: DNS only says where brokers are: it never adds or removes a member. While lookups fail, the last answer
//! stays. A cluster is created only from an answer whose targets have all replied.
//! *Not here*: the lookups (`net::dns`), which address is dialed (`peers`), creating the cluster (`bootstrap`).
//!
//! `--peers` may combine one `srv:NAME` with fixed entries. A broker looks up the name every 30 seconds, and every
//! second while it misses a peer. It ignores the records' priorities, weights and times to live. All addresses and
//! ports may change at once.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use metadata::image::PeerAddress;
use metadata::limits::MEMBERS_MAX;
use model::BrokerId;

use super::Peers;
use crate::peer::hello::{ANY_BROKER, HELLO_BYTES_MAX, Purpose};

/// The time between two lookups while a peer is missing, and otherwise.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

pub struct Discovery {
    name: String,
    /// How many brokers a new cluster needs; those with the lowest ids vote.
    initial_voters: usize,
    census: RefCell<Census>,
    /// Whether a peer was missed since the last lookup.
    is_wanted: Cell<bool>,
}

/// The result of a lookup, and of asking its targets.
#[derive(Default)]
struct Census {
    /// The other brokers that have replied.
    found: BTreeMap<BrokerId, PeerAddress>,
    /// Why the other targets do not count; `None` before the first lookup has ended.
    faults: Option<Vec<String>>,
    lookup_error: Option<String>,
}

impl Discovery {
    pub fn new(name: String, initial_voters: usize) -> Rc<Discovery> {
        Rc::new(Discovery { name, initial_voters, census: RefCell::default(), is_wanted: Cell::new(false) })
    }

    /// Follows the records for as long as the process runs. This broker's peer listener must be open.
    pub async fn run(self: Rc<Self>, peers: Rc<Peers>) {
        let mut targets = Vec::new();
        loop {
            let lookup_error = peers.dialer.net.lookup_service(&self.name).await.map(|found| targets = found).err();
            let lookup_error = lookup_error.map(|error| error.to_string());
            let addresses =
                targets.iter().take(MEMBERS_MAX).map(|(host, port)| PeerAddress { host: host.clone(), port: *port });
            let census = Census { lookup_error, ..Census::of(&peers, addresses.collect()).await };
            self.report(&census);
            self.census.replace(census);
            let due = peers.rt.now().after(PAUSE_MAX);
            loop {
                peers.rt.sleep(PAUSE_MIN).await;
                if self.is_wanted.take() || peers.rt.now() >= due {
                    break;
                }
            }
        }
    }

    fn report(&self, census: &Census) {
        let before = self.census.borrow();
        if let Some(error) = census.lookup_error.as_ref().filter(|_| before.lookup_error.is_none()) {
            tracing::warn!("{error}. Until that works, only known addresses are dialed (--peers, --dns-server)");
        }
        for (node, at) in census.found.iter().filter(|(node, at)| before.found.get(node) != Some(at)) {
            tracing::info!("{} leads to broker {} at {}:{}", self.name, node.0, at.host, at.port);
        }
    }

    /// Makes the next lookup come soon.
    pub(super) fn on_missed(&self) {
        self.is_wanted.set(true);
    }

    pub(super) fn address_of(&self, node: BrokerId) -> Option<PeerAddress> {
        self.census.borrow().found.get(&node).cloned()
    }

    pub(super) fn nodes(&self) -> Vec<BrokerId> {
        self.census.borrow().found.keys().copied().collect()
    }

    /// The voters of a new cluster among `known`, which are all brokers that this one knows of.
    ///
    /// # Errors
    /// The answer may be partial. The text says what is missing.
    pub(super) fn voters(&self, known: &BTreeSet<BrokerId>) -> Result<Vec<BrokerId>, String> {
        let (Discovery { name, initial_voters, .. }, census) = (self, self.census.borrow());
        match (census.faults.as_deref(), &census.lookup_error) {
            (None, _) => Err(format!("{name} is being looked up")),
            (Some([fault, ..]), _) => Err(format!("all targets of {name} must reply: {fault}")),
            _ if known.len() >= *initial_voters => Ok(known.iter().copied().take(*initial_voters).collect()),
            (_, Some(error)) => Err(error.clone()),
            (_, None) => Err(format!(
                "{name} leads to {} of the {initial_voters} brokers that a new cluster needs (--initial-voters)",
                known.len()
            )),
        }
    }
}

impl Census {
    async fn of(peers: &Peers, targets: Vec<PeerAddress>) -> Census {
        let asked = targets.iter().map(|target| peers.dial_at(target, ANY_BROKER, Purpose::Bootstrap, HELLO_BYTES_MAX));
        let (mut found, mut faults) = (BTreeMap::new(), Vec::new());
        let mut directories = BTreeMap::from([(peers.local.node, peers.local.directory_id)]);
        for (target, reply) in targets.iter().zip(join_all(asked).await) {
            let PeerAddress { host, port } = target;
            match reply.map(|connection| connection.peer) {
                Err(error) => faults.push(format!("no broker at {host}:{port}, which must be a --raft-addr: {error}")),
                Ok(peer) if *directories.entry(peer.node).or_insert(peer.directory_id) != peer.directory_id => {
                    faults.push(format!("{host}:{port} is a second broker {}: check --node-id", peer.node.0));
                }
                Ok(peer) if peer.node == peers.local.node => {}
                Ok(peer) => _ = found.insert(peer.node, target.clone()),
            }
        }
        Census { found, faults: Some(faults), lookup_error: None }
    }
}
