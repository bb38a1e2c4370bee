//! Why the broker closes a connection, for its log and its metrics.
//!
//! *Invariants*: the metrics count a closed connection once, under the first reason. They do not count a connection
//! that its client has closed.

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
pub(super) enum CloseCause {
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

impl CloseCause {
    /// The label under which the metrics count this close. `None` if the client or the network has ended the
    /// connection.
    fn metrics_reason(&self) -> Option<CloseReason> {
        Some(match self {
            // Do not count I/O errors, because the client or the network causes them. The exception is `InvalidData`,
            // with which TLS reports an invalid record from the client.
            CloseCause::Frame(FrameError::Io(error)) if error.kind() != ErrorKind::InvalidData => return None,
            CloseCause::Frame(FrameError::Io(_) | FrameError::Negative(_))
            | CloseCause::OtherProtocol(_)
            | CloseCause::Request(Close::Malformed { .. } | Close::NoHeader(_) | Close::NotServed { .. }) => {
                CloseReason::InvalidRequest
            }
            CloseCause::Frame(FrameError::TooLarge { .. })
            | CloseCause::Request(Close::TooManyEntries { .. })
            | CloseCause::TooLarge { .. } => CloseReason::RequestTooLarge,
            CloseCause::Request(Close::RefusedWithoutAcks(_)) => CloseReason::BatchRefused,
            CloseCause::Request(Close::NoLogin | Close::LoginFailed) => CloseReason::LoginFailed,
            CloseCause::Request(Close::LoginExpired | Close::UserDeleted) => CloseReason::LoginExpired,
            CloseCause::Request(Close::TooManyLogins) => CloseReason::TooManyLogins,
            CloseCause::Request(Close::Stopping) => CloseReason::Stopping,
            CloseCause::Request(Close::Stale | Close::Redirected) => CloseReason::Redirected,
            CloseCause::Request(Close::Encode(_)) => CloseReason::InternalError,
            CloseCause::TooSlow => CloseReason::RequestTooSlow,
            CloseCause::HoldsMemory(_) => CloseReason::HoldsMemory,
            CloseCause::NoLoginInTime(_) => CloseReason::LoginTooSlow,
            CloseCause::Displaced(_) => CloseReason::LoginDisplaced,
            CloseCause::Idle => CloseReason::Idle,
        })
    }
}

impl Connection {
    /// Ends the connection, whatever it is doing.
    pub(super) fn close(&self, broker: &Broker, why: &CloseCause) {
        self.count_and_log_close(broker, why);
        self.end();
    }

    /// Counts the reason for the close in the metrics, and logs it. The log line has debug level, unless the reason is
    /// something that an operator or the client's developer can fix.
    pub(super) fn count_and_log_close(&self, broker: &Broker, why: &CloseCause) {
        if !self.is_close_counted.replace(true)
            && let Some(reason) = why.metrics_reason()
        {
            broker.metrics.connections_closed.of(reason).add(1);
        }
        match why {
            CloseCause::Frame(FrameError::Io(_))
            | CloseCause::Request(Close::Stopping | Close::Stale | Close::Redirected | Close::LoginFailed)
            | CloseCause::Idle => tracing::debug!("closed the connection of {}: {why}", self.session),
            CloseCause::Request(Close::Encode(_)) => {
                tracing::error!("closed the connection of {}: {why}", self.session)
            }
            CloseCause::Frame(_)
            | CloseCause::Request(_)
            | CloseCause::TooLarge { .. }
            | CloseCause::OtherProtocol(_)
            | CloseCause::TooSlow
            | CloseCause::HoldsMemory(_)
            | CloseCause::NoLoginInTime(_)
            | CloseCause::Displaced(_) => {
                broker.metrics.connection_refused_request();
                if let Some(left_out) = broker.closing_lines.admit(broker.rt.now()) {
                    tracing::info!("closed the connection of {}: {why}{left_out}", self.session);
                }
            }
        }
    }
}
