//! Connections that a `Wire` does not make: with TLS and a chosen certificate, or from another address of loopback.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::Request;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::{Files, password, plain};
use crate::support::cluster::LIMIT;

pub(crate) struct Link<S>(S);

impl Link<StreamOwned<ClientConnection, TcpStream>> {
    /// Trusts `ca.pem`, and shows `IDENTITY.pem` if the broker asks. The handshake happens with the first request.
    pub(crate) fn tls(address: &str, files: &Files, identity: Option<&str>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(certificate(files, "ca")).expect("an authority");
        let config = ClientConfig::builder_with_provider(Arc::new(tls::provider()));
        let config = config.with_safe_default_protocol_versions().expect("ring has them").with_root_certificates(roots);
        let config = match identity {
            None => config.with_no_client_auth(),
            Some(name) => {
                let key = PrivateKeyDer::from_pem_file(files.path(&format!("{name}.key"))).expect("a key");
                config.with_client_auth_cert(vec![certificate(files, name)], key).expect("the certificate's key")
            }
        };
        let tls = ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").expect("a name"));
        let stream = harness::wire::connect(address, LIMIT).expect("the broker listens");
        Self(StreamOwned::new(tls.expect("a valid configuration"), limited(stream)))
    }

    /// Whether the broker serves this connection, and has shown `NAME.pem`.
    pub(crate) fn is_served_with(&mut self, files: &Files, name: &str) -> bool {
        self.is_served() && self.0.conn.peer_certificates().is_some_and(|chain| chain[0] == certificate(files, name))
    }
}

impl Link<TcpStream> {
    /// Connects from 127.0.0.`host`.
    pub(crate) fn from_host(host: u8, address: &str) -> Self {
        let to: SocketAddrV4 = address.parse().expect("an IPv4 address");
        let socket =
            socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).expect("a socket");
        bind(&socket, &SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, host), 0)).expect("an address of loopback");
        connect(&socket, &to).expect("the broker listens");
        Self(limited(socket.into()))
    }
}

impl<S: Read + Write> Link<S> {
    /// Sends a request and returns its response. `None`: the broker has refused or closed the connection.
    pub(crate) fn try_ask<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        self.0
            .write_all(&harness::wire::encode(request, version, 1, "link").expect("a request of that version"))
            .ok()?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length).ok()?;
        let mut frame = vec![0; harness::wire::frame_length(length).ok()?];
        self.0.read_exact(&mut frame).ok()?;
        Some(harness::wire::decode::<R>(&mut Bytes::from(frame), version, 1).expect("the response to the request"))
    }

    pub(crate) fn is_served(&mut self) -> bool {
        self.try_ask(&ApiVersionsRequest::default(), 0).is_some()
    }

    /// Logs in with PLAIN and the user's [`password`].
    pub(crate) fn logged_in(mut self, user: &str) -> Self {
        let (handshake, token) = plain(user, &password(user));
        assert_eq!(self.try_ask(&handshake, 1).map(|response| response.error_code), Some(0));
        assert_eq!(self.try_ask(&token, 2).map(|response| response.error_code), Some(0), "{user} logs in");
        self
    }
}

fn certificate(files: &Files, name: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(files.path(&format!("{name}.pem"))).expect("a certificate")
}

fn limited(stream: TcpStream) -> TcpStream {
    stream.set_read_timeout(Some(LIMIT)).expect("the limit is not zero");
    stream
}
