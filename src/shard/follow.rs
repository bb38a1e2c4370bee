//! Replication on the followers' side: receives from the leaders of this shard's followers, and replies to them.
//!
//! *Invariants*: one stream for each pair of shards, for all partitions that they share; a batch is acknowledged only
//! after it is flushed here and its leader epoch is durable.
//! *Not here*: checking what a leader sends (`partition::Follower`), the format of frames (`peer::replica`).
//!
//! ```text
//! dial -> request a session for each shared partition -> agreed, or truncate and request again
//! data -> Follower::on_data -> Log::append_as_follower -> dirty -> flush cycle -> one frame of acks for all partitions
//! ```

pub(crate) mod deleted;
mod doubt;
mod leader_stream;
mod receive;
mod send;
mod truncate;

use std::rc::Rc;
use std::time::Duration;

use cluster::peer::hello::{Hello, PEER_FORMAT, Purpose};
use cluster::peer::supported::Supported;
use cluster::peer::{self, Connection};
use futures_lite::future::or;
use metadata::image::Image;
use metrics::PartitionMetrics;
use model::{BrokerId, PartitionId};
use runtime::Rt;

use crate::limits;
use crate::shard::replica::Role;
use crate::shard::{Shard, placement};

pub(crate) use leader_stream::LeaderStream;
use leader_stream::LeaderStreamKey;
pub(crate) use truncate::{Truncations, Wanted};

impl Shard {
    /// The stream on which `leader` replicates a partition; `None`: the address of its broker is not known.
    fn stream_to(self: &Rc<Self>, image: &Image, leader: BrokerId, id: PartitionId) -> Option<Rc<LeaderStream>> {
        let broker = image.brokers().get(&leader)?;
        broker.peer.as_ref()?;
        let leader_shard = placement::shard_of(id, broker.shards as usize);
        let key = LeaderStreamKey { leader, leader_shard: leader_shard.0 as u32 };
        let mut state = self.state.borrow_mut();
        if let Some(stream) = state.leader_streams.iter().find(|stream| stream.key == key) {
            return Some(stream.clone());
        }
        let stream = Rc::new(LeaderStream::new(key));
        state.leader_streams.push(stream.clone());
        self.rt.spawn(run(self.clone(), stream.clone()));
        Some(stream)
    }

    /// Requests a session on the stream to the partition's leader. Called when a follower gets a leader, or when its
    /// leader changes or moves.
    pub(crate) fn follow_on_stream(self: &Rc<Self>, image: &Image, leader: Option<BrokerId>, id: PartitionId) {
        let stream = leader.and_then(|leader| self.stream_to(image, leader, id));
        let state = &mut *self.state.borrow_mut();
        let Some(replica) = state.partitions.get_mut(&id) else { return };
        let Role::Follower(following) = &mut replica.role else { return };
        let is_same = match (&following.stream, &stream) {
            (Some(before), Some(after)) => Rc::ptr_eq(before, after),
            (None, None) => true,
            _ => false,
        };
        if is_same {
            return;
        }
        following.leave(id);
        if let Some(stream) = stream.filter(|_| !state.failures.has_failed(id)) {
            stream.add(id);
            following.stream = Some(stream);
        }
    }

    /// Brokers have joined, moved or restarted: reconnects the streams that are affected.
    pub(crate) fn on_brokers(self: &Rc<Self>, image: &Image, is_changed: impl Fn(BrokerId) -> bool) {
        let streams = self.state.borrow().leader_streams.clone();
        for stream in streams.iter().filter(|stream| is_changed(stream.key.leader) || is_changed(self.me)) {
            let epochs = [stream.key.leader, self.me].map(|id| image.brokers().get(&id).map(|broker| broker.epoch));
            stream.on_brokers(epochs);
        }
        let followed: Vec<(PartitionId, BrokerId)> = {
            let state = self.state.borrow();
            let followers = state.partitions.iter().filter(|(_, replica)| replica.role.leader().is_none());
            let leaders = followers.filter_map(|(id, _)| Some((*id, image.partition(*id)?.leader?)));
            leaders.filter(|(_, leader)| *leader != self.me && is_changed(*leader)).collect()
        };
        for (id, leader) in followed {
            self.follow_on_stream(image, Some(leader), id);
        }
    }
}

