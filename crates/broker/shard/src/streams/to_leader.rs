//! A replication stream from a leader's shard, as the followers' shard sees it: the partitions that are followed on it,
//! and the messages that their leaders must get.
//!
//! *Which core*: the followers' shard.
//! *Invariants*: duplicate entries in the lists are harmless; their length is bounded by the number of partitions. The
//! stream lives as long as a partition is followed on it, and outlives its connections.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cluster::peer::replica::Remedy;
use model::replication::{ReadNotice, ReplicaLogStart, WindowGrant};
use model::{BrokerEpoch, BrokerId, Monotonic, PartitionId};
use runtime::local::Notify;

/// Identifies a stream by the leader's broker and shard. There is one stream for each shard of each leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StreamToLeaderKey {
    pub(crate) leader: BrokerId,
    pub(crate) leader_shard: u32,
}

impl fmt::Display for StreamToLeaderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "replication from broker {}, shard {}", self.leader.0, self.leader_shard)
    }
}

/// The broker epochs of the leader's broker and of this one.
type Incarnations = [Option<BrokerEpoch>; 2];

pub(crate) struct StreamToLeader {
    pub(crate) key: StreamToLeaderKey,
    state: RefCell<State>,
    is_connected: Cell<bool>,
    /// Until this time, the leader is suspected to be down.
    pub(crate) suspected_until: Cell<Option<Monotonic>>,
    /// When batches of any partition last arrived.
    pub(crate) delivered_at: Cell<Option<Monotonic>>,
    /// The broker epochs at the time when the current connection, or attempt to connect, began.
    begun_with: Cell<Incarnations>,
    /// Wakes the sender: there is a message to send, or the connection must end.
    pub(crate) wake_sender: Notify,
    /// Ends the pause before the next attempt to connect: it may succeed now.
    pub(crate) retry: Notify,
}

#[derive(Default)]
struct State {
    partitions: BTreeSet<PartitionId>,
    outbox: Outbox,
    /// Partitions whose next session request is delayed.
    later: Vec<PartitionId>,
    /// When the delayed requests are due. Messages for other partitions do not delay them further.
    later_due: Option<Monotonic>,
    /// The length of the next delay. It doubles each time, and is reset when a partition is added, because a new leader
    /// may begin to lead a moment after its election.
    later_backoff: Option<runtime::Backoff>,
}

/// The partitions for which a message must be sent, by kind of message. They are sent in this order.
#[derive(Default)]
pub(crate) struct Outbox {
    /// The latest grant of the stream's window.
    pub(crate) grant: Option<WindowGrant>,
    pub(crate) to_leave: Vec<PartitionId>,
    pub(crate) to_open: Vec<PartitionId>,
    pub(crate) flushed: Vec<PartitionId>,
    /// Log start offsets that have risen, and are durable.
    pub(crate) deleted: Vec<(PartitionId, ReplicaLogStart)>,
    /// Partitions whose disks are at their limits. The key also says whether the remedy is to refuse.
    pub(crate) full: BTreeMap<(PartitionId, bool), Remedy>,
    /// For each partition and kind: the latest notice about its readers, and its session.
    pub(crate) reads: BTreeMap<(PartitionId, u8), (u32, ReadNotice)>,
}

impl StreamToLeader {
    pub(crate) fn new(key: StreamToLeaderKey) -> StreamToLeader {
        StreamToLeader {
            key,
            state: RefCell::default(),
            is_connected: Cell::new(false),
            suspected_until: Cell::new(None),
            delivered_at: Cell::new(None),
            begun_with: Cell::new([None, None]),
            wake_sender: Notify::default(),
            retry: Notify::default(),
        }
    }

    /// Whether this stream has no partitions left.
    pub(crate) fn is_over(&self) -> bool {
        self.state.borrow().partitions.is_empty()
    }

    /// Is the stream connected, and the connection still needed?
    pub(crate) fn is_connected(&self) -> bool {
        self.is_connected.get() && !self.is_over()
    }

    pub(crate) fn partitions(&self) -> Vec<PartitionId> {
        self.state.borrow().partitions.iter().copied().collect()
    }

    pub(crate) fn add(&self, id: PartitionId) {
        {
            let state = &mut *self.state.borrow_mut();
            state.partitions.insert(id);
            state.later_backoff = None;
        }
        self.open(id);
    }

