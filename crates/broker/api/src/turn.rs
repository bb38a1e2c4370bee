//! Runs a request's handler when its turn has come, within the memory budgets.
//!
//! *Why* the steps are methods of [`Turn`]: [`in_turn`] is compiled once for each API, and they are compiled only once.

use std::pin::pin;

use bytes::Bytes;
use model::Monotonic;

use crate::authorize::{self, Authorize};
use crate::wire::response::Response;
use crate::{Close, HandlerFuture, RequestContext, memory};

/// Returns a future that decodes and handles a request. The connection polls it only after the earlier requests have
/// taken effect, so that requests take effect one at a time, as in Kafka.
pub(crate) fn in_turn<R: Authorize<Answer: Response> + 'static>(
    context: RequestContext,
    body: Bytes,
    decoded_bytes: usize,
    handler: impl AsyncFnOnce(&RequestContext, R) -> R::Answer + Copy + 'static,
) -> HandlerFuture {
    Box::pin(async move {
        let name = std::any::type_name_of_val(&handler);
        let mut turn = Turn::begin(&context, body, decoded_bytes).await?;
        let mut answer = loop {
            let answer = runtime::named(name, pin!(authorize::serve(&context, turn.take_body(), handler))).await?;
            let Some(response_bytes) = turn.reserve_response(&answer).await else { break answer };
            // No budget would pay for the answer during the wait.
            drop(answer);
            context.reserve_again(response_bytes).await;
        };
        answer.fill_in_throttle_time(&context);
        let response = answer.into_encoded(&context.broker, context.header);
        turn.end(name);
        response
    })
}

struct Turn<'a> {
    context: &'a RequestContext,
    /// It stays here for as long as the handler may have to run again.
    body: Bytes,
    decoded_bytes: usize,
    begun: Monotonic,
}

impl<'a> Turn<'a> {
    async fn begin(context: &'a RequestContext, body: Bytes, decoded_bytes: usize) -> Result<Turn<'a>, Close> {
        let begun = context.broker.rt.now();
        context.session.login.still_admits(begun)?;
        context.reserve_request(decoded_bytes).await;
        Ok(Turn { context, body, decoded_bytes, begun })
    }

    fn take_body(&mut self) -> Bytes {
        if memory::is_repeatable(self.context.header.key) { self.body.clone() } else { std::mem::take(&mut self.body) }
    }

    /// Reserves the memory for encoding `answer`. If that needs a wait and the handler can run again, it returns the
    /// bytes to wait for instead.
    async fn reserve_response(&mut self, answer: &dyn Response) -> Option<usize> {
        let context = self.context;
        if self.decoded_bytes > limits::SMALL_AMOUNT_BYTES_MAX {
            context.broker.rt.yield_if_needed().await;
        }
        if context.runs_concurrently() {
            return None;
        }
        let bytes = answer.bytes_to_encode(context.header)?;
        if memory::is_repeatable(context.header.key) && !context.try_cover_response(bytes) {
            return Some(bytes);
        }
        self.body = Bytes::new();
        context.settle_response(bytes).await;
        None
    }

    fn end(self, name: &'static str) {
        let RequestContext { broker, header, .. } = self.context;
        runtime::end_step(name);
        broker.metrics.request_time.observe(header.key as i16, broker.rt.now().since(self.begun));
    }
}
