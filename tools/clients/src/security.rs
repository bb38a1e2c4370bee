//! How the tests' clients reach the brokers: in plain text, or with `--secure` over SASL_SSL.
//!
//! Invariants: a secure cluster has no listener in plain text unless a suite adds one, and its brokers use mutual TLS
//!   among themselves. ACLs are on, and allow what no ACL names, as the clients' own test rigs have it.

use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Result;
use harness::secrets::{AUTHORIZER, Secrets, USER};
use project::install::kafka;

pub(crate) const ACLS: [&str; 2] = [AUTHORIZER, "allow.everyone.if.no.acl.found=true"];
const JAVA_FILE: &str = "java.properties";
const KCAT_FILE: &str = "kcat.conf";

static RUN: OnceLock<(Secrets, Protocol)> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Plaintext,
    /// With client certificates, which are requested.
    Ssl,
    SaslSsl,
}

impl Protocol {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// The settings of a broker whose listener has this protocol and port.
    pub(crate) fn settings(self, port: u16) -> Vec<String> {
        let own = match self {
            Self::Plaintext => return Vec::new(),
            Self::Ssl => {
                let trusted = format!("ssl.truststore.location={}", secrets().path("ca.pem"));
                vec!["ssl.client.auth=requested".to_owned(), trusted]
            }
            Self::SaslSsl => secrets().sasl_settings(),
        };
        let listener = vec![format!("listeners={}://127.0.0.1:{port}", self.name())];
        [listener, own, secrets().tls_settings(), ACLS.map(str::to_owned).to_vec()].concat()
    }
}

/// Makes the keys of this run. Must be called once, before the other functions.
pub(crate) fn prepare(folder: &Path, is_secure: bool) -> Result<()> {
    let secrets = Secrets::create(folder)?;
    let protocol = if is_secure { Protocol::SaslSsl } else { Protocol::Plaintext };
    secrets.write(JAVA_FILE, &secrets.for_java(protocol.name()))?;
    secrets.write(KCAT_FILE, &secrets.for_librdkafka(protocol.name()))?;
    RUN.get_or_init(|| (secrets, protocol));
    Ok(())
}

pub(crate) fn secrets() -> &'static Secrets {
    &RUN.get().expect("prepared").0
}

/// The protocol of this run.
pub(crate) fn protocol() -> Protocol {
    RUN.get().expect("prepared").1
}

/// The protocol of a client's suite in this run. The clients in franz-go's tests can use TLS, but not log in.
pub(crate) fn protocol_for(client: &str) -> Protocol {
    if is_secure() && client == "franz-go" { Protocol::Ssl } else { protocol() }
}

fn is_secure() -> bool {
    protocol() != Protocol::Plaintext
}

/// A Java client's properties, one on each line; none in plain text.
pub(crate) fn java_properties() -> String {
    if is_secure() { secrets().for_java(protocol().name()) } else { String::new() }
}

pub(crate) fn tool_arguments() -> Vec<String> {
    if is_secure() { vec!["--command-config".to_owned(), secrets().path(JAVA_FILE)] } else { Vec::new() }
}

pub(crate) fn kcat_arguments() -> Vec<String> {
    if is_secure() { vec!["-F".to_owned(), secrets().path(KCAT_FILE)] } else { Vec::new() }
}

/// See [`kafka::tool`].
pub(crate) fn tool(class: &str, bootstrap: &str) -> Result<Command> {
    let mut tool = kafka::tool(class, bootstrap)?;
    tool.args(tool_arguments());
    Ok(tool)
}

/// The variables that the programs in tests/clients read.
pub(crate) fn variables() -> [(&'static str, String); 5] {
    [
        ("PROTOCOL", protocol().name().to_owned()),
        ("CA_FILE", secrets().path("ca.pem")),
        ("SASL_USER", USER.to_owned()),
        ("SASL_PASSWORD", secrets().password.clone()),
        ("JAVA_PROPERTIES", java_properties()),
    ]
}
