//! Connections to a peer listener that the test makes itself, with or without TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use cluster::peer::hello::{Hello, HelloReply, PEER_FORMAT, Purpose};
use cluster::peer::supported::Supported;
use model::BrokerId;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::security::rig::Files;
use crate::support::cluster::{Cluster, LIMIT};

pub(crate) struct Peer<S>(pub(super) S);

impl Peer<TcpStream> {
    pub(crate) fn connect(cluster: &Cluster, node: i32) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", cluster.raft_port(node))).expect("it listens");
        stream.set_read_timeout(Some(LIMIT)).expect("a socket option");
        Self(stream)
    }
}

impl<S: Read + Write> Peer<S> {
    /// Errors are ignored: the broker may have closed the connection already.
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        let _cut_off = self.0.write_all(bytes);
    }

    pub(crate) fn say(&mut self, hello: &Hello) -> HelloReply {
        self.try_say(hello).expect("an answer")
    }

    pub(super) fn try_say(&mut self, hello: &Hello) -> io::Result<HelloReply> {
        self.send(&frame(&hello.to_bytes()));
        let mut head = [0; 8];
        self.0.read_exact(&mut head)?;
        let mut body = vec![0; u32::from_be_bytes([head[0], head[1], head[2], head[3]]) as usize];
        self.0.read_exact(&mut body)?;
        Ok(HelloReply::from_bytes(&body).expect("an answer to a hello"))
    }

    /// Whether the broker closes the connection without sending anything.
    pub(crate) fn is_cut_off(&mut self) -> bool {
        match self.0.read(&mut [0; 64]) {
            Ok(bytes) => bytes == 0,
            Err(error) => !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        }
    }
}

pub(crate) fn frame(body: &[u8]) -> Vec<u8> {
    [&net::peer_frame::header(&[body])[..], body].concat()
}

/// The hello that another broker of the cluster would send to `to`, but with a different directory id.
pub(crate) fn hello(cluster: &Cluster, to: i32, purpose: Purpose) -> Hello {
    Hello {
        format: PEER_FORMAT,
        cluster_id: cluster.metadata(to).cluster_id.map(|id| id.to_string()),
        node: BrokerId(to % 3 + 1),
        directory_id: uuid::Uuid::from_u128(7),
        broker_epoch: None,
        to: BrokerId(to),
        purpose,
        supports: Supported::OURS,
        introduction: None,
    }
}

/// Trusts `AUTHORITY.pem`, and shows `IDENTITY.pem`. The handshake happens with the first write.
pub(super) fn tls(
    stream: TcpStream,
    files: &Files,
    authority: &str,
    identity: Option<&str>,
) -> impl Read + Write + use<> {
    let certificate = |name| CertificateDer::from_pem_file(files.path(&format!("{name}.pem"))).expect("a certificate");
    let mut roots = RootCertStore::empty();
    roots.add(certificate(authority)).expect("an authority");
    let config = ClientConfig::builder_with_provider(Arc::new(tls::provider())).with_safe_default_protocol_versions();
    let config = config.expect("the provider has them").with_root_certificates(roots);
    let config = match identity {
        None => config.with_no_client_auth(),
        Some(name) => {
            let key = PrivateKeyDer::from_pem_file(files.path(&format!("{name}.key"))).expect("a key");
            config.with_client_auth_cert(vec![certificate(name)], key).expect("the certificate's key")
        }
    };
    let connection = ClientConnection::new(Arc::new(config), "localhost".try_into().expect("a name"));
    StreamOwned::new(connection.expect("a valid configuration"), stream)
}
