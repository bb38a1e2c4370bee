//! The state of one TLS connection: rustls's, and the bytes that wait on each side of it. No I/O.
//!
//! *Invariants*: every whole record is decrypted as soon as it is received, so `input` never hides data that could be
//! read. After a failure, rustls gets no more records.

use std::io;

use bytes::{Buf, BytesMut};
use rustls::CommonState;
use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};

/// The most input that rustls may leave unprocessed: a handshake message of 64 KiB, in records of a reasonable size.
pub(super) const INPUT_BYTES_MAX: usize = 96 << 10;
/// The most input that a server may leave unprocessed after the handshake. From then on, each message of its client
/// fits into one record.
const ESTABLISHED_SERVER_INPUT_BYTES_MAX: usize = 20 << 10;
/// Room for an alert, or for key updates, in front of records with data.
pub(super) const CONTROL_BYTES_MAX: usize = 256;

pub(super) enum Side {
    Client(Box<UnbufferedClientConnection>),
    Server(Box<UnbufferedServerConnection>),
}

/// Evaluates the expression with the connection of either side. rustls has no trait for what they have in common.
macro_rules! either {
    ($side:expr, $connection:ident => $expression:expr) => {
        match $side {
            Side::Client($connection) => $expression,
            Side::Server($connection) => $expression,
        }
    };
}

pub(super) struct Session {
    side: Side,
    /// Received and not processed yet: the beginning of a record, or of a handshake message.
    pub(super) input: Vec<u8>,
    /// Decrypted, and more than the reader had room for.
    plaintext: BytesMut,
    /// Records that rustls has made by itself. They must be sent before any others.
    pub(super) output: Vec<u8>,
    /// Whether nothing follows `plaintext`.
    pub(super) has_ended: bool,
    /// Why the stream has ended, until the reader is told.
    pub(super) error: Option<io::Error>,
    has_failed: bool,
}

enum Progress {
    Continues,
    NeedsInput,
    PeerClosed,
}

impl Session {
    pub(super) fn new(side: Side) -> Session {
        let (input, plaintext, output) = Default::default();
        Session { side, input, plaintext, output, has_ended: false, error: None, has_failed: false }
    }

    pub(super) fn state(&self) -> &CommonState {
        either!(&self.side, connection => connection)
    }

    /// Whether a read has something to return without receiving.
    pub(super) fn has_news(&self) -> bool {
        !self.plaintext.is_empty() || self.has_ended
    }

    /// Moves waiting plain text into the spare capacity of `buffer`.
    pub(super) fn take_plaintext(&mut self, buffer: &mut BytesMut) {
        let bytes = self.plaintext.len().min(buffer.capacity() - buffer.len());
        buffer.extend_from_slice(&self.plaintext[..bytes]);
        self.plaintext.advance(bytes);
        if self.plaintext.is_empty() {
            self.plaintext = BytesMut::new();
        }
    }

    /// Processes `received`, which begins with the former [`Self::input`], in place, and keeps what is incomplete. Plain
    /// text goes into the spare capacity of `buffer` as far as it fits. After an error, the output has the alert.
    pub(super) fn process(&mut self, mut received: &mut [u8], buffer: &mut BytesMut) -> Result<(), rustls::Error> {
        loop {
            let deliver = |plaintext: &[u8]| {
                let (now, later) = plaintext.split_at(plaintext.len().min(buffer.capacity() - buffer.len()));
                buffer.extend_from_slice(now);
                self.plaintext.extend_from_slice(later);
            };
            let (used, progress) = either!(&mut self.side, connection => {
                step(connection.process_tls_records(received), deliver, &mut self.output)
            });
            received = &mut received[used..];
            match progress {
                Ok(Progress::Continues) => {}
                Ok(Progress::PeerClosed) => self.has_ended = true,
                Ok(Progress::NeedsInput) if self.has_ended => return Ok(()),
                Ok(Progress::NeedsInput) if received.len() <= self.unprocessed_input_bytes_max() => {
                    self.input = received.to_vec();
                    return Ok(());
                }
                Ok(Progress::NeedsInput) => {
                    return Err(self.fail(rustls::InvalidMessage::HandshakePayloadTooLarge.into()));
                }
                Err(error) => return Err(self.fail(error)),
            }
        }
    }

