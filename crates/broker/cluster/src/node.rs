//! The metadata node: the loop that turns requests into committed changes, and committed changes into images for all
//! cores.
//!
//! *Which core*: metadata.
//! *Invariants*: a request is proposed when it arrives, not at the next tick; it is answered after its change is
//! flushed, committed, applied, and acknowledged by every subscriber; answers are sent in the order of the changes. No
//! borrow lives across an await. After a disk error, nothing is proposed, acknowledged or written any more
//! ([`Node::failed`] returns the error).
//! *Not here*: decisions (controller), the log's format (raft_log), the subscribers.
//! *Why* one state machine and thin tasks: `machine` contains raft and does no I/O; the tasks here carry its outputs to
//! the disk (`write`), to subscribers and to peers. Everything that arrives during a flush goes into the next write;
//! there is no other batching.
//!
//! ```text
//! submit, receive, tick -> machine -> records  -> write (one write, one flush) -> machine.on_persisted
//!                                  -> applied  -> publisher -> acknowledged -> answers
//!                                  -> messages -> next_message (peers: see `quorum`)
//! ```

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metadata::controller::Rules;
use metadata::image::{Image, Member};
use metadata::request::{CreateTopics, Reply, Request, SubmitError};
use metrics::MetadataMetrics;
use model::{Monotonic, TopicId, boxed};
use raft::eraftpb::Message;
use runtime::local::Pulse;
use runtime::{Rt, shortage};
use storage::disk::{Disk, DiskError};
use storage::drive::StallWatch;

use super::publish::{Publisher, Subscription};
use super::raft_log::open::{self, Opened};
use super::raft_log::origin::Origin;
use super::raft_log::tail::SnapshotImage;
use super::raft_log::{Identity, OpenError, origin};

mod decide;
mod disk_stalls;
mod identity;
mod logger;
mod machine;
mod peers;
mod planning;
mod read_index;
mod report;
mod stats;
mod turns;
mod write;

pub(crate) use machine::DialedMember;

use machine::{Machine, Output};
use stats::Stats;

/// Time between two ticks of raft's clock. A group of one member has no ticks.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// A node warns once it has known no controller for this many ticks. A planned restart causes a much shorter election.
const ELECTION_TICKS_PATIENCE: u32 = 50;
/// Maximum number of messages queued for peers. When the queue is full, raft is told that the peer is unreachable.
const OUTBOX_MESSAGES_MAX: usize = 4096;

#[derive(Clone)]
pub struct NodeOptions {
    pub identity: Identity,
    /// The voters, including this node, with which to bootstrap an empty directory. If `None`, the directory must
    /// already contain raft state.
    pub initial_voters: Option<Vec<Member>>,
    /// See `Build::holds_upgrade`.
    pub holds_upgrade: bool,
    /// Whether other brokers can connect to this one.
    pub has_peer_listener: bool,
    pub rules: Rules,
    /// A snapshot is due when the log has grown by this many bytes since the last one. This also limits the bytes of
    /// applied entries that stay in memory; more are kept only for slow followers.
    pub snapshot_bytes: u64,
    /// A snapshot is also due after this many entries.
    pub snapshot_entries: u64,
    pub metrics: Arc<MetadataMetrics>,
}

impl NodeOptions {
    /// Options for a group in which this node is the only voter.
    pub fn standalone(identity: Identity, rules: Rules) -> NodeOptions {
        let voter = Member::initial(identity.node_id, Some(identity.directory_id));
        NodeOptions {
            identity,
            initial_voters: Some(vec![voter]),
            holds_upgrade: false,
            has_peer_listener: false,
            rules,
            snapshot_bytes: 64 << 20,
            snapshot_entries: 100_000,
            metrics: Arc::default(),
        }
    }
}

/// Why a node has failed. The process must exit.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NodeFailure {
    /// The raft log could not be written or flushed: its content on disk is unknown.
    #[error("raft log: {0}")]
    Disk(#[from] DiskError),
    /// A committed entry cannot be applied, or the leader lacks it.
    #[error("metadata log: {0}")]
    Apply(String),
    /// The cluster has removed this member, or another process is this member. The text is another member's.
    #[error("{0}")]
    Removed(String),
}

