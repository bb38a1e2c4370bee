//! Bootstrap: how brokers with empty data directories create a cluster, or join the one that their peers belong to.
//!
//! *Which core*: metadata; a broker answers its peers' questions for as long as its process runs.
//! *Invariants*: an initial configuration is chosen once a majority of the named voters, none of which is in a cluster,
//! has accepted it durably; a second one is never chosen (see `acceptor`). A broker that knows which cluster it
//! belongs to never creates one.
//! *Not here*: the metadata log, which begins with the voters of the initial configuration (`raft_log`); how a cluster
//! that exists is joined (`join`, `admission`).
//! *Why* only the reachable broker with the lowest id proposes, after waiting a while for missing brokers: simultaneous
//! proposals only obstruct each other, and a voter that answers now need not be bound to its directory later.

mod acceptor;
mod initial_config;
mod join;
mod voters;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use metadata::controller::{Applicant, MembersError};
use metadata::image::{Member, PeerAddress};
use model::injected::Fault;
use model::kafka_id;
use model::{BrokerId, Monotonic};
use net::peer_frame::{self, PeerFrameReader};
use net::stream::{ReadHalf, WriteHalf};
use runtime::local::Budget;
use runtime::shortage;
use storage::disk::{Disk, DiskError};
use uuid::Uuid;

use super::{Admission, Peers};
use crate::limits;
use crate::node::Node;
use crate::peer::hello::{Hello, Purpose};
use crate::peer::supported::Supported;
use crate::raft_log::origin;
use acceptor::Acceptor;

pub use initial_config::InitialConfig;
use initial_config::{Ballot, BootstrapReply, BootstrapRequest};

/// Name of the acceptor's file in the metadata directory, unchanged since the first release.
const FILE: &str = "founding";
/// Pause between two rounds of questions, in ms; random, so that two brokers do not keep proposing at the same time.
const PAUSE_MS: std::ops::Range<u64> = 50..150;
/// How long a broker waits for missing voters once a majority is reachable. It waits this long again for each reachable
/// broker with a lower id, so that those brokers can propose first.
const PATIENCE: Duration = Duration::from_secs(3);
/// How often a waiting broker logs what it waits for.
const REMINDER: Duration = Duration::from_secs(10);

pub struct Bootstrap {
    disk: Disk,
    path: PathBuf,
    peers: Rc<Peers>,
    may_create: bool,
    pub trusts_partial_answer: Cell<Fault>,
    acceptor: RefCell<Acceptor>,
    /// The largest ballot that another broker has reported.
    seen: Cell<Option<Ballot>>,
    /// Why peers could not be dialed at the last attempt.
    unreached: RefCell<BTreeMap<BrokerId, String>>,
    /// Allows one write of the file at a time.
    writing: Budget,
    /// Set once the node is open.
    admission: OnceCell<Admission>,
}

/// The cluster that a broker has created or joined, and its raft id there.
pub struct Place {
    pub initial: InitialConfig,
    pub raft_id: u64,
}

/// Why a broker can neither create nor join a cluster: the process must exit.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The disk failed, so the broker's promises may not be durable.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The acceptor's file is damaged.
    #[error("{path}: {reason}", path = path.display())]
    Damaged { path: PathBuf, reason: String },
    /// An earlier start has found that the broker runs elsewhere.
    #[error(
        "this data directory is a clone of a broker that was running elsewhere, or was refused as its replacement. To add \
         a broker, use an empty directory and another id. To let this one take the other's place, stop the other for \
         good, and remove {marker}",
        marker = marker.display()
    )]
    Duplicate { marker: PathBuf },
    /// The peers' cluster does not accept this broker.
    #[error("broker {node} cannot join cluster {cluster_id}: {reason}", node = node.0)]
    NoPlace { node: BrokerId, cluster_id: String, reason: String },
    #[error("the peers belong to two clusters, {0} and {1}: --peers must name brokers of one")]
    TwoClusters(String, String),
}

/// A peer's answer, with the peer's id and data directory.
struct PeerReply {
    node: BrokerId,
    directory_id: Uuid,
    answer: BootstrapReply,
}

/// When this broker began to wait, and when it last logged that it is waiting.
#[derive(Default)]
struct Waiting {
    for_missing: Option<Monotonic>,
    told: Option<Monotonic>,
    /// When this broker will next log why it has not been admitted.
    complains: Option<Monotonic>,
}

