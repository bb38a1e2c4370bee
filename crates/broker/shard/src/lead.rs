//! Replication to followers: what this shard's leaders send on replication streams, and what they receive.
//!
//! *Invariants*: there is no queue of batches. They are read from the log at each follower's position, so a slow
//! follower costs only an entry in a list. The number of bytes sent but not yet acknowledged as flushed is limited by
//! the window that the follower grants (`streams::send_window`). For followers that are far behind, a separate task reads from the disk, and delays no
//! other follower.
//! *Not here*: what a session request or an ack means (`replication::Leader`), the format of frames (`peer::replica`).
//!
//! ```text
//! append -> StreamToFollower::on_grown -> send: batches from memory, many partitions in a frame
//! ack    -> Leader::on_replica_ack -> high watermark -> StreamToFollower::on_moved -> with the stream's next frame,
//!           or alone if the stream stays quiet
//! ```

mod catch_up;
mod confirm;
mod delete_records;
mod isr;
mod receive;
mod send;
mod stalls;
mod throttle;

use std::cell::RefCell;
use std::rc::Rc;

use cluster::peer::hello::{Hello, Purpose};
use model::{BrokerEpoch, BrokerId};
use net::peer_frame::PeerFrameReader;
use net::stream::Accepted;
use runtime::local::Pulse;

use super::context::Context;
use super::logs::Logs;
use super::replicas::Replicas;
use super::streams::StreamToFollower;

pub(super) struct Leaders {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    /// Replication streams from leaders on this shard to followers on other brokers.
    streams: RefCell<Vec<Rc<StreamToFollower>>>,
    /// Beats when a follower has deleted records.
    log_starts_moved: Pulse,
    sources: RefCell<throttle::Sources>,
    stalls: RefCell<stalls::Stalls>,
}

impl Leaders {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) -> Leaders {
        Leaders {
            cx,
            replicas,
            logs,
            streams: RefCell::default(),
            log_starts_moved: Pulse::default(),
            sources: RefCell::default(),
            stalls: RefCell::default(),
        }
    }

    /// Replicates to a follower's shard until its stream ends.
    pub(crate) async fn serve_follower(self: &Rc<Self>, connection: Accepted, hello: Hello) {
        let (Some(broker_epoch), Purpose::Replication { to_shard, serves_reads, .. }) =
            (hello.broker_epoch, hello.purpose)
        else {
            return tracing::warn!(
                "closing a stream from broker {}: its hello is not that of a follower",
                hello.node.0
            );
        };
        if to_shard as usize != self.cx.id.0 {
            return tracing::warn!(
                "closing a stream from broker {}: it is for shard {to_shard}, but reached shard {}",
                hello.node.0,
                self.cx.id.0
            );
        }
        let (read, write) = match connection.bind() {
            Ok(halves) => halves,
            Err(error) => {
                return tracing::warn!(
                    "cannot use the stream from follower {}; it must connect again: {error}",
                    hello.node.0
                );
            }
        };
        write.set_buffers(self.cx.config.broker.replica_socket_receive_buffer_bytes, -1);
        let round_trip = write.tcp_figures().round_trip;
        let stream = Rc::new(StreamToFollower::new(hello.node, broker_epoch, round_trip, serves_reads));
        self.streams.borrow_mut().push(stream.clone());
        self.cx.rt.spawn(send::run(self.clone(), stream.clone(), write));
        self.cx.rt.spawn(catch_up::run(self.clone(), stream.clone()));
        self.cx.rt.spawn(confirm::run(self.clone(), stream.clone()));
        let reader = PeerFrameReader::new(read, limits::FOLLOWER_FRAME_BYTES_MAX);
        if let Err(reason) = receive::run(self, &stream, reader).await {
            tracing::info!("replication to broker {} ended: {reason}", hello.node.0);
        }
        self.on_follower_stream_ended(&stream);
    }

    fn on_follower_stream_ended(&self, stream: &Rc<StreamToFollower>) {
        stream.end();
        self.streams.borrow_mut().retain(|other| !Rc::ptr_eq(other, stream));
        self.show_windows();
        self.replicas.update(|table, effects| {
            stream.open_partitions().into_iter().for_each(|id| self.leave(table, stream, id, effects))
        });
        self.replicas.leader_timer_wake_up.notify();
    }

    fn show_windows(&self) {
        let bytes = self.streams.borrow().iter().map(|stream| stream.window.borrow().granted_bytes()).sum();
        self.cx.metrics.send_windows.set_size(bytes);
    }

    /// Ends the streams that a broker has opened with an earlier broker epoch.
    pub(crate) fn end_streams_before(&self, broker: BrokerId, broker_epoch: BrokerEpoch) {
        for stream in self.streams.borrow().iter() {
            if stream.broker == broker && stream.broker_epoch < broker_epoch {
                stream.end();
            }
        }
    }
}
