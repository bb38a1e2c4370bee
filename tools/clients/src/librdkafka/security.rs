//! Which of librdkafka's tests need a certain security protocol, and the files and variables that they read.

use anyhow::Result;
use project::command::{command, quietly};

use super::Job;
use crate::security::{self, ACLS, Protocol, secrets};

/// A cluster's protocol, and its further settings.
type Rig = (Protocol, &'static [&'static str]);

const PLAIN: Rig = (Protocol::Plaintext, &ACLS);
const SSL: Rig = (Protocol::Ssl, &[]);
const SASL: Rig = (Protocol::SaslSsl, &[]);
/// Only for the test of logins that expire. librdkafka renews one a second before its end, which is too late for a
/// producer that has more than a second of requests under way.
const SHORT_LOGINS: Rig = (Protocol::SaslSsl, &["connections.max.reauth.ms=10000"]);
pub(super) const RIGS: [Rig; 4] = [SASL, SHORT_LOGINS, SSL, PLAIN];

/// These tests skip themselves, wholly or in part, or fail on any other cluster. So they get this one in every run.
const PINNED: [(Rig, &[&str]); 4] = [
    (PLAIN, &["0016", "0049", "0052", "0068", "0075", "0098", "0109", "0115", "0119"]),
    (SSL, &["0097"]),
    (SASL, &["0081", "0135"]),
    (SHORT_LOGINS, &["0142"]),
];

pub(super) fn rig_of(job: &Job) -> Rig {
    let usual = if security::protocol() == Protocol::Plaintext { PLAIN } else { SASL };
    let pinned = PINNED.iter().find(|(_, numbers)| numbers.contains(&job.number.as_str()));
    pinned.map_or(usual, |(rig, _)| *rig)
}

/// What the test program needs for a protocol.
#[derive(Default)]
pub(super) struct Access {
    /// Lines of `test.conf`.
    pub properties: String,
    pub variables: Vec<(&'static str, String)>,
}

impl Access {
    pub(super) fn to(protocol: Protocol) -> Result<Self> {
        let properties = || secrets().for_librdkafka(protocol.name());
        match protocol {
            Protocol::Plaintext => Ok(Self::default()),
            Protocol::Ssl => Self::with_certificate(&properties()),
            Protocol::SaslSsl => {
                let file = secrets().write("librdkafka-tools.properties", &secrets().for_java(protocol.name()))?;
                Ok(Self { properties: properties(), variables: vec![("COMMAND_CONFIG", file)] })
            }
        }
    }

    /// Test 0097 wants the client's key and the certificates in every format.
    fn with_certificate(properties: &str) -> Result<Self> {
        let (path, password) = (|name| secrets().path(name), &secrets().password);
        let mut variables = vec![("SSL_password", password.clone()), ("SSL_all_cas_pem", path("ca.pem"))];
        // With `required`, the test insists on the alert with which Java refuses a missing certificate in TLS 1.2.
        variables.push(("SSL_client_auth", "requested".to_owned()));
        for (name, conversion) in [
            ("SSL_pkcs", "pkcs12 -export -in client.pem -certfile ca.pem -passout env:PASSWORD"),
            ("SSL_pub_pem", "x509 -in client.pem"),
            ("SSL_pub_der", "x509 -in client.pem -outform der"),
            ("SSL_priv_pem", "pkey -in client.pem -aes256 -passout env:PASSWORD"),
            ("SSL_priv_der", "pkey -in client.pem -outform der"),
            ("SSL_ca_der", "x509 -in ca.pem -outform der"),
        ] {
            let mut openssl = command("openssl", conversion.split(' '));
            quietly(openssl.args(["-out", name]).env("PASSWORD", password).current_dir(path("")))?;
            variables.push((name, path(name)));
        }
        let (certificate, key) = (path("SSL_pub_pem"), path("SSL_priv_pem"));
        let own =
            format!("ssl.certificate.location={certificate}\nssl.key.location={key}\nssl.key.password={password}\n");
        Ok(Self { properties: [properties, &own].concat(), variables })
    }
}
