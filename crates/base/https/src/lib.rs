//! The TLS settings of the broker's HTTP clients, which reach object stores and identity providers.
//!
//! *Invariants*: a client can be built on a system that trusts no certificate, because plain HTTP needs none. The
//! default verifier of `reqwest` refuses such a system.
//! *Not here*: TLS for Kafka's protocol and between brokers (the crate `tls`).

use reqwest::{Certificate, Client, ClientBuilder};

/// Starts a client that trusts [the system's authorities](tls::system_authorities). It reads files.
pub fn client() -> ClientBuilder {
    // `reqwest` takes its cryptography only from the default of the process.
    let _is_installed_already = tls::provider().install_default();
    let authorities = tls::system_authorities().filter_map(|der| Certificate::from_der(&der).ok());
    Client::builder().tls_certs_only(authorities)
}