    pub(crate) fn remove(&self, id: PartitionId) {
        let state = &mut *self.state.borrow_mut();
        if state.partitions.remove(&id) {
            state.outbox.to_leave.push(id);
            self.wake_sender.notify();
            self.retry.notify();
        }
    }

    pub(crate) fn open(&self, id: PartitionId) {
        self.state.borrow_mut().outbox.to_open.push(id);
        self.wake_sender.notify();
    }

    /// Requests a session for a partition after a delay, together with others that are delayed already.
    pub(crate) fn open_later(&self, id: PartitionId, now: Monotonic) {
        let state = &mut *self.state.borrow_mut();
        if state.later_due.is_none() {
            let pause = state.later_backoff.get_or_insert(limits::REPLICA_REOPEN_BACKOFF).pause();
            state.later_due = Some(now.after(pause));
        }
        state.later.push(id);
        self.wake_sender.notify();
    }

    /// When the delayed session requests are due.
    pub(crate) fn later_due(&self) -> Option<Monotonic> {
        self.state.borrow().later_due
    }

    /// Queues the delayed session requests, if they are due at `now`.
    pub(crate) fn open_those_due(&self, now: Monotonic) {
        let state = &mut *self.state.borrow_mut();
        if state.later_due.is_some_and(|due| due <= now) {
            state.later_due = None;
            state.outbox.to_open.append(&mut state.later);
        }
    }

    /// Queues a message that tells the partition's leader the follower's flushed end offset.
    pub(crate) fn queue_ack(&self, id: PartitionId) {
        self.state.borrow_mut().outbox.flushed.push(id);
        self.wake_sender.notify();
    }

    /// Queues a message that tells the partition's leader the follower's log start offset.
    pub(crate) fn queue_log_start(&self, id: PartitionId, start: ReplicaLogStart) {
        self.state.borrow_mut().outbox.deleted.push((id, start));
        self.wake_sender.notify();
    }

    /// Tells the partition's leader that the follower's disk is at its limit.
    pub(crate) fn queue_full(&self, id: PartitionId, remedy: Remedy) {
        if self.is_connected() {
            self.state.borrow_mut().outbox.full.insert((id, remedy == Remedy::Refuse), remedy);
            self.wake_sender.notify();
        }
    }

    pub(crate) fn queue_read_notice(&self, id: PartitionId, session: u32, notice: ReadNotice) {
        let kind = match notice {
            ReadNotice::HasReaders => 0,
            ReadNotice::Unreadable => 1,
            ReadNotice::Question(_) => 2,
        };
        self.state.borrow_mut().outbox.reads.insert((id, kind), (session, notice));
        self.wake_sender.notify();
    }

    pub(crate) fn queue_grant(&self, grant: WindowGrant) {
        self.state.borrow_mut().outbox.grant = Some(grant);
        self.wake_sender.notify();
    }

    pub(crate) fn take_outbox(&self) -> Outbox {
        std::mem::take(&mut self.state.borrow_mut().outbox)
    }

    /// An attempt to connect begins.
    pub(crate) fn begin(&self, incarnations: Incarnations) {
        self.begun_with.set(incarnations);
    }

    /// The stream is connected: requests a session for every partition.
    pub(crate) fn on_connected(&self) {
        self.is_connected.set(true);
        self.suspected_until.set(None);
        let state = &mut *self.state.borrow_mut();
        state.outbox.grant = None;
        state.outbox.to_leave.clear();
        state.outbox.deleted.clear();
        state.outbox.reads.clear();
        state.outbox.to_open = state.partitions.iter().copied().collect();
        state.later.clear();
        state.later_due = None;
        self.wake_sender.notify();
    }

    /// Marks the leader as suspected: the connection to it has ended although it was still needed.
    pub(crate) fn suspect(&self, now: Monotonic) {
        self.suspected_until.set(Some(now.after(limits::LEADER_SUSPECTED_MAX)));
    }

    /// The connection must end, or has ended.
    pub(crate) fn on_disconnected(&self) {
        self.is_connected.set(false);
        self.wake_sender.notify();
    }

    /// The metadata of the two brokers may have changed. Ends the connection if either broker epoch has changed since
    /// it was opened.
    pub(crate) fn on_brokers(&self, incarnations: Incarnations) {
        if self.begun_with.get() != incarnations {
            self.on_disconnected();
        }
        self.retry.notify();
    }
}
