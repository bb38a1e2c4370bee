//! The broker interface used by API handlers. A call is either served by this shard or sent to the core that owns the
//! data.
//!
//! *Which core*: one per shard executor.
//! *Invariants*: one message per shard for each step of a request.
//! *Not here*: Kafka's wire structs (the handlers), partitions (`shard`).

mod batch_checks;
mod fetch_sessions;
mod memory;
mod producer_ids;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use config::running::Running;
use futures_lite::future::or;
use futures_util::future::join_all;
use mesh::admin_link::Link;
use mesh::message::{Call, Core, ShardRequest, SharedImage};
use mesh::{CallGroup, Caller, Mesh, ReplyFuture};
use metadata::image::{Image, Partition};
use metadata::request::{ControllerCall, SubmitError};
use metrics::ShardMetrics;
use model::{Monotonic, PartitionId, ShardId};
use runtime::local::{Budget, Permit};
use runtime::{LogLimit, Rt};
use security::Security;
use shard::Shard;

pub use batch_checks::LargeBatches;
pub(crate) use batch_checks::{BatchChecks, TimeSlice};
pub(crate) use fetch_sessions::{FetchSessions, SessionKind, SessionMemory};
pub(crate) use memory::HandlerMemory;
pub(crate) use mesh::Stopping;
pub(crate) use producer_ids::ProducerIds;

/// How long a change of metadata waits for a controller if the client gives no timeout.
pub(crate) const UNTIMED_WAIT: Duration = limits::METADATA_WAIT;