pub struct Node {
    rt: Rt,
    disk: Disk,
    dir: PathBuf,
    machine: RefCell<Machine>,
    publisher: Publisher,
    /// Raised when the machine, the writer or a subscriber has new work for the node.
    work: Rc<Pulse>,
    jobs: RefCell<VecDeque<write::Job>>,
    /// Raised when a job is added or the node stops.
    jobs_changed: Pulse,
    outbox: RefCell<VecDeque<Message>>,
    state_changed: Pulse,
    stopping: Cell<bool>,
    running_tasks: Cell<u32>,
    /// When the writer began its current jobs; `None` while it has none.
    writing_since: Cell<Option<Monotonic>>,
    stall: RefCell<StallWatch>,
    /// True from the start of a snapshot until the new log, which begins after the snapshot, has replaced the old one.
    snapshotting: Cell<bool>,
    failure: RefCell<Option<NodeFailure>>,
    /// Whether this process has registered, or has been refused as a duplicate.
    is_settled: Cell<bool>,
    /// Whether a member has said that another directory has replaced this one.
    is_replaced: Cell<bool>,
    /// When this broker last refused a second process of another one.
    duplicate_refused: Cell<Option<Monotonic>>,
    read_rounds: read_index::Rounds,
    client_turns: turns::Turns,
    stats: Stats,
}

impl Node {
    /// Opens the node's state in `dir` (an absolute path) and starts its tasks on this executor. If the node is sure
    /// to be the only member, it leads and has caught up when this returns; otherwise await [`Node::caught_up`] before
    /// you rely on the image.
    ///
    /// # Errors
    /// See [`OpenError`]: the state is missing, corrupt, inconsistent or another broker's. The node never repairs it.
    /// A shortage of disk space, file descriptors or memory is not an error: this function waits until it is over.
    #[boxed(?Send)]
    pub async fn open(rt: Rt, disk: Disk, dir: &Path, options: NodeOptions) -> Result<Rc<Node>, OpenError> {
        let (Opened { wal, tail, image, member }, origin) = open_despite_shortage(&rt, &disk, dir, &options).await?;
        if origin != Origin::Original {
            tracing::info!("metadata: this data directory is a copy, and may lack what its broker has acknowledged");
        }
        let seed = rt.random_u64();
        let machine = Machine::new(member, &options, (image, tail), origin, seed)
            .map_err(|error| OpenError::Inconsistent { dir: dir.to_owned(), reason: error.to_string() })?;
        let is_alone = machine.is_surely_alone();
        let stats = Stats::new(options.metrics.clone());
        stats.on_image(&machine.image(), machine.is_controller());
        let work = Rc::new(Pulse::default());
        let node = Rc::new(Node {
            rt: rt.clone(),
            disk,
            dir: dir.to_owned(),
            machine: RefCell::new(machine),
            publisher: Publisher::new(work.clone()),
            work,
            jobs: RefCell::default(),
            jobs_changed: Pulse::default(),
            outbox: RefCell::default(),
            state_changed: Pulse::default(),
            stopping: Cell::new(false),
            running_tasks: Cell::new(2),
            writing_since: Cell::new(None),
            stall: RefCell::default(),
            snapshotting: Cell::new(false),
            failure: RefCell::new(None),
            is_settled: Cell::new(false),
            is_replaced: Cell::new(false),
            duplicate_refused: Cell::new(None),
            read_rounds: read_index::Rounds::new(seed),
            client_turns: turns::Turns::new(rt.clone()),
            stats,
        });
        rt.spawn(node.clone().drive());
        rt.spawn(node.clone().keep_planning());
        rt.spawn(write::Writer::new(node.clone(), wal, dir, &options).run());
        rt.spawn(node.clone().tick());
        if is_alone {
            // The only member leads after its first flush. If that fails, `failed` returns the error.
            node.caught_up().await;
        }
        Ok(node)
    }

    /// The image as of the last applied entry.
    pub fn image(&self) -> Arc<Image> {
        self.machine.borrow().image()
    }

    pub fn raft_id(&self) -> u64 {
        self.machine.borrow().member().raft_id
    }

    /// Whether this node is the only member of its group, now and in all entries of its log.
    pub fn is_alone(&self) -> bool {
        self.machine.borrow().is_alone()
    }

    pub(crate) fn is_controller(&self) -> bool {
        self.machine.borrow().is_controller()
    }

    /// Submits a request. Resolves when its change has taken effect: it is committed, applied, and acknowledged by
    /// every subscriber. Dropping the future does not cancel the change.
    ///
    /// # Errors
    /// See [`SubmitError`]: nothing was changed, except that after `Unknown` and `Stopping` the change may still take
    /// effect.
    pub(crate) async fn submit(self: &Rc<Self>, request: Request) -> Result<Reply, SubmitError> {
        let (node, takes_turns) = (self.clone(), request.is_of_a_client());
        let decide = move || {
            if node.stopping.get() {
                return Err(SubmitError::Stopping);
            }
            let ids = node.fresh_ids(&request);
            let ticket = node.machine.borrow_mut().submit(&request, &ids, node.rt.now(), node.rt.wall_ms());
            node.work.beat();
            ticket
        };
        let ticket = if takes_turns { self.client_turns.run(decide).await.ok_or(SubmitError::Busy)? } else { decide() };
        ticket?.await.unwrap_or(Err(SubmitError::Stopping))
    }

