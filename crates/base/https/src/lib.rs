//! The TLS settings of the broker's HTTP clients, which reach object stores and identity providers.
//!
//! *Invariants*: a client can be built on a system that trusts no certificate, because plain HTTP needs none. The
//! default verifier of `reqwest` refuses such a system.
//! *Not here*: TLS for Kafka's protocol and between brokers (the crate `tls`).

use reqwest::{Certificate, Client, ClientBuilder};
use rustls::RootCertStore;

/// Starts a client that trusts the system's authorities, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. It reads files.
pub fn client() -> ClientBuilder {
    // `reqwest` takes its cryptography only from the default of the process.
    let _is_installed_already = tls::provider().install_default();
    Client::builder().tls_certs_only(system_authorities())
}

/// Leaves out what rustls cannot read, because one such certificate would make the client unusable.
fn system_authorities() -> impl Iterator<Item = Certificate> {
    let found = rustls_native_certs::load_native_certs().certs.into_iter();
    let readable = found.filter(|der| RootCertStore::empty().add(der.clone()).is_ok());
    readable.filter_map(|der| Certificate::from_der(&der).ok())
}
