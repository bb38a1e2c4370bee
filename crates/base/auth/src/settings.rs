//! The settings of TLS and SASL, checked and complete. `config` makes them.

use std::fmt;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::credential::ScramHash;

/// A password or a private key. It cannot be printed by accident.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(Zeroizing::new(text.into()))
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A file, and the setting that has named it, for errors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    pub setting: String,
    pub path: PathBuf,
}

/// A private key and its certificates: `location`, perhaps with `key_location`, or else `key` and `certificate_chain`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyStore {
    /// What stands before `ssl.` in the names of these settings, such as `peer.`.
    pub prefix: String,
    pub location: Option<File>,
    pub password: Option<Secret>,
    pub key_location: Option<File>,
    pub key_password: Option<Secret>,
    /// PEM.
    pub key: Option<Secret>,
    /// PEM.
    pub certificate_chain: Option<String>,
}

/// The certificates that are trusted: `location` or `certificates`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustStore {
    /// See [`KeyStore::prefix`].
    pub prefix: String,
    pub location: Option<File>,
    pub password: Option<Secret>,
    /// PEM.
    pub certificates: Option<String>,
}

fn files<'a>(keys: &'a KeyStore, trusted: Option<&'a TrustStore>) -> Vec<&'a Path> {
    let all = keys.location.iter().chain(&keys.key_location).chain(trusted.and_then(|it| it.location.as_ref()));
    all.map(|file| &*file.path).collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    Requested(TrustStore),
    Required(TrustStore),
}

/// TLS of a listener for clients, or of the admin listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    pub keystore: KeyStore,
    pub client_auth: ClientAuth,
    /// Of `TLSv1.2` and `TLSv1.3`.
    pub protocols: Vec<String>,
    /// IANA's names; empty: all that rustls has.
    pub cipher_suites: Vec<String>,
    /// See [`crate::principal`].
    pub principal_rules: String,
}

impl Tls {
    pub fn truststore(&self) -> Option<&TrustStore> {
        match &self.client_auth {
            ClientAuth::None => None,
            ClientAuth::Requested(store) | ClientAuth::Required(store) => Some(store),
        }
    }

    pub fn files(&self) -> Vec<&Path> {
        files(&self.keystore, self.truststore())
    }
}

/// Mutual TLS between brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTls {
    /// False: connections without TLS are still accepted, and made if TLS fails.
    pub is_required: bool,
    pub keystore: KeyStore,
    pub truststore: TrustStore,
    /// A peer's certificate must have one of these subject alternative names; empty: any.
    pub allowed_names: Vec<String>,
}

impl PeerTls {
    pub fn files(&self) -> Vec<&Path> {
        files(&self.keystore, Some(&self.truststore))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram(ScramHash),
    OAuthBearer,
    Gssapi,
}

impl Mechanism {
    pub const NAMES: [&str; 5] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"];
    const ALL: [Mechanism; 5] = [
        Mechanism::Plain,
        Mechanism::Scram(ScramHash::Sha256),
        Mechanism::Scram(ScramHash::Sha512),
        Mechanism::OAuthBearer,
        Mechanism::Gssapi,
    ];

    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::NAMES.iter().position(|known| *known == name).map(|index| Mechanism::ALL[index])
    }

    pub fn name(self) -> &'static str {
        Mechanism::NAMES[Mechanism::ALL.iter().position(|known| *known == self).expect("all are listed")]
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sasl {
    pub mechanisms: Vec<Mechanism>,
    pub users_file: Option<File>,
    /// Set if OAUTHBEARER is among the mechanisms.
    pub oauth: Option<OAuth>,
    /// Set if GSSAPI is among the mechanisms.
    pub kerberos: Option<Kerberos>,
    /// The longest time for which a login holds; 0: no limit.
    pub reauth_ms: u64,
    /// The largest request before a login.
    pub request_bytes_max: usize,
}

/// The settings that decide which Kerberos tickets a GSSAPI listener accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kerberos {
    /// The file with the broker's keys. `None` means the Kerberos library's default keytab.
    pub keytab: Option<File>,
    /// The service name, which is the first component of the broker's principals, as in `kafka/host@REALM`.
    pub service: String,
    pub name_rules: String,
}

/// Which tokens OAUTHBEARER accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuth {
    /// `https://` or `file://`.
    pub jwks_url: String,
    pub jwks_refresh_ms: u64,
    pub issuer: String,
    /// A token must name one of them; if there are none, it must name none.
    pub audiences: Vec<String>,
    /// The claim with the user's name.
    pub subject_claim: String,
    pub clock_skew_seconds: u64,
}
