//! Keeps clients' certificates off the peer port, unless `peer.ssl.allowed.names` does that.
//!
//! *Invariants*: each handshake with a peer asks the trust stores that the listeners for clients use at that moment.
//! *Why at the handshake*: two trust stores do not show that one's CA is below the other's; only a whole chain does.
//!
//! * The broker refuses trust stores for clients and for peers that share a CA. It also refuses the stores if one
//!   holds the issuer of a certificate in the other.
//! * At each handshake, the broker refuses a peer that a client listener would accept. It also refuses a peer whose
//!   chain includes a key that a client listener trusts.
//! * If the broker's own peer certificate fails the handshake rule, the broker logs an error. It then accepts such
//!   certificates only for its own host and the hosts in `peers`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use webpki::KeyUsage;

use crate::chain::{Chain, Path};
use crate::flaw::{Flaw, FlawKind};
use crate::refusal::refused;
use crate::trust::Trusted;

const REMEDY: &str = "name the brokers in peer.ssl.allowed.names, or give them a CA of their own";

/// The trust stores that are in use.
#[derive(Debug, Default)]
pub(crate) struct Boundary(Mutex<Sides>);

#[derive(Clone, Debug, Default)]
struct Sides {
    /// By their listeners.
    clients: BTreeMap<String, Arc<Trusted>>,
    peers: Option<Arc<Peers>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Side {
    Clients(String, Arc<Trusted>),
    Peers(Arc<Peers>),
}

#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) trusted: Arc<Trusted>,
    /// This broker's certificate.
    pub(crate) own: Chain,
    /// The hosts of all brokers that the settings name.
    pub(crate) hosts: Vec<String>,
}

impl Boundary {
    fn lock(&self) -> MutexGuard<'_, Sides> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn adopt(&self, side: &Side) {
        self.lock().put(side);
    }

    /// What would be wrong if `side` were in use. A listener is not blamed for what is wrong without its change.
    pub(crate) fn judge(&self, side: &Side, now_ms: i64) -> Option<Flaw> {
        let mut sides = self.lock().clone();
        let earlier = sides.flaw(now_ms).filter(|_| matches!(side, Side::Clients(..))).map(|flaw| flaw.kind);
        sides.put(side);
        sides.flaw(now_ms).filter(|flaw| Some(flaw.kind) != earlier)
    }

    /// Refuses a chain that the peers' trust store has admitted by `path`, if it is a client's.
    pub(crate) fn check(&self, peers: &Peers, chain: &Chain, path: &Path, now_ms: i64) -> Result<(), rustls::Error> {
        let sides = self.lock().clone();
        let Some(listener) = sides.listener_of(peers, chain, path, now_ms) else { return Ok(()) };
        // If the brokers' own certificates are such, refusing them all would break up the cluster. Their hosts then
        // stand in for the allowed names.
        if peers.hosts.iter().any(|host| chain.is_for(host)) && sides.listener_of_own(peers, now_ms).is_some() {
            return Ok(());
        }
        Err(refused(format!("{listener} trusts it too, so it may be a client's; if it is a broker's, {REMEDY}")))
    }
}

impl Sides {
    fn put(&mut self, side: &Side) {
        match side.clone() {
            Side::Clients(listener, trusted) => drop(self.clients.insert(listener, trusted)),
            Side::Peers(peers) => self.peers = Some(peers),
        }
    }

    fn flaw(&self, now_ms: i64) -> Option<Flaw> {
        let peers = self.peers.as_ref()?;
        if let Some((listener, _)) = self.clients.iter().find(|(_, trusted)| trusted.overlaps(&peers.trusted)) {
            return Some(FlawKind::SharedCa.because(format!(
                "the peers trust a CA, and {listener} trusts it too, so a client could pass for a broker; {REMEDY}"
            )));
        }
        Some(FlawKind::AlsoClient.because(format!(
            "{} trusts this broker's certificate for peers too, so only the hosts of --peers tell brokers from \
             clients, and other brokers are refused; {REMEDY}",
            self.listener_of_own(peers, now_ms)?
        )))
    }

    fn listener_of_own(&self, peers: &Peers, now_ms: i64) -> Option<&str> {
        let path = peers.own.verify(&peers.trusted, KeyUsage::client_auth(), now_ms).ok()?;
        self.listener_of(peers, &peers.own, &path, now_ms)
    }

    /// A listener whose clients have such certificates. The other end chooses which issuers it shows. It cannot leave
    /// out those of `path`; for those above, every certificate that this broker knows is tried.
    fn listener_of(&self, peers: &Peers, chain: &Chain, path: &Path, now_ms: i64) -> Option<&str> {
        let on_path = chain.issuers.iter().filter(|it| path.contains(&it.public_key));
        let known = peers.trusted.certificates.iter().chain(&peers.own.issuers).chain(on_path);
        let completed = Chain { leaf: chain.leaf.clone(), issuers: known.cloned().collect() };
        let admits = |trusted: &Trusted| {
            trusted.certificates.iter().any(|it| path.contains(&it.public_key))
                || [chain, &completed].iter().any(|it| it.verify(trusted, KeyUsage::client_auth(), now_ms).is_ok())
        };
        self.clients.iter().find(|(_, trusted)| admits(trusted)).map(|(listener, _)| &**listener)
    }
}