    /// Waits until this node has applied `version` and every subscriber has acknowledged it, or until the node stops.
    pub async fn reached(&self, version: u64) {
        self.state_changed.until(|| (self.stopping.get() || self.acted_on() >= version).then_some(())).await;
    }

    /// The newest version that this node has applied and every subscriber has acknowledged.
    pub fn acted_on(&self) -> u64 {
        self.image().version().min(self.publisher.acknowledged())
    }

    /// Adds a subscriber. Its first publication contains everything in the image. From now on requests also wait for
    /// this subscriber's acknowledgements, so its owner must keep taking and acknowledging publications, or drop it.
    pub fn subscribe(&self) -> Subscription {
        self.publisher.subscribe(self.image())
    }

    /// Waits until this node has applied everything that was committed before the controller's term began. Returns
    /// false if the node stops first.
    pub async fn caught_up(&self) -> bool {
        let reached = || match self.stopping.get() {
            true => Some(false),
            false => self.machine.borrow().is_caught_up().then_some(true),
        };
        self.state_changed.until(reached).await
    }

    /// Waits until the metadata has a level at which this build serves. Call this once the node has caught up.
    ///
    /// # Errors
    /// An earlier build runs the cluster at a lower level, or the node stops. The text is for the operator.
    pub async fn until_raised(&self) -> Result<(), String> {
        let outcome = || {
            let machine = self.machine.borrow();
            let level = machine.image().level();
            if level >= model::level::OLDEST {
                return Some(Ok(()));
            }
            if self.stopping.get() {
                return Some(Err(self.failure.borrow().as_ref().map_or("stopped".to_owned(), ToString::to_string)));
            }
            let broker = machine.raise_blocked_by()?.0;
            Some(Err(format!(
                "broker {broker} runs an earlier release at the metadata level {level}, and this release needs level {}. \
                 Run `chronik broker finish-upgrade`, which needs no downtime, and start this broker again. If too \
                 few brokers still run for that, stop those of the earlier release, and upgrade all; see docs/reference/releases.md",
                model::level::OLDEST
            )))
        };
        self.state_changed.until(outcome).await
    }

    /// Waits until this node is the controller and has a snapshot with an index greater than `above`. Returns the
    /// newest snapshot, or `None` if the node is stopping.
    pub async fn snapshot_to_keep(&self, above: u64) -> Option<SnapshotImage> {
        let found = || match self.stopping.get() {
            true => Some(None),
            false if !self.is_controller() => None,
            false => self.machine.borrow().snapshot_above(above).map(Some),
        };
        self.state_changed.until(found).await
    }

    /// Waits until the node fails, and returns the error. The process must then exit.
    pub async fn failed(&self) -> NodeFailure {
        self.state_changed.until(|| self.failure.borrow().clone()).await
    }

    #[cfg(test)]
    pub(crate) fn stats(&self) -> stats::NodeStats {
        self.stats.read(&self.machine.borrow())
    }

    /// Stops the node: refuses new requests, writes what is proposed, answers requests whose changes have taken effect
    /// by then, and the rest with `Stopping`. Then ends all subscriptions and tasks.
    pub async fn stop(&self) {
        self.stopping.set(true);
        self.jobs_changed.beat();
        self.work.beat();
        self.state_changed.beat();
        self.state_changed.until(|| (self.running_tasks.get() == 0).then_some(())).await;
        self.publisher.close();
        self.machine.borrow_mut().refuse_all();
    }

    async fn drive(self: Rc<Node>) {
        loop {
            let acknowledged = self.publisher.acknowledged();
            let output = self.machine.borrow_mut().turn(acknowledged, self.rt.now());
            let idle = output.is_empty();
            self.carry_out(output);
            if !idle {
                // Take another turn: subscribers may have acknowledged the publication, and new requests may have
                // arrived.
                self.rt.yield_if_needed().await;
                continue;
            }
            if self.stopping.get() {
                if self.is_quiet() {
                    break;
                }
                // The writer exits once the machine is idle. Wake the writer so that it checks for that.
                self.jobs_changed.beat();
            }
            self.wait_for_work().await;
        }
        self.end_task();
    }

    /// Waits until the `work` signal is raised, which means that the machine may have new input.
    async fn wait_for_work(&self) {
        let raised = Cell::new(false);
        self.work.until(|| raised.replace(true).then_some(())).await;
    }