    fn unprocessed_input_bytes_max(&self) -> usize {
        match &self.side {
            Side::Server(connection) if !connection.is_handshaking() => ESTABLISHED_SERVER_INPUT_BYTES_MAX,
            Side::Server(_) | Side::Client(_) => INPUT_BYTES_MAX,
        }
    }

    fn fail(&mut self, error: rustls::Error) -> rustls::Error {
        // rustls hands out what it has queued before it looks at any input.
        while self.state().wants_write() {
            _ = either!(&mut self.side, connection => {
                step(connection.process_tls_records(&mut []), |_| {}, &mut self.output)
            });
        }
        (self.has_ended, self.has_failed) = (true, true);
        error
    }

    /// Writes `plaintext` as records to the beginning of `records`, and returns their size. The caller has taken the
    /// output.
    pub(super) fn encrypt(&mut self, plaintext: &[u8], records: &mut [u8]) -> io::Result<usize> {
        if self.has_failed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        either!(&mut self.side, connection => match connection.process_tls_records(&mut self.input).state {
            Ok(ConnectionState::WriteTraffic(mut traffic)) => traffic.encrypt(plaintext, records).map_err(io::Error::other),
            _ => Err(io::ErrorKind::BrokenPipe.into()),
        })
    }

    /// The last records to send.
    pub(super) fn close(&mut self) -> Vec<u8> {
        let mut last = std::mem::take(&mut self.output);
        if !self.has_failed {
            let mut alert = [0; CONTROL_BYTES_MAX];
            let bytes = either!(&mut self.side, connection => match connection.process_tls_records(&mut self.input).state {
                Ok(ConnectionState::WriteTraffic(mut traffic)) => traffic.queue_close_notify(&mut alert).unwrap_or(0),
                _ => 0,
            });
            last.extend_from_slice(&alert[..bytes]);
        }
        last
    }

    #[cfg(test)]
    pub(super) fn buffer_bytes(&self) -> usize {
        self.input.capacity() + self.plaintext.capacity() + self.output.capacity()
    }

    /// Changes the keys with the next write, and asks the peer to change its own.
    #[cfg(test)]
    pub(super) fn update_keys(&mut self) {
        either!(&mut self.side, connection => match connection.process_tls_records(&mut self.input).state {
            Ok(ConnectionState::WriteTraffic(traffic)) => traffic.refresh_traffic_keys().expect("this is TLS 1.3"),
            _ => panic!("the connection is not open"),
        });
        let mut input = std::mem::take(&mut self.input);
        self.process(&mut input, &mut BytesMut::new()).expect("nothing new was received");
    }
}

/// Does what rustls asks for. Returns how many bytes of the input it has used.
fn step<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    mut deliver: impl FnMut(&[u8]),
    output: &mut Vec<u8>,
) -> (usize, Result<Progress, rustls::Error>) {
    let mut used = status.discard;
    let progress = status.state.and_then(|state| {
        match state {
            ConnectionState::ReadTraffic(mut traffic) => {
                while let Some(record) = traffic.next_record().transpose()? {
                    used += record.discard;
                    deliver(record.payload);
                }
            }
            ConnectionState::EncodeTlsData(mut data) => append(&mut data, output),
            ConnectionState::TransmitTlsData(data) => data.done(),
            ConnectionState::PeerClosed => return Ok(Progress::PeerClosed),
            ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) | ConnectionState::Closed => {
                return Ok(Progress::NeedsInput);
            }
            other => return Err(rustls::Error::General(format!("{other:?} is not supported"))),
        }
        Ok(Progress::Continues)
    });
    (used, progress)
}

fn append<Data>(data: &mut EncodeTlsData<'_, Data>, output: &mut Vec<u8>) {
    let start = output.len();
    while let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut output[start..]) {
        output.resize(start + size.required_size, 0);
    }
}
