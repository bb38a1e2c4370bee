//! Which of librdkafka's tests need a certain security protocol, and the files and variables that they read.

use anyhow::Result;
use project::command::{command, quietly};

use super::Job;
use crate::security::{self, Protocol, secrets};

/// These tests skip themselves, wholly or in part, with any other protocol. So they use this one in every run.
const PINNED: [(Protocol, &[&str]); 3] = [
    (Protocol::Plaintext, &["0016", "0052", "0075", "0109", "0115", "0119"]),
    (Protocol::Ssl, &["0097"]),
    (Protocol::SaslSsl, &["0081", "0135", "0142"]),
];

pub(super) fn protocol_of(job: &Job) -> Protocol {
    let pinned = PINNED.iter().find(|(_, numbers)| numbers.contains(&job.number.as_str()));
    pinned.map_or_else(security::protocol, |(protocol, _)| *protocol)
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