impl Bootstrap {
    /// Reads this broker's earlier promises from the metadata directory `dir`. `may_create`: whether it may create a
    /// cluster together with its peers.
    ///
    /// # Errors
    /// [`BootstrapError::Disk`], [`BootstrapError::Damaged`] and [`BootstrapError::Duplicate`].
    pub async fn open(
        disk: &Disk,
        dir: &Path,
        peers: Rc<Peers>,
        may_create: bool,
    ) -> Result<Rc<Bootstrap>, BootstrapError> {
        let create = async || disk.create_dir_all(dir).await;
        shortage::wait_out(&peers.rt, "waiting to start", DiskError::is_shortage, create).await?;
        let (path, marker) = (dir.join(FILE), origin::duplicate_path(dir));
        if disk.exists(&marker).await? {
            return Err(BootstrapError::Duplicate { marker });
        }
        let acceptor = match disk.exists(&path).await? {
            false => Acceptor::default(),
            true => Acceptor::from_bytes(&disk.read_small(&path).await?)
                .map_err(|reason| BootstrapError::Damaged { path: path.clone(), reason })?,
        };
        Ok(Rc::new(Bootstrap {
            disk: disk.clone(),
            path,
            peers,
            may_create,
            trusts_partial_answer: Cell::default(),
            acceptor: RefCell::new(acceptor),
            seen: Cell::new(None),
            unreached: RefCell::default(),
            writing: Budget::new(1),
            admission: OnceCell::new(),
        }))
    }

    /// The initial configuration of this broker's cluster, if the broker is in one.
    pub fn initial_config(&self) -> Option<InitialConfig> {
        self.acceptor.borrow().chosen().cloned()
    }

    /// From now on, this broker names the current voters, and passes on requests to join.
    pub fn open_admission(&self, admission: Admission) {
        assert!(self.admission.set(admission).is_ok(), "a broker has one node");
    }

    /// Creates a cluster with the peers, or joins their cluster, which must be `cluster_id` if that is given. Waits
    /// without a time limit.
    ///
    /// # Errors
    /// See [`BootstrapError`].
    pub async fn run(&self, applicant: &Applicant, cluster_id: Option<&str>) -> Result<Place, BootstrapError> {
        let mut waiting = Waiting::default();
        loop {
            self.peers.discovery.iter().for_each(|discovery| discovery.on_missed());
            let (peers, voters) = (Vec::from_iter(self.peers.others()), self.voters());
            let named = voters.as_deref().unwrap_or_default();
            let heard = self.ask(&peers, &BootstrapRequest::Status(named.to_vec())).await;
            if let Some(initial) = self.cluster_of_peers(&heard, cluster_id)? {
                if let Some(raft_id) = self.join(&initial, &heard, applicant, &mut waiting).await? {
                    return self.adopt(initial, raft_id).await;
                }
                self.pause().await;
                continue;
            }
            let empty = self.partners(named, &heard, peers.len());
            if self.may_propose(named, &empty, &mut waiting)
                && let Some(initial) = self.propose(named, &empty).await?
            {
                return self.adopt(initial, self.initial_raft_id()).await;
            }
            self.log_waiting(&voters, &heard, &mut waiting);
            self.pause().await;
        }
    }

    async fn pause(&self) {
        let pause_ms = PAUSE_MS.start + self.peers.rt.random_u64() % (PAUSE_MS.end - PAUSE_MS.start);
        self.peers.rt.sleep(Duration::from_millis(pause_ms)).await;
    }

    fn initial_raft_id(&self) -> u64 {
        Member::initial(self.peers.local.node, None).raft_id
    }

