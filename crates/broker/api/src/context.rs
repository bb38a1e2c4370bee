//! The context that a handler gets beside the body of its request: the broker, the header and the client's session.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use config::security::Listener;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Encodable, HeaderVersion, StrBytes};
use metadata::image::{Image, Topic};
use model::TopicId;
use uuid::Uuid;

use crate::broker::Broker;
use crate::overlap::StartStage;
use crate::wire::error::ErrorCodes;
use crate::wire::response::{CloseAfter, EncodedResponse};
use crate::{Close, Pending, Session};

pub(super) struct RequestContext {
    pub(super) broker: Rc<Broker>,
    pub(super) session: Rc<Session>,
    pub(super) header: Header,
    /// The client id in this request's header, which is UTF-8. It may differ between the requests of a session.
    pub(super) client_id: Option<Bytes>,
    /// How many of its parts the ACLs have denied.
    pub(super) denials: Cell<usize>,
    /// Whether the request has started, and whether the next one may. `None` for an API whose requests never run
    /// concurrently on a connection.
    pub(super) stage: Option<Rc<Cell<StartStage>>>,
}

impl RequestContext {
    pub(super) fn client_id(&self) -> Option<StrBytes> {
        self.client_id.clone().map(|id| StrBytes::from_utf8(id).expect("it was checked before the dispatch"))
    }

    pub(super) fn listener(&self) -> &Listener {
        &self.broker.config.process.listeners[self.session.listener]
    }

    /// The response of a pipelined API that has nothing to wait for.
    pub(super) fn answer_now(
        &self,
        response: &(impl Encodable + HeaderVersion + ErrorCodes),
        login_has_failed: bool,
    ) -> Result<Pending, Close> {
        let close_after = if login_has_failed { CloseAfter::FailedLogin } else { CloseAfter::No };
        Ok(Pending::Ready(EncodedResponse {
            close_after,
            ..EncodedResponse::new(&self.broker, self.header, response)?
        }))
    }
}

/// The fields of a request's header that its response needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) key: ApiKey,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
}

impl Header {
    pub(super) fn malformed(self, reason: impl ToString) -> Close {
        Close::Malformed { api: self.key, version: self.version, reason: reason.to_string() }
    }

    /// The version that the codec is given. ListOffsets 11 (KIP-1023) is encoded like version 10: it only adds a
    /// special value of a field.
    pub(super) fn codec_version(self) -> i16 {
        if self.key == ApiKey::ListOffsets { self.version.min(10) } else { self.version }
    }

    /// Finds the topic of a Produce or Fetch request. Requests name it by id from version 13 on (KIP-516), and by name
    /// before that.
    pub(super) fn topic<'a>(self, image: &'a Image, name: &str, id: Uuid) -> Option<&'a Arc<Topic>> {
        match self.version {
            ..13 => image.topic_by_name(name),
            13.. => image.topic_by_public_id(TopicId(id)),
        }
    }
}