/// Converts a request's timeout; a negative one becomes zero.
pub(crate) fn timeout(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// The broker, seen from one shard.
pub(crate) struct Broker {
    pub rt: Rt,
    pub(crate) shard: Rc<Shard>,
    pub mesh: Mesh,
    pub config: Arc<Config>,
    pub metrics: Arc<ShardMetrics>,
    pub shards: usize,
    pub producer_ids: ProducerIds,
    pub batch_checks: BatchChecks,
    /// Memory budget for small requests other than Produce. It is separate so that they do not wait behind large
    /// requests, or behind produce requests that are held up by a slow disk.
    pub small_bytes: Budget,
    pub memory: HandlerMemory,
    pub fetch_sessions: FetchSessions,
    pub security: Arc<Security>,
    pub admin: Arc<Link>,
    /// For failed logins, and for connections that the broker closes.
    pub login_lines: LogLimit,
    pub closing_lines: LogLimit,
}

impl Broker {
    /// The cluster as this shard knows it.
    pub(crate) fn image(&self) -> SharedImage {
        self.shard.cx.image()
    }

    /// The settings in force: those that the broker was started with, and the changes that clients have made to them.
    pub(crate) fn running<'a>(&'a self, image: &'a Image) -> Running<'a> {
        self.shard.cx.running(image)
    }

    pub(crate) fn shard_of(&self, partition: PartitionId) -> ShardId {
        self.shard.cx.shard_of(partition)
    }

    /// Calls a shard, which may be this one. Calls keep their order: when this returns, the call has begun here, or is
    /// queued for the other shard.
    pub(crate) fn ask<C: Call<To = ShardRequest>>(&self, shard: ShardId, call: C) -> ReplyFuture<C> {
        self.ask_in_group(&self.mesh.call_group(1), shard, call, None)
    }

    /// Like [`Broker::ask`], but the call joins a group of calls whose replies wake this shard only once, when all have
    /// arrived. The permit `held` is kept until the reply.
    pub(crate) fn ask_in_group<C: Call<To = ShardRequest>>(
        &self,
        together: &CallGroup<'_>,
        shard: ShardId,
        call: C,
        held: Option<Rc<Permit>>,
    ) -> ReplyFuture<C> {
        if shard == self.shard.cx.id {
            let (caller, reply) = Caller::here_holding(held);
            self.shard.serve(call.into_request(), caller);
            return reply;
        }
        self.metrics.cross_shard_call();
        together.call(Core::Shard(shard), call, held)
    }

    /// Returns the time until which this broker redirects clients to other brokers, which may be in the past.
    /// Redirecting starts once the broker has been without a controller for long enough that the other brokers, if they
    /// have a controller, have taken over its leaderships. It is limited in time because clients that keep coming back
    /// have found no better broker. Returns `None` if a controller is known or was lost only recently, or if too few
    /// other brokers run to have one. While the metadata is known to be outdated, a better broker exists, so there is no
    /// limit.
    pub(crate) fn redirects_until(&self) -> Option<Monotonic> {
        if self.is_outdated() {
            return Some(Monotonic(u64::MAX));
        } else if !self.shard.cx.view.health().others_may_elect {
            return None;
        }
        let cx = &self.shard.cx;
        cx.view.controller_lost_for(cx.replaced_after()).map(|since| since.after(limits::REDIRECT_TIME))
    }

    /// Whether requests must pass their rules at all.
    #[inline]
    pub(crate) fn watches_requests(&self) -> bool {
        self.security.watches_requests(&self.shard.cx.view.borrow_image())
    }

    /// Whether the controller has newer metadata, which does not arrive here. It may name other leaders.
    pub(crate) fn is_outdated(&self) -> bool {
        self.shard.cx.view.health().is_outdated || self.shard.cx.view.has_lost_metadata_core()
    }

    /// Whether other brokers may lead this one's partitions without its knowledge.
    #[inline]
    pub(crate) fn may_be_replaced(&self, now: Monotonic) -> bool {
        let cx = &self.shard.cx;
        let (health, heeds_controller) = (cx.view.health(), !self.config.injected.confirm_when_cut_off.is_on());
        let is_cut_off = || health.others_may_elect && cx.view.controller_lost_for(cx.replaced_after()).is_some();
        health.is_outdated || cx.view.is_lease_over(now) || heeds_controller && is_cut_off()
    }

    /// Whether no other site can take the partition over, and this site seems to be whole. Its leader then goes on while
    /// the site is cut off from the controller, and clients must stay with it.
    pub(crate) fn stays_in_site(&self, image: &Image, partition: &Partition) -> bool {
        let mut may_lead = partition.isr.iter().chain(&partition.elr);
        !partition.asynchronous.is_empty()
            && may_lead.all(|broker| image.share_site(*broker, self.shard.cx.me))
            && self.shard.followers.hears_from_own_site()
    }

    /// Sends each shard one call with the parts whose partitions it owns. Returns the outcomes in the order of `parts`.
    /// `call` builds a call from one shard's parts.
    pub(crate) async fn ask_each<P, O, C: Call<To = ShardRequest, Reply = Vec<O>>>(
        &self,
        parts: Vec<(PartitionId, P)>,
        call: impl Fn(Vec<P>) -> C,
    ) -> Result<Vec<O>, Stopping> {
        let mut slots: Vec<Option<O>> = Vec::new();
        slots.resize_with(parts.len(), || None);
        let mut by_shard = BTreeMap::<ShardId, (Vec<usize>, Vec<P>)>::new();
        let mut pauses = self.rt.pauses();
        for (slot, (partition, part)) in parts.into_iter().enumerate() {
            let (indices, of_shard) = by_shard.entry(self.shard_of(partition)).or_default();
            indices.push(slot);
            of_shard.push(part);
            pauses.count().await;
        }
        let together = self.mesh.call_group(by_shard.len());
        let ask = move |(shard, (indices, parts))| (indices, self.ask_in_group(&together, shard, call(parts), None));
        let (indices, calls): (Vec<Vec<usize>>, Vec<_>) = by_shard.into_iter().map(ask).unzip();
        for (indices, reply) in indices.into_iter().zip(join_all(calls).await) {
            for (slot, outcome) in indices.into_iter().zip(reply?) {
                slots[slot] = Some(outcome);
            }
        }
        slots.into_iter().collect::<Option<Vec<O>>>().ok_or(Stopping)
    }

    /// Changes the metadata. Resolves once the change is committed and every shard of this broker has applied it. While
    /// there is no controller, the request is retried for up to `wait`.
    pub(crate) async fn change_metadata<C: ControllerCall>(
        &self,
        request: C,
        wait: Duration,
    ) -> Result<C::Reply, SubmitError> {
        let deadline = self.rt.now().after(wait.min(limits::METADATA_WAIT_MAX));
        loop {
            let asked = self.mesh.call(Core::Metadata, request.clone().into());
            match asked.await.unwrap_or(Err(SubmitError::Stopping)) {
                // Nothing was changed, so it is safe to try again. Another controller is probably being elected.
                Err(SubmitError::NotController { .. }) if self.rt.now() < deadline => {
                    self.rt.sleep(limits::METADATA_RETRY).await;
                }
                outcome => return C::from_reply(outcome?),
            }
        }
    }

    /// As [`Broker::change_metadata`], but returns `None` after `time`, even if the controller's disk stalls. The
    /// change may still be committed later, so this is only for requests that are repeated anyway.
    pub(crate) async fn change_metadata_within<C: ControllerCall>(
        &self,
        request: C,
        time: Duration,
    ) -> Option<Result<C::Reply, SubmitError>> {
        let late = async {
            self.rt.sleep(time).await;
            None
        };
        or(async { Some(self.change_metadata(request, time).await) }, late).await
    }
}