    /// Records durably that this broker belongs to the cluster of `initial`.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn adopt(&self, initial: InitialConfig, raft_id: u64) -> Result<Place, BootstrapError> {
        self.acceptor.borrow_mut().on_chosen(initial.clone());
        self.write().await?;
        Ok(Place { initial, raft_id })
    }

    /// Whether this broker may propose now: a majority must be reachable, and it must have waited long enough for
    /// missing brokers and for those with lower ids.
    fn may_propose(&self, named: &[BrokerId], empty: &[BrokerId], waiting: &mut Waiting) -> bool {
        let is_voter = self.may_create && named.contains(&self.peers.local.node);
        if !is_voter || self.initial_config().is_some() || !self.is_quorum(empty.len() + 1, named) {
            waiting.for_missing = None;
            return false;
        }
        let now = self.peers.rt.now();
        let waited = now.since(*waiting.for_missing.get_or_insert(now));
        let missing = u32::from(empty.len() + 1 < named.len());
        let lower = empty.iter().filter(|node| **node < self.peers.local.node).count();
        waited >= PATIENCE * (missing + u32::try_from(lower).unwrap_or(u32::MAX))
    }

    /// Runs one ballot with the brokers that have just answered. Silent brokers are left out, because waiting for them
    /// would give other brokers time to begin competing ballots. `None`: no configuration was chosen.
    async fn propose(&self, named: &[BrokerId], empty: &[BrokerId]) -> Result<Option<InitialConfig>, BootstrapError> {
        let local = &self.peers.local;
        let ballot = self.acceptor.borrow().next_ballot(local.node, self.seen.get());
        let Ok(mut newest) = self.acceptor.borrow_mut().on_prepare(ballot) else { return Ok(None) };
        self.write().await?;
        let mut directories = vec![(local.node, local.directory_id)];
        for heard in self.ask(empty, &BootstrapRequest::Prepare(ballot, named.to_vec())).await {
            if let BootstrapReply::Promised(accepted) = heard.answer {
                directories.push((heard.node, heard.directory_id));
                newest = [newest, accepted].into_iter().flatten().max_by_key(|(ballot, _)| *ballot);
            }
        }
        if !self.is_quorum(directories.len(), named) {
            return Ok(None);
        }
        let initial = newest.map_or_else(|| self.new_config(named, &directories), |(_, initial)| initial);
        // A configuration of other voters is left to them.
        if initial.nodes() != named || self.acceptor.borrow_mut().on_accept(ballot, initial.clone()).is_err() {
            return Ok(None);
        }
        self.write().await?;
        let heard = self.ask(empty, &BootstrapRequest::Accept(ballot, initial.clone())).await;
        let accepted = heard.iter().filter(|heard| heard.answer == BootstrapReply::Accepted).count();
        Ok(self.is_quorum(accepted + 1, named).then_some(initial))
    }

    fn new_config(&self, named: &[BrokerId], directories: &[(BrokerId, Uuid)]) -> InitialConfig {
        let directory = |node: BrokerId| directories.iter().find(|(heard, _)| *heard == node).map(|(_, id)| *id);
        InitialConfig {
            cluster_id: kafka_id::to_text(self.peers.rt.random_uuid()),
            voters: named.iter().map(|node| (*node, directory(*node))).collect(),
        }
    }

    /// Asks these peers in parallel; the result omits those that do not answer.
    async fn ask(&self, nodes: &[BrokerId], question: &BootstrapRequest) -> Vec<PeerReply> {
        let asked = nodes.iter().map(|node| self.ask_one(*node, question));
        let heard: Vec<PeerReply> = join_all(asked).await.into_iter().flatten().collect();
        for heard in &heard {
            if let BootstrapReply::Superseded(ballot) = heard.answer {
                self.seen.set(self.seen.get().max(Some(ballot)));
            }
        }
        heard
    }

    async fn ask_one(&self, node: BrokerId, question: &BootstrapRequest) -> Option<PeerReply> {
        let late = async {
            // A member dials an applicant twice, and then asks the controller.
            let is_join = matches!(question, BootstrapRequest::Join(_));
            self.peers.rt.sleep(limits::PEER_HELLO_MAX * if is_join { 4 } else { 1 }).await;
            None
        };
        let asked = async {
            let dialed = self.peers.dial(node, Purpose::Bootstrap, limits::BOOTSTRAP_FRAME_BYTES_MAX).await;
            let mut connection =
                dialed.map_err(|error| self.unreached.borrow_mut().insert(node, error.to_string())).ok()?;
            self.unreached.borrow_mut().remove(&node);
            let version = connection.version;
            peer_frame::write(&mut connection.writer, &[&question.to_bytes(version)]).await.ok()?;
            let answer = BootstrapReply::from_bytes(&connection.reader.next().await.ok()??, version).ok()?;
            Some(PeerReply { node, directory_id: connection.peer.directory_id, answer })
        };
        futures_lite::future::or(asked, late).await
    }

    fn log_waiting(&self, voters: &Result<Vec<BrokerId>, String>, heard: &[PeerReply], waiting: &mut Waiting) {
        let now = self.peers.rt.now();
        if self.peers.discovery.is_some() && waiting.told.is_none() {
            // The first lookups are still to come.
            waiting.told = Some(now.before(REMINDER - PATIENCE));
        }
        if waiting.told.is_some_and(|told| now.since(told) < REMINDER) {
            return;
        }
        waiting.told = Some(now);
        for heard in heard {
            if let BootstrapReply::Refused(reason) = &heard.answer {
                tracing::warn!("broker {} cannot join the cluster: {reason}", heard.node.0);
            }
        }
        let (count, known) = (heard.len() + 1, self.peers.others().len() + 1);
        let until = match self.peers.discovery {
            _ if !self.may_create => "one of them is in it (a new cluster needs --bootstrap)",
            Some(_) => "they all name the same voters",
            None => "a majority can create it",
        };
        match voters {
            Err(why) if self.may_create || heard.is_empty() => tracing::warn!("waiting for the cluster: {why}"),
            _ => tracing::info!("waiting for the cluster: {count} of {known} brokers are up; it starts once {until}"),
        }
        for (node, error) in &*self.unreached.borrow() {
            let Some(PeerAddress { host, port }) = self.peers.listed.get(node) else { continue };
            tracing::info!("no broker {} at {host}:{port}, which must be its --raft-addr: {error}", node.0);
        }
    }

    /// Answers a peer's questions until the peer closes the connection. The handshake must be complete.
    ///
    /// # Errors
    /// A disk operation failed. The process must then exit.
    pub async fn serve(&self, hello: &Hello, read: ReadHalf, mut write: WriteHalf) -> Result<(), BootstrapError> {
        let version = Supported::OURS.version_with(&hello.supports).unwrap_or_default();
        let mut frames = PeerFrameReader::new(read, limits::BOOTSTRAP_FRAME_BYTES_MAX);
        while let Ok(Some(body)) = frames.next().await {
            let answer = match BootstrapRequest::from_bytes(&body, version) {
                Ok(question) => self.answer(hello, question).await?,
                Err(reason) => BootstrapReply::Refused(reason),
            };
            if peer_frame::write(&mut write, &[&answer.to_bytes(version)]).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn answer(&self, hello: &Hello, question: BootstrapRequest) -> Result<BootstrapReply, BootstrapError> {
        let nodes = match &question {
            BootstrapRequest::Status(nodes) | BootstrapRequest::Prepare(_, nodes) => nodes.clone(),
            BootstrapRequest::Accept(_, initial) => initial.nodes(),
            BootstrapRequest::Join(applicant) => {
                return Ok(BootstrapReply::Joined(match self.admission.get() {
                    Some(admission) => admission.admit(hello, applicant.clone()).await,
                    None => Err(MembersError::Later(format!("broker {} is still starting", self.peers.local.node.0))),
                }));
            }
        };
        if let Some(initial) = self.initial_config() {
            let voters = self.admission.get().map_or_else(|| initial.voters.clone(), |open| voters_of(&open.node));
            return Ok(BootstrapReply::Member(initial, voters));
        }
        let refused = |reason: String| Ok(BootstrapReply::Refused(reason));
        if !self.may_create {
            return refused(format!("broker {} was started without --bootstrap", self.peers.local.node.0));
        }
        if let Err(named) = self.agrees(&nodes, &question) {
            let (node, asker) = (self.peers.local.node.0, hello.node.0);
            let (named, nodes) = (BrokerId::list(&named), BrokerId::list(&nodes));
            return refused(match self.voters() {
                Ok(_) => format!("broker {node} names the voters {named}, broker {asker} {nodes}"),
                Err(why) => format!("broker {node} waits for DNS: {why}. Has broker {asker} an SRV record?"),
            });
        }
        let answer = match question {
            BootstrapRequest::Status(_) | BootstrapRequest::Join(_) => return Ok(BootstrapReply::Empty),
            BootstrapRequest::Prepare(ballot, _) => {
                self.acceptor.borrow_mut().on_prepare(ballot).map(BootstrapReply::Promised)
            }
            BootstrapRequest::Accept(ballot, initial) => {
                let local = &self.peers.local;
                let mine = initial.voters.iter().find(|(node, _)| *node == local.node).and_then(|(_, known)| *known);
                if mine.is_some_and(|known| known != local.directory_id) {
                    return refused(format!("broker {} has another data directory", local.node.0));
                }
                self.acceptor.borrow_mut().on_accept(ballot, initial).map(|()| BootstrapReply::Accepted)
            }
        };
        self.write().await?;
        Ok(answer.unwrap_or_else(BootstrapReply::Superseded))
    }

    /// Writes all promises and acceptances to disk, durably.
    async fn write(&self) -> Result<(), BootstrapError> {
        let _turn = self.writing.acquire(1).await;
        let bytes = self.acceptor.borrow().to_bytes();
        let save = async || self.disk.replace_small(&self.path, &bytes).await;
        Ok(shortage::wait_out(&self.peers.rt, "waiting to start", DiskError::is_shortage, save).await?)
    }
}

fn voters_of(node: &Node) -> Vec<(BrokerId, Option<Uuid>)> {
    let image = node.image();
    let mut voters: Vec<_> = image.voters().values().map(|voter| (voter.node_id, voter.directory_id)).collect();
    voters.sort_unstable();
    voters
}
