//! Why the broker closes a connection, for its log and its metrics.
//!
//! *Invariants*: a connection is counted once, for the first reason. One that its client has ended is not counted.

use std::io::ErrorKind;
use std::time::Duration;

use metrics::CloseReason;
use net::frame::FrameError;

use super::Connection;
use super::patience::Delay;
use crate::Close;
use crate::broker::Broker;

/// Why the broker closes a connection before the client disconnects.
#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    /// The socket failed, or the received bytes are not a valid frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Request(#[from] Close),
    #[error("its request has {bytes} bytes, but {limit} allows {max}. Send smaller requests, or raise that limit")]
    TooLarge { bytes: usize, max: usize, limit: &'static str },
    #[error("it speaks {0}, but this listener does not. Check the client's port and security.protocol")]
    OtherProtocol(&'static str),
    #[error(
        "its request arrived too slowly: {} bytes took longer than {} ms",
        limits::REQUEST_PIECE_BYTES,
        limits::REQUEST_PIECE_MAX.as_millis()
    )]
    TooSlow,
    #[error(
        "{0}, while other clients wait for its part of the memory budgets \"requests\", \"decoded_requests\", \
         \"fetched_records\" or \"responses\""
    )]
    HoldsMemory(Delay),
    #[error("it has not sent the next message of its handshake or login within {} s", .0.as_secs())]
    NoLoginInTime(Duration),
    #[error("it has not finished its handshake and login, and other clients need its {0}")]
    Displaced(&'static str),
    #[error("it was idle for connections.max.idle.ms")]
    Idle,
}

impl Closed {
    /// `None`: the client or the network has ended the connection.
    fn reason(&self) -> Option<CloseReason> {
        Some(match self {
            // TLS reports a bad record as invalid data.
            Closed::Frame(FrameError::Io(error)) if error.kind() != ErrorKind::InvalidData => return None,
            Closed::Frame(FrameError::Io(_) | FrameError::Negative(_))
            | Closed::OtherProtocol(_)
            | Closed::Request(Close::Malformed { .. } | Close::NoHeader(_) | Close::NotServed { .. }) => {
                CloseReason::InvalidRequest
            }
            Closed::Frame(FrameError::TooLarge { .. })
            | Closed::Request(Close::TooManyEntries { .. })
            | Closed::TooLarge { .. } => CloseReason::RequestTooLarge,
            Closed::Request(Close::RefusedWithoutAcks(_)) => CloseReason::BatchRefused,
            Closed::Request(Close::NoLogin | Close::LoginFailed) => CloseReason::LoginFailed,
            Closed::Request(Close::LoginExpired) => CloseReason::LoginExpired,
            Closed::Request(Close::TooManyLogins) => CloseReason::TooManyLogins,
            Closed::Request(Close::Stopping) => CloseReason::Stopping,
            Closed::Request(Close::Stale | Close::Redirected) => CloseReason::Redirected,
            Closed::Request(Close::Encode(_)) => CloseReason::InternalError,
            Closed::TooSlow => CloseReason::RequestTooSlow,
            Closed::HoldsMemory(_) => CloseReason::HoldsMemory,
            Closed::NoLoginInTime(_) => CloseReason::LoginTooSlow,
            Closed::Displaced(_) => CloseReason::LoginDisplaced,
            Closed::Idle => CloseReason::Idle,
        })
    }
}

impl Connection {
    /// Ends the connection, whatever it is doing.
    pub(super) fn close(&self, broker: &Broker, why: &Closed) {
        self.on_closed(broker, why);
        self.end();
    }

    /// Counts and logs why the connection is closed. Uses debug level unless the operator or the client's owner can act.
    pub(super) fn on_closed(&self, broker: &Broker, why: &Closed) {
        if !self.is_closing.replace(true)
            && let Some(reason) = why.reason()
        {
            broker.metrics.connections_closed.of(reason).add(1);
        }
        match why {
            Closed::Frame(FrameError::Io(_))
            | Closed::Request(Close::Stopping | Close::Stale | Close::Redirected | Close::LoginFailed)
            | Closed::Idle => tracing::debug!("closed the connection of {}: {why}", self.session),
            Closed::Request(Close::Encode(_)) => tracing::error!("closed the connection of {}: {why}", self.session),
            Closed::Frame(_)
            | Closed::Request(_)
            | Closed::TooLarge { .. }
            | Closed::OtherProtocol(_)
            | Closed::TooSlow
            | Closed::HoldsMemory(_)
            | Closed::NoLoginInTime(_)
            | Closed::Displaced(_) => {
                broker.metrics.connection_refused_request();
                if let Some(left_out) = broker.closing_lines.admit(broker.rt.now()) {
                    tracing::info!("closed the connection of {}: {why}{left_out}", self.session);
                }
            }
        }
    }
}
