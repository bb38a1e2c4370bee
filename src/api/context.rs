//! What a handler knows besides the body of its request.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, StrBytes};
use metadata::image::{Image, Topic};
use model::TopicId;
use uuid::Uuid;

use crate::api::{Close, Session};
use crate::broker::Broker;

pub(super) struct RequestContext {
    pub(super) broker: Rc<Broker>,
    pub(super) session: Rc<Session>,
    pub(super) header: Header,
    /// The client id in this request's header. It may differ between the requests of a session.
    pub(super) client_id: Option<StrBytes>,
}

/// The fields of a request's header that its response needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) key: ApiKey,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
}

impl Header {
    /// Decodes a request whose shape has been checked.
    pub(super) fn decode<R: Decodable>(self, mut body: Bytes) -> Result<R, Close> {
        R::decode(&mut body, self.codec_version()).map_err(|error| self.malformed(error))
    }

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
            13.. => image.topic(TopicId(id)),
        }
    }
}
