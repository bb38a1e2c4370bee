//! Encodes what a handler returns, and counts the errors in it.

use std::time::Duration;

use kafka_protocol::protocol::{Encodable, HeaderVersion};
use model::Monotonic;

use crate::broker::Broker;
use crate::throttle::NamesPause;
use crate::wire::error::ErrorCodes;
use crate::wire::frame::{Frame, FrameWriter};
use crate::{Close, Header, RequestContext};

/// What a handler may return: Kafka's response, one that it has encoded itself, or either in a `Result`.
pub(crate) trait Response {
    /// Sets `throttle_time_ms`. A handler that encodes its response has done that itself.
    fn fill_in_throttle_time(&mut self, _: &RequestContext) {}
    /// `None`: nothing is left to encode.
    fn bytes_to_encode(&self, header: Header) -> Option<usize>;
    fn into_encoded(self, broker: &Broker, header: Header) -> Result<EncodedResponse, Close>;
}

impl<R: Encodable + HeaderVersion + ErrorCodes + NamesPause> Response for R {
    fn fill_in_throttle_time(&mut self, context: &RequestContext) {
        self.set_pause(context.header.version, context.pause_ms());
    }

    fn bytes_to_encode(&self, header: Header) -> Option<usize> {
        self.compute_size(header.codec_version()).ok()
    }

    fn into_encoded(self, broker: &Broker, header: Header) -> Result<EncodedResponse, Close> {
        EncodedResponse::new(broker, header, &self)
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
    fn fill_in_throttle_time(&mut self, context: &RequestContext) {
        if let Ok(response) = self {
            response.fill_in_throttle_time(context);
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
    pub(crate) fn new(
        broker: &Broker,
        header: Header,
        response: &(impl Encodable + ErrorCodes),
    ) -> Result<EncodedResponse, Close> {
        response.error_codes().for_each(|code| broker.metrics.error(code));
        let size = response.compute_size(header.codec_version()).map_err(|error| Close::Encode(error.to_string()))?;
        let mut writer = FrameWriter::new(header, size);
        writer.encode(response)?;
        Ok(EncodedResponse { frame: writer.finish()?, ..EncodedResponse::default() })
    }
}

/// Whether to close the connection after a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CloseAfter {
    #[default]
    No,
    FailedLogin,
    /// Close the connection, so that the client looks for another broker. With a `delay`, the response waits for that
    /// long, and the connection takes no more requests meanwhile.
    Redirect {
        delay: Option<Duration>,
    },
    /// Like `Redirect`, but only if the connection was opened before this time. A client that has reconnected since
    /// then stays.
    IfOpenedBefore(Monotonic),
}

impl CloseAfter {
    pub(crate) fn ensure_stays_open(self, opened: Monotonic) -> Result<(), Close> {
        match self {
            CloseAfter::No => Ok(()),
            CloseAfter::IfOpenedBefore(time) if opened >= time => Ok(()),
            CloseAfter::Redirect { .. } | CloseAfter::IfOpenedBefore(_) => Err(Close::Redirected),
            CloseAfter::FailedLogin => Err(Close::LoginFailed),
        }
    }
}