    fn carry_out(&self, output: Output) {
        if let Some(fault) = output.fault {
            self.fail(NodeFailure::Apply(fault));
        }
        self.stats.on_committed(&output.committed);
        self.stats.on_events(output.events);
        self.stats.on_conflicts(output.conflicts, self.has_refused_duplicate());
        output.led_term.into_iter().for_each(|term| self.stats.on_leader(term));
        if let Some(publication) = output.publication {
            self.stats.on_image(&publication.image, self.is_controller());
            self.publisher.publish(&publication);
        }
        output.read_states.iter().for_each(|answer| self.read_rounds.on_answer(answer));
        self.send(output.messages);
        let has_work = !output.jobs.is_empty() || self.needs_snapshot();
        self.jobs.borrow_mut().extend(output.jobs);
        if has_work {
            self.jobs_changed.beat();
        }
        self.state_changed.beat();
    }

    fn send(&self, messages: Vec<Message>) {
        let mut outbox = self.outbox.borrow_mut();
        for message in messages {
            if outbox.len() < OUTBOX_MESSAGES_MAX {
                outbox.push_back(message);
            } else {
                self.machine.borrow_mut().on_unreachable(message.to);
            }
        }
    }

    async fn tick(self: Rc<Node>) {
        // The only survivor of a recovery has no peer, but must still move replicas and roles off the lost brokers.
        let has_duties = || !self.machine.borrow().is_surely_alone() || self.image().brokers().len() > 1;
        self.state_changed.until(|| (self.stopping.get() || has_duties()).then_some(())).await;
        let mut ticks_without_controller = 0;
        while !self.stopping.get() {
            self.rt.sleep(TICK).await;
            ticks_without_controller = self.image().controller().map_or(ticks_without_controller + 1, |_| 0);
            if ticks_without_controller == ELECTION_TICKS_PATIENCE {
                let (machine, time) = (self.machine.borrow(), TICK * ELECTION_TICKS_PATIENCE);
                report::report_no_controller(time, &machine.awaited_voters(), &machine.observers_ahead());
            }
            self.look_for_stall();
            self.machine.borrow_mut().on_tick(self.rt.now());
            self.stats.on_standings(self.machine.borrow().standings(self.rt.now()));
            self.work.beat();
        }
    }

    /// Whether a follower needs a snapshot that neither exists nor is being written.
    fn needs_snapshot(&self) -> bool {
        !self.stopping.get() && !self.snapshotting.get() && self.machine.borrow().wants_snapshot()
    }

    /// Stops the node because of an error that it cannot recover from.
    pub(crate) fn fail(&self, failure: NodeFailure) {
        if !matches!(failure, NodeFailure::Removed(_)) {
            tracing::error!(%failure, "the metadata node failed");
        }
        self.failure.borrow_mut().get_or_insert(failure);
        self.stopping.set(true);
        self.machine.borrow_mut().refuse_all();
        self.jobs.borrow_mut().clear();
        self.jobs_changed.beat();
        self.work.beat();
        self.state_changed.beat();
    }

    /// Whether this task can end: the node has failed, or all other tasks have ended.
    fn is_quiet(&self) -> bool {
        self.failure.borrow().is_some() || self.running_tasks.get() == 1
    }

    fn end_task(&self) {
        self.running_tasks.set(self.running_tasks.get() - 1);
        self.work.beat();
        self.state_changed.beat();
    }

    /// Generates a random id (UUID version 4) for each topic that the request may create. Skips ids whose text form
    /// begins with a dash, which command-line tools would mistake for an option.
    fn fresh_ids(&self, request: &Request) -> Vec<TopicId> {
        let count = match request {
            Request::CreateTopics(CreateTopics { topics, .. }) => topics.len(),
            Request::CreateOffsetsTopic(_) | Request::CreateTransactionsTopic(_) | Request::UndeleteTopic(_) => 1,
            _ => return Vec::new(),
        };
        let dash = |id: &uuid::Uuid| id.as_bytes()[0] >> 2 == 62;
        let fresh = || std::iter::repeat_with(|| self.rt.random_uuid()).find(|id| !dash(id)).map(TopicId);
        (0..count).filter_map(|_| fresh()).collect()
    }
}

/// Opens the raft log, and tells whether it is a copy. Retries during a shortage of disk space or another resource.
async fn open_despite_shortage(
    rt: &Rt,
    disk: &Disk,
    dir: &Path,
    options: &NodeOptions,
) -> Result<(Opened, Origin), OpenError> {
    let open = async || {
        let opened = open::open(disk, dir, &options.identity, options.initial_voters.as_deref()).await?;
        Ok((opened, origin::of(disk, dir).await?))
    };
    shortage::wait_out(rt, "waiting to open the metadata", OpenError::is_shortage, open).await
}

#[cfg(test)]
mod tests;
