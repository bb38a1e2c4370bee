//! SaslHandshake (API 17).
//!
//! *Behaviour*: chooses the mechanism of a login, or of its renewal. Every response lists the listener's mechanisms. A
//! listener with SASL closes the connection after an error.
//! *Versions*: 0 and 1. After 0, tokens come as bare frames, and the login cannot be renewed that way.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::{Close, Pending, RequestContext};

pub(crate) async fn start(context: &RequestContext, request: SaslHandshakeRequest) -> Result<Pending, Close> {
    let RequestContext { broker, session, header, .. } = context;
    let response = SaslHandshakeResponse::default();
    let Some(sasl) = &context.listener().sasl else {
        return context.answer_now(&response.with_error_code(ResponseError::IllegalSaslState.code()), false);
    };
    let response = response.with_mechanisms(sasl.mechanisms.iter().map(|mechanism| mechanism.name().into()).collect());
    match session.login.begin(&broker.rt, sasl, &request.mechanism, header.version == 0) {
        Ok(()) => context.answer_now(&response, false),
        Err((error, reason)) => {
            session.on_failed_login(broker, None, reason);
            context.answer_now(&response.with_error_code(error.code()), true)
        }
    }
}
