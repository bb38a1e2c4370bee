//! Replication on the followers' side: receives from the leaders of this shard's followers, and replies to them.
//!
//! *Invariants*: one stream for each pair of shards, for all partitions that they share; a batch is acknowledged only
//! after it is flushed here and its leader epoch is durable.
//! *Not here*: checking what a leader sends (`replication::Follower`), the format of frames (`peer::replica`).
//!
//! ```text
//! dial -> request a session for each shared partition -> agreed, or truncate and request again
//! data -> Follower::on_data -> Log::append_as_follower -> dirty -> flush cycle -> one frame of acks for all partitions
//! ```

mod deleted;
mod receive;
mod send;
mod suspects;
mod tail;
mod truncate;
mod windows;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::peer::hello::{Hello, PEER_FORMAT, Purpose};
use cluster::peer::supported::Supported;
use cluster::peer::{Connection, Dialer};
use config::broker::ReadPolicy;
use futures_lite::future::or;
use metadata::image::{Image, ShardMap};
use model::{BrokerId, Monotonic, PartitionId};

use super::context::Context;
use super::logs::Logs;
use super::replicas::Replicas;
use super::streams::StreamToLeader;
use super::streams::to_leader::StreamToLeaderKey;
use super::streams::window_pool::WindowPool;

pub(crate) use truncate::Truncation;

pub struct Followers {
    cx: Rc<Context>,
    dialer: Dialer,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    /// Replication streams from leaders on other brokers to followers on this shard.
    streams: RefCell<Vec<Rc<StreamToLeader>>>,
    windows: RefCell<WindowPool<StreamToLeaderKey>>,
    truncations: truncate::Truncations,
    /// The highest number of any session that this shard has requested.
    highest_session: Cell<u32>,
    /// Added replicas that have not asked for a session yet, and when they may.
    pub(super) arrived: RefCell<BTreeMap<PartitionId, Monotonic>>,
}

impl Followers {
    pub(super) fn new(cx: Rc<Context>, dialer: Dialer, replicas: Rc<Replicas>, logs: Rc<Logs>) -> Followers {
        let (streams, truncations, highest_session, arrived) = Default::default();
        let windows = RefCell::new(WindowPool::new(cx.config.window_bytes_max.unwrap_or(cx.memory.replicas)));
        Followers { cx, dialer, replicas, logs, streams, windows, truncations, highest_session, arrived }
    }

    /// The stream on which `leader` replicates a partition; `None`: the address of its broker is not known.
    fn stream_to(self: &Rc<Self>, image: &Image, leader: BrokerId, id: PartitionId) -> Option<Rc<StreamToLeader>> {
        let broker = image.brokers().get(&leader)?;
        broker.peer.as_ref()?;
        let leader_shard = ShardMap::of(broker).shard_of(id, image.partition(id));
        let key = StreamToLeaderKey { leader, leader_shard: leader_shard.0 as u32 };
        let mut streams = self.streams.borrow_mut();
        if let Some(stream) = streams.iter().find(|stream| stream.key == key) {
            return Some(stream.clone());
        }
        let stream = Rc::new(StreamToLeader::new(key));
        streams.push(stream.clone());
        self.cx.rt.spawn(run(self.clone(), stream.clone()));
        Some(stream)
    }

    /// Requests a session on the stream to the partition's leader. Called when a follower gets a leader, or when its
    /// leader changes or moves.
    pub(crate) fn follow_on_stream(self: &Rc<Self>, image: &Image, leader: Option<BrokerId>, id: PartitionId) {
        let leader = leader.filter(|_| !self.replicas.states.is_following_paused(id));
        let stream = leader.and_then(|leader| self.stream_to(image, leader, id));
        let table = &mut *self.replicas.table_mut();
        let Some(following) = table.following(id) else { return };
        let is_same = match (&following.stream, &stream) {
            (Some(before), Some(after)) => Rc::ptr_eq(before, after),
            (None, None) => true,
            _ => false,
        };
        if is_same {
            return;
        }
        following.leave(id);
        if let Some(stream) = stream.filter(|_| !self.replicas.states.has_failed(id)) {
            stream.add(id);
            following.stream = Some(stream);
        }
    }