impl Shard {
    /// Maximum number of bytes in flight to this shard on one stream: an equal share of the shard's memory for
    /// replication. The shares allow for a stream from every other broker, since each may become a leader.
    fn window_bytes(&self, image: &Image) -> u32 {
        let streams = self.state.borrow().leader_streams.len().max(image.brokers().len() - 1);
        self.memory.replication_window(streams)
    }
}

/// The name of a partition in log lines: `TOPIC-N`.
fn name_of(metrics: &PartitionMetrics) -> String {
    format!("{}-{}", metrics.topic, metrics.partition)
}

/// Keeps a stream connected for as long as a partition is followed on it.
async fn run(shard: Rc<Shard>, stream: Rc<LeaderStream>) {
    let mut pause = limits::REPLICA_BACKOFF_MIN;
    while !stream.is_over() {
        match dial(&shard, &stream).await {
            Ok(connection) => {
                pause = limits::REPLICA_BACKOFF_MIN;
                run_connection(&shard, &stream, connection).await;
            }
            Err(reason) => tracing::debug!("{}: {reason}", stream.key),
        }
        if !stream.is_over() {
            rest(&shard.rt, &stream, pause).await;
            pause = (2 * pause).min(limits::REPLICA_BACKOFF_MAX);
        }
    }
    shard.state.borrow_mut().leader_streams.retain(|other| !Rc::ptr_eq(other, &stream));
}

/// Waits before the next attempt to connect. The wait ends early if the attempt may succeed now.
async fn rest(rt: &Rt, stream: &LeaderStream, pause: Duration) {
    or(stream.retry.notified(), rt.sleep(pause)).await;
}

async fn dial(shard: &Shard, stream: &LeaderStream) -> Result<Connection, String> {
    let LeaderStreamKey { leader, leader_shard } = stream.key;
    let image = shard.image();
    let me = image.brokers().get(&shard.me).ok_or("this broker is not registered")?;
    let peer = image.brokers().get(&leader).ok_or("its broker is not registered")?;
    let address = peer.peer.as_ref().ok_or("its broker has no address for peers")?;
    stream.begin([Some(peer.epoch), Some(me.epoch)]);
    let hello = Hello {
        format: PEER_FORMAT,
        cluster_id: Some(image.cluster_id().to_owned()),
        node: shard.me,
        directory_id: me.directory_id,
        broker_epoch: Some(me.epoch),
        to: leader,
        purpose: Purpose::Replication {
            from_shard: shard.id.0 as u32,
            to_shard: leader_shard,
            window_bytes: Some(shard.window_bytes(&image)),
        },
        supports: Supported::OURS,
    };
    let frame_bytes_max = limits::REPLICA_FRAME_BYTES + shard.config.broker.socket_request_max_bytes;
    let dialed = peer::dial(&shard.rt, &shard.net, (&address.host, address.port), &hello, frame_bytes_max).await;
    dialed.map_err(|error| error.to_string())
}

/// Sends and receives on one connection until it ends.
async fn run_connection(shard: &Rc<Shard>, stream: &Rc<LeaderStream>, connection: Connection) {
    let Connection { reader, writer, version, .. } = connection;
    stream.on_connected(version);
    shard.leaders_changed.beat();
    tracing::debug!("{}: connected", stream.key);
    let sending = send::spawn(shard.clone(), stream.clone(), writer);
    if let Err(reason) = receive::run(shard, stream, reader).await {
        tracing::info!("{}: {reason}", stream.key);
    }
    if stream.is_connected() {
        stream.doubt(shard.rt.now());
    }
    stream.on_disconnected();
    sending.await;
    let state = &mut *shard.state.borrow_mut();
    for id in stream.partitions() {
        if let Some(Role::Follower(following)) = state.partitions.get_mut(&id).map(|replica| &mut replica.role) {
            following.follower.on_disconnected();
            following.ack_is_due = false;
        }
    }
}
