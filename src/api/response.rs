//! Encodes what a handler returns, and counts the errors in it.

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::ResponseHeader;
use kafka_protocol::protocol::{Encodable, HeaderVersion};
use model::Monotonic;

use crate::api::error::ErrorCodes;
use crate::api::frame::{Frame, FrameWriter};
use crate::api::throttle::NamesPause;
use crate::api::{Close, Header, RequestContext};
use crate::broker::Broker;

/// What a handler may return: Kafka's response, one that it has encoded itself, or either in a `Result`.
pub(super) trait Response {
    /// Sets `throttle_time_ms`. A handler that encodes its response has done that itself.
    fn name_pause(&mut self, _: &RequestContext) {}
    /// `None`: nothing is left to encode.
    fn bytes_to_encode(&self, header: Header) -> Option<usize>;
    fn into_encoded(self, broker: &Broker, header: Header) -> Result<EncodedResponse, Close>;
}

impl<R: Encodable + HeaderVersion + ErrorCodes + NamesPause> Response for R {
    fn name_pause(&mut self, context: &RequestContext) {
        self.set_pause(context.header.version, context.pause_ms());
    }

    fn bytes_to_encode(&self, header: Header) -> Option<usize> {
        self.compute_size(header.codec_version()).ok()
    }

    fn into_encoded(self, broker: &Broker, header: Header) -> Result<EncodedResponse, Close> {
        EncodedResponse::new(broker, header, &self, &[])
    }
}

impl Response for EncodedResponse {
    fn bytes_to_encode(&self, _: Header) -> Option<usize> {
        None
    }

    fn into_encoded(self, _: &Broker, _: Header) -> Result<EncodedResponse, Close> {
        Ok(self)
    }
}

impl<R: Response> Response for Result<R, Close> {
    fn name_pause(&mut self, context: &RequestContext) {
        if let Ok(response) = self {
            response.name_pause(context);
        }
    }

    fn bytes_to_encode(&self, header: Header) -> Option<usize> {
        self.as_ref().ok()?.bytes_to_encode(header)
    }

    fn into_encoded(self, broker: &Broker, header: Header) -> Result<EncodedResponse, Close> {
        self?.into_encoded(broker, header)
    }
}

#[derive(Default)]
pub(crate) struct EncodedResponse {
    /// The frame, length included; empty if the client wants no response (acks=0).
    pub(crate) frame: Frame,
    pub(crate) close_after: CloseAfter,
    /// Whether the response is for a consumer that is behind. Sending it then gives way to producers.
    pub(crate) is_backlog: bool,
}

impl EncodedResponse {
    /// Does not copy the `large_fields` of the response. They must be in the order in which they are encoded.
    pub(super) fn new<R: Encodable + HeaderVersion + ErrorCodes>(
        broker: &Broker,
        header: Header,
        response: &R,
        large_fields: &[Bytes],
    ) -> Result<EncodedResponse, Close> {
        response.error_codes().for_each(|code| broker.metrics.error(code));
        let version = header.codec_version();
        let size = response.compute_size(version).map_err(|error| Close::Encode(error.to_string()))?;
        let mut out = FrameWriter::new(size + 16, large_fields);
        out.put_i32(0);
        let header = ResponseHeader::default().with_correlation_id(header.correlation_id);
        // KIP-511: an ApiVersions response has header version 0 in every version, so that any client can read it.
        header.encode(&mut out, R::header_version(version)).map_err(|error| Close::Encode(error.to_string()))?;
        response.encode(&mut out, version).map_err(|error| Close::Encode(error.to_string()))?;
        let length = i32::try_from(out.len() - 4).map_err(|_| Close::Encode(format!("{} bytes", out.len())))?;
        Ok(EncodedResponse { frame: out.finish(length), ..EncodedResponse::default() })
    }
}

/// Whether to close the connection after a response, which makes the client look for another broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CloseAfter {
    #[default]
    No,
    Yes,
    IfOpenedBefore(Monotonic),
}

impl CloseAfter {
    pub(crate) fn applies(self, opened: Monotonic) -> bool {
        match self {
            CloseAfter::No => false,
            CloseAfter::Yes => true,
            CloseAfter::IfOpenedBefore(time) => opened < time,
        }
    }
}