    /// Brokers have joined, moved or restarted: reconnects the streams that are affected.
    pub(crate) fn on_brokers(self: &Rc<Self>, image: &Image, is_changed: impl Fn(BrokerId) -> bool) {
        let streams = self.streams.borrow().clone();
        for stream in streams.iter().filter(|stream| is_changed(stream.key.leader) || is_changed(self.cx.me)) {
            let epochs = [stream.key.leader, self.cx.me].map(|id| image.brokers().get(&id).map(|broker| broker.epoch));
            stream.on_brokers(epochs);
        }
        let followed: Vec<(PartitionId, BrokerId)> = {
            let table = self.replicas.table();
            let following = table.iter().filter(|replica| replica.role.leader().is_none());
            let leaders = following.filter_map(|replica| Some((replica.id, image.partition(replica.id)?.leader?)));
            leaders.filter(|(_, leader)| *leader != self.cx.me && is_changed(*leader)).collect()
        };
        for (id, leader) in followed {
            self.follow_on_stream(image, Some(leader), id);
        }
    }

    /// Whether this shard still replicates from another broker of this broker's site.
    pub fn hears_from_own_site(&self) -> bool {
        let (image, streams) = (self.cx.image(), self.streams.borrow());
        streams.iter().any(|stream| stream.is_connected() && image.share_site(stream.key.leader, self.cx.me))
    }
}

/// Keeps a stream connected for as long as a partition is followed on it.
async fn run(followers: Rc<Followers>, stream: Rc<StreamToLeader>) {
    let mut backoff = limits::REPLICA_BACKOFF;
    while !stream.is_over() {
        match dial(&followers, &stream).await {
            Ok(connection) => {
                backoff = limits::REPLICA_BACKOFF;
                run_connection(&followers, &stream, connection).await;
            }
            Err(reason) => tracing::debug!("{}: {reason}", stream.key),
        }
        if !stream.is_over() {
            // The pause ends early if the next attempt may succeed now.
            or(stream.retry.notified(), followers.cx.rt.sleep(backoff.pause())).await;
        }
    }
    followers.streams.borrow_mut().retain(|other| !Rc::ptr_eq(other, &stream));
}

async fn dial(followers: &Followers, stream: &StreamToLeader) -> Result<Connection, String> {
    let StreamToLeaderKey { leader, leader_shard } = stream.key;
    let image = followers.cx.image();
    let me = image.brokers().get(&followers.cx.me).ok_or("this broker is not registered")?;
    let peer = image.brokers().get(&leader).ok_or("its broker is not registered")?;
    let address = peer.peer.as_ref().ok_or("its broker has no address for peers")?;
    stream.begin([Some(peer.epoch), Some(me.epoch)]);
    let hello = Hello {
        format: PEER_FORMAT,
        cluster_id: Some(image.cluster_id().to_owned()),
        node: followers.cx.me,
        directory_id: me.directory_id,
        broker_epoch: Some(me.epoch),
        to: leader,
        purpose: Purpose::Replication {
            from_shard: followers.cx.id.0 as u32,
            to_shard: leader_shard,
            serves_reads: followers.cx.config.broker.read_policy() != ReadPolicy::None,
        },
        supports: Supported::OURS,
        introduction: None,
    };
    let frame_bytes_max = limits::REPLICA_FRAME_BYTES + followers.cx.config.broker.socket_request_max_bytes;
    let dialed = followers.dialer.dial(&followers.cx.rt, (&address.host, address.port), &hello, frame_bytes_max).await;
    dialed.map_err(|error| error.to_string())
}

/// Sends and receives on one connection until it ends.
async fn run_connection(followers: &Rc<Followers>, stream: &Rc<StreamToLeader>, connection: Connection) {
    let Connection { reader, writer, .. } = connection;
    writer.set_buffers(-1, followers.cx.config.broker.replica_socket_receive_buffer_bytes);
    stream.on_connected();
    followers.update_windows(|pool| pool.add(stream.key));
    followers.cx.view.changed.beat();
    tracing::debug!("{}: connected", stream.key);
    let sending = send::spawn(followers.clone(), stream.clone(), writer);
    if let Err(reason) = receive::run(followers, stream, reader).await {
        tracing::info!("{}: {reason}", stream.key);
    }
    if stream.is_connected() {
        stream.suspect(followers.cx.rt.now());
    }
    stream.on_disconnected();
    followers.update_windows(|pool| pool.remove(stream.key));
    sending.await;
    let table = &mut *followers.replicas.table_mut();
    for id in stream.partitions() {
        if let Some(following) = table.following(id) {
            following.end_session();
        }
    }
}
