//! SaslAuthenticate (API 36).
//!
//! *Behaviour*: carries one token of the exchange that SaslHandshake has begun. Wrong credentials get a response before
//! the connection closes: clients take a bare close for a fault of the network, and try again at once.
//! *Versions*: 0 to 2. From 1 on, the last response says when the login must be renewed (KIP-368).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::access::login::{self, Reply};
use crate::{Close, Pending, RequestContext};

pub(crate) async fn start(context: &RequestContext, request: SaslAuthenticateRequest) -> Result<Pending, Close> {
    let response = SaslAuthenticateResponse::default().with_error_message(None);
    let sasl = context.listener().sasl.as_ref();
    let outcome = match sasl {
        Some(sasl) => login::step(&context.broker, &context.session, sasl, request.auth_bytes).await?,
        None => Err((ResponseError::IllegalSaslState, "this listener has no SASL")),
    };
    match outcome {
        Ok(Reply { token, lifetime }) => {
            let lifetime_ms = if context.header.version >= 1 { lifetime.as_millis() as i64 } else { 0 };
            context.answer_now(&response.with_auth_bytes(token.into()).with_session_lifetime_ms(lifetime_ms), false)
        }
        Err((error, message)) => context.answer_now(
            &response.with_error_code(error.code()).with_error_message(Some(message.into())),
            sasl.is_some(),
        ),
    }
}
