//! Reads a request's body. Memory is granted before it is used, and slow clients do not delay other clients.
//!
//! *Invariants*: only what fits the connection's read buffer is read of a request before its memory is
//! granted; granted memory is held until the request is answered. Produce requests and other requests have separate
//! budgets, so neither kind waits for the other.
//! *Why* two budgets for produce requests that are still arriving: a request of 1 MiB takes minutes on a slow link.
//! After half a second it moves to the second budget, where only other slow requests wait for it.
//!
//! **Producers keep going.** One connection may use at most half of a shard's memory for produce requests. An eighth
//! of that memory is reserved for requests of up to about 30 partitions that are alone on their connections. A
//! producer can therefore send one request at a time while stalled clients hold the rest. A request above 64 KiB may
//! still wait to be received.

use futures_lite::future::or;
use limits::ShardMemory;
use net::frame::{FrameReader, READ_BYTES_MIN};
use runtime::Rt;
use runtime::local::{Budget, Permit};

use crate::connection::patience::{Delay, Patience};
use crate::connection::{CloseCause, Connection};

/// About 30 partitions.
const LONE_DECODED_BYTES_MAX: usize = 16 << 10;

/// The request memory budgets shared by all connections of a shard.
pub(super) struct RequestMemory {
    produces: Budget,
    /// For produce requests with few partitions that are alone on their connections. The socket takes their responses
    /// at once, so clients that do not read hardly hold any of it.
    lone_produces: Budget,
    control: Budget,
    pub(super) small: Budget,
    arriving: Budget,
    arriving_slowly: Budget,
    produce_request_max: usize,
    control_request_max: usize,
    pub(super) patience: Patience,
}

impl RequestMemory {
    pub(super) fn new(memory: &ShardMemory) -> RequestMemory {
        RequestMemory {
            produces: Budget::new(memory.produces - memory.produces / 8),
            lone_produces: Budget::new(memory.produces / 8),
            control: Budget::new(memory.control),
            small: Budget::new(memory.small),
            arriving: Budget::new(memory.arriving),
            arriving_slowly: Budget::new(memory.arriving_slowly),
            produce_request_max: memory.produce_request_max,
            control_request_max: memory.control_request_max,
            patience: Patience::default(),
        }
    }

    /// Returns the memory currently used by requests and its limit, in bytes.
    pub(super) fn used_and_total(&self) -> (usize, usize) {
        let budgets =
            [&self.produces, &self.lone_produces, &self.control, &self.small, &self.arriving, &self.arriving_slowly];
        (budgets.iter().map(|budget| budget.used()).sum(), budgets.iter().map(|budget| budget.total()).sum())
    }

    /// Largest allowed size of one request. Produce requests may be larger than others, because record batches keep
    /// their size when decoded. Other requests may grow a hundredfold.
    pub(super) fn request_bytes_max(&self, is_produce: bool) -> usize {
        if is_produce { self.produce_request_max } else { self.control_request_max }
    }

    /// Waits until a body of known length is buffered. Returns its memory, unless it fits the connection's buffer.
    pub(super) async fn receive(
        &self,
        rt: &Rt,
        connection: &Connection,
        frames: &mut FrameReader,
        (is_produce, bytes): (bool, usize),
    ) -> Result<Option<Permit>, CloseCause> {
        if bytes <= frames.room_for(bytes) {
            frames.peek(bytes).await?;
            return Ok(None);
        }
        // A request that stalls within these bytes uses no budget.
        self.receive_in_time(rt, connection, frames, READ_BYTES_MIN, None).await?;
        if is_produce {
            return self.receive_large(rt, connection, frames, bytes).await.map(Some);
        }
        let permit = self.control.acquire(bytes).await;
        frames.reserve(bytes);
        self.receive_in_time(rt, connection, frames, bytes, Some(&permit)).await?;
        Ok(Some(permit))
    }

    /// The memory of a received produce request, and of its decoded form, until it is answered.
    pub(super) async fn admit_produce(
        &self,
        connection: &Connection,
        bytes: usize,
        decoded_bytes: usize,
        _arrived: Option<Permit>,
    ) -> Permit {
        let bytes = (bytes + decoded_bytes).max(limits::PRODUCE_BYTES_MIN);
        if decoded_bytes > LONE_DECODED_BYTES_MAX || bytes > self.lone_produces.total() {
            return self.produces.acquire(bytes).await;
        }
        let alone = async {
            connection.responses.all_written().await;
            self.lone_produces.acquire(bytes).await
        };
        or(self.produces.acquire(bytes), alone).await
    }

    /// The same for any other request, without its decoded form. One tiny request is part of its connection's memory.
    pub(super) async fn admit_other(
        &self,
        connection: &Connection,
        bytes: usize,
        arrived: Option<Permit>,
    ) -> Option<Permit> {
        let charged = async { Some(self.small.acquire(bytes.max(limits::SMALL_BYTES_MIN)).await) };
        let alone = async {
            connection.responses.all_written().await;
            None
        };
        match arrived {
            Some(arrived) if bytes > limits::SMALL_AMOUNT_BYTES_MAX => Some(arrived),
            _ if bytes <= READ_BYTES_MIN => or(alone, charged).await,
            _ => charged.await,
        }
    }

    /// Waits until a large produce request has been fully received. Returns its permit from one of the budgets for
    /// arriving requests; the caller releases the permit.
    async fn receive_large(
        &self,
        rt: &Rt,
        connection: &Connection,
        frames: &mut FrameReader,
        bytes: usize,
    ) -> Result<Permit, CloseCause> {
        let mut permit = self.arriving.acquire(bytes).await;
        frames.reserve(bytes);
        let is_late = async {
            rt.sleep(limits::REQUEST_ARRIVES_MAX).await;
            Ok(false)
        };
        if or(async { frames.peek(bytes).await.map(|_| true) }, is_late).await? {
            return Ok(permit);
        }
        frames.shrink();
        permit.shrink_to(frames.buffered());
        let slow = self.arriving_slowly.acquire(bytes).await;
        drop(permit);
        frames.reserve(bytes);
        self.receive_in_time(rt, connection, frames, bytes, Some(&slow)).await?;
        Ok(slow)
    }

    /// Waits until `bytes` of the body have arrived. Fails if they arrive too slowly.
    async fn receive_in_time(
        &self,
        rt: &Rt,
        connection: &Connection,
        frames: &mut FrameReader,
        bytes: usize,
        held: Option<&Permit>,
    ) -> Result<(), CloseCause> {
        let is_wanted = || held.is_some_and(|held| held.wanted_bytes() > 0);
        while frames.buffered() < bytes {
            let next = bytes.min(frames.buffered() + limits::REQUEST_PIECE_BYTES);
            let is_late = async {
                rt.sleep(limits::REQUEST_PIECE_MAX).await;
                if is_wanted() {
                    self.patience.run_out(rt.now());
                }
                Err(CloseCause::TooSlow)
            };
            let ends = or(is_late, self.patience.ends(rt, Delay::Sending, is_wanted, || 0));
            or(async { frames.peek(next).await.map(drop).map_err(CloseCause::from) }, ends).await?;
            connection.on_progress(rt);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
