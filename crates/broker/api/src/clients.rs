//! Serves the Kafka clients of one shard. This is how the server enters the crate.
//!
//! *Why* no `async fn` is public: it would be compiled in the crate that awaits it, with everything that it calls.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use limits::ShardMemory;
use mesh::Caller;
use mesh::admin_link::Link;
use mesh::message::{ClientConnection, Core, MakeRoom, MoveQuestion, TakeClientUsage};
use model::{Monotonic, ShardId};
use runtime::StopFlag;
use security::Security;
use shard::{Host, Shard};

use crate::Close;
use crate::broker::{BatchChecks, Broker, FetchSessions, HandlerMemory, LargeBatches, ProducerIds};
use crate::connection::{self, Connections};

pub struct Clients {
    broker: Rc<Broker>,
    connections: Rc<Connections>,
}

impl Clients {
    /// Starts the tasks that look after the connections.
    pub fn start(
        host: Host,
        shard: Rc<Shard>,
        memory: &ShardMemory,
        large_batches: LargeBatches,
        security: Arc<Security>,
        admin: Arc<Link>,
        stop: StopFlag,
    ) -> Clients {
        let Host { id, shards, rt, mesh, config, metrics, .. } = host;
        let connections = Rc::new(Connections::new(memory));
        let broker = Rc::new(Broker {
            fetch_sessions: FetchSessions::new(shard.clone()),
            batch_checks: BatchChecks::new(config.broker.record_validation_enable, large_batches),
            rt,
            shard,
            mesh,
            config,
            metrics,
            shards,
            producer_ids: ProducerIds::default(),
            small_bytes: connections.small_request_bytes(),
            memory: HandlerMemory::new(memory),
            security,
            admin,
            login_lines: limits::client_lines(),
            closing_lines: limits::client_lines(),
        });
        broker.rt.spawn(sweep(broker.clone(), connections.clone()));
        broker.rt.spawn(ProducerIds::keep_stock(broker.clone()));
        if id.0 == 0 {
            crate::groups::monitoring::serve(&broker);
            broker.rt.spawn(serve_usage_requests(broker.clone()));
        }
        broker.rt.spawn(redirect_clients(broker.clone(), connections.clone(), stop));
        Clients { broker, connections }
    }

    /// Serves a connection in a task of its own, and replies when the connection has ended or moves to another shard.
    pub fn serve(&self, client: ClientConnection, caller: Caller) {
        let (broker, connections) = (self.broker.clone(), self.connections.clone());
        self.broker.rt.spawn(async move {
            caller.reply::<ClientConnection>(connection::serve(broker, connections, client).await);
        });
    }

    /// Replies whether this shard takes a connection from another shard.
    pub fn answer_for_room(&self, question: MoveQuestion, caller: Caller) {
        let (rt, connections) = (self.broker.rt.clone(), self.connections.clone());
        self.broker.rt.spawn(async move { caller.reply::<MoveQuestion>(connections.has_room(&rt, question).await) });
    }

    /// Closes connections that are slow to log in, to make room for new ones, and replies with the number closed.
    pub fn close_slow_logins(&self, reached_limit: MakeRoom, caller: Caller) {
        caller.reply::<MakeRoom>(self.connections.close_slow_logins(&self.broker, reached_limit));
    }

    /// Replies with the requests, bytes and records of each client of this shard since the last call.
    pub fn reply_with_client_usage(&self, caller: Caller) {
        let rt = self.broker.rt.clone();
        let connections = self.connections.clone();
        self.broker.rt.spawn(async move { caller.reply::<TakeClientUsage>(connections.take_client_usage(&rt).await) });
    }

    /// Waits for the requests in flight, but not beyond `deadline`, and closes all connections.
    pub fn stop(&self, deadline: Monotonic) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let Broker { rt, shard, .. } = &*self.broker;
            self.connections.stop_reading();
            shard.stop_waiting();
            let deadline = deadline.min(rt.now().after(limits::DRAIN_MAX));
            // No request can be answered while the disk does not respond.
            let is_in_vain = || shard.dirs.any_stalls_for(limits::DISK_STALL_WHEN_STOPPING_MAX);
            while self.connections.count() > 0 && rt.now() < deadline && !is_in_vain() {
                rt.sleep(limits::DRAIN_POLL).await;
            }
            self.connections.end_all(&self.broker, Close::Stopping);
        })
    }
}

/// Serves the admin thread's requests for the clients' usage: asks every shard for its tally, and replies with all of
/// them.
async fn serve_usage_requests(broker: Rc<Broker>) {
    loop {
        let ((), reply) = broker.admin.client_usage.next().await;
        let calls = (0..broker.shards).map(|shard| broker.mesh.call(Core::Shard(ShardId(shard)), TakeClientUsage));
        reply(join_all(calls).await.into_iter().flatten().collect());
    }
}

/// Keeps closing all connections, including new ones, while the disk is unresponsive and other brokers have taken over
/// leadership.
async fn redirect_clients(broker: Rc<Broker>, connections: Rc<Connections>, stop: StopFlag) {
    loop {
        broker.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
        if broker.shard.redirects_clients(stop.is_raised()) {
            connections.end_all(&broker, Close::Redirected);
        }
    }
}

/// Closes connections that have been idle for too long, including those whose client has sent a partial request or has
/// stopped reading, and those of deleted users. Also reports the memory that requests hold.
async fn sweep(broker: Rc<Broker>, connections: Rc<Connections>) {
    let idle_max = u64::try_from(broker.config.broker.connections_max_idle_ms).map(Duration::from_millis);
    let shown_every = limits::HOUSEKEEPING_INTERVAL;
    let pause = idle_max.map_or(shown_every, |idle| (idle / 4).clamp(Duration::from_millis(100), shown_every));
    loop {
        broker.rt.sleep(pause).await;
        connections.show_memory(&broker.metrics);
        broker.memory.show(&broker.metrics);
        if broker.config.process.listeners.iter().any(|listener| listener.sasl.is_some()) {
            connections.end_of_deleted_users(&broker);
        }
        let Ok(idle_max) = idle_max else { continue };
        let ended = connections.end_idle(&broker, broker.rt.now().before(idle_max));
        broker.metrics.connections_idle_ended(ended);
    }
}
