//! Chooses protocol versions and cipher suites by Java's names for them.

use auth::settings::Tls;
use rustls::crypto::ring::ALL_CIPHER_SUITES;
use rustls::version::{TLS12, TLS13};
use rustls::{SignatureAlgorithm, SupportedCipherSuite, SupportedProtocolVersion};

use crate::error::KeyError;

fn iana_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

/// The suites that are allowed and work with the key, and the versions that have one of them. A list for Java may name suites
/// that rustls lacks, such as those with CBC: they are left out.
pub(crate) fn choose(
    tls: &Tls,
    key: SignatureAlgorithm,
) -> Result<(Vec<SupportedCipherSuite>, Vec<&'static SupportedProtocolVersion>), KeyError> {
    let prefix = &tls.keystore.prefix;
    let is_enabled = |name: &str| tls.protocols.is_empty() || tls.protocols.iter().any(|it| it == name);
    let mut versions: Vec<_> =
        [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter().filter(|it| is_enabled(it.0)).map(|it| it.1).collect();
    if versions.is_empty() {
        return Err(KeyError(format!("{prefix}ssl.enabled.protocols must have TLSv1.2 or TLSv1.3")));
    }
    let other_key = if key == SignatureAlgorithm::RSA { "_ECDSA_" } else { "_RSA_" };
    let mut suites = ALL_CIPHER_SUITES.to_vec();
    suites.retain(|suite| versions.contains(&suite.version()) && !iana_name(suite).contains(other_key));
    let possible = suites.iter().map(iana_name).collect::<Vec<_>>().join(", ");
    let refuse = |problem: &str| KeyError(format!("{prefix}ssl.cipher.suites: {problem}; choose from {possible}"));
    if let Some(name) = tls.cipher_suites.iter().find(|name| !name.starts_with("TLS_") && !name.starts_with("SSL_")) {
        return Err(refuse(&format!("{name:?} is not IANA's name of a cipher suite")));
    }
    suites.retain(|suite| tls.cipher_suites.is_empty() || tls.cipher_suites.contains(&iana_name(suite)));
    versions.retain(|version| suites.iter().any(|suite| suite.version() == *version));
    if suites.is_empty() {
        return Err(refuse("none of them is supported with this key and these protocols"));
    }
    Ok((suites, versions))
}
