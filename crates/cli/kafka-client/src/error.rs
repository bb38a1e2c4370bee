//! Why a connection could not be secured, with the remedy.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use rustls::{AlertDescription, CertificateError};

const PROBE_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The settings, or a file that they name, cannot be used.
    #[error("{0}")]
    Settings(String),
    /// The broker has refused this client, or this client the broker. Trying again will not help.
    #[error("{0}")]
    Refused(String),
    /// The connection has failed. Trying again may help.
    #[error(transparent)]
    Io(io::Error),
}

impl Error {
    pub fn is_final(&self) -> bool {
        !matches!(self, Error::Io(_))
    }
}

/// A [`crate::Stream`] reports refusals as I/O errors. This conversion finds them again.
impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        error.downcast::<Error>().unwrap_or_else(Error::Io)
    }
}

/// Finds the cause of an error of [`crate::wire`].
impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Error {
        error.downcast().unwrap_or_else(|other| other.downcast().unwrap_or_else(io::Error::other).into())
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        match error {
            Error::Io(error) => error,
            refusal => io::Error::new(ErrorKind::InvalidData, refusal),
        }
    }
}

impl From<kerberos::Error> for Error {
    fn from(error: kerberos::Error) -> Error {
        let text = format!("the login with Kerberos has failed: {error}");
        if error.is_transient() { Error::Io(io::Error::other(text)) } else { Error::Refused(text) }
    }
}

impl From<rustls::Error> for Error {
    fn from(error: rustls::Error) -> Error {
        use AlertDescription::{
            BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown, UnknownCA,
        };
        let remedy = match &error {
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                "the broker's certificate is not trusted: name its CA in ssl.truststore.location or ssl.ca.location"
            }
            rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => "the broker's certificate is for another host: connect by a name that it has",
            rustls::Error::InvalidCertificate(_) => {
                let why = tls::explain(&error).unwrap_or_default();
                return Error::Refused(format!("the broker's certificate cannot be used: {why}"));
            }
            rustls::Error::AlertReceived(CertificateRequired) => {
                "the broker asks for a client certificate: set ssl.keystore.location"
            }
            rustls::Error::AlertReceived(BadCertificate | CertificateExpired | CertificateUnknown | UnknownCA) => {
                "the broker refuses this client's certificate: check ssl.keystore.location"
            }
            rustls::Error::InvalidMessage(_) => "the listener does not speak TLS: check the port and security.protocol",
            _ => "TLS has failed",
        };
        Error::Refused(format!("{remedy} ({error})"))
    }
}

/// Recognises a TLS alert in the four bytes that should be the length of a response.
pub(crate) fn explain_length(prefix: [u8; 4]) -> Option<Error> {
    const ALERT: u8 = 0x15;
    let remedy = "the listener expects TLS: give --command-config a file with security.protocol=SSL or SASL_SSL";
    matches!(prefix, [ALERT, 3, ..]).then(|| Error::Refused(remedy.to_owned()))
}

/// A listener with TLS may close the connection of a client in plain text without a word. This asks on a new connection
/// whether that was the reason: such a listener answers a misplaced handshake message with an alert.
pub(crate) fn explain_silence(listener: SocketAddr) -> Option<Error> {
    const HELLO_REQUEST: [u8; 9] = [0x16, 3, 3, 0, 4, 0, 0, 0, 0];
    let (mut socket, mut answer) = (TcpStream::connect_timeout(&listener, PROBE_TIME_MAX).ok()?, [0; 4]);
    socket.set_read_timeout(Some(PROBE_TIME_MAX)).ok()?;
    socket.write_all(&HELLO_REQUEST).and_then(|()| socket.read_exact(&mut answer)).ok()?;
    explain_length(answer)
}
