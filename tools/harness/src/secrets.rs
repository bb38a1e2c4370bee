//! New keys, certificates and a user in a folder, and the settings with which brokers and clients use them.
//!
//! | file | holds |
//! |---|---|
//! | `ca.pem`, `peer-ca.pem` | the CA of `broker` and `client`, and that of `peer` |
//! | `broker.pem`, `client.pem`, `peer.pem` | a key, and its certificate for loopback |
//! | `users` | [`USER`] and the password |

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tls::issue::{Authority, CERTIFICATE_DAYS};

pub const USER: &str = "tester";
pub const MECHANISM: &str = "SCRAM-SHA-512";
pub const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

pub struct Secrets {
    folder: PathBuf,
    pub password: String,
}

impl Secrets {
    /// `folder` must exist.
    pub fn create(folder: &Path) -> Result<Self> {
        let password = fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim().to_owned();
        let secrets = Self { folder: folder.to_owned(), password };
        for (issuer, holders) in [("ca", &["broker", "client"][..]), ("peer-ca", &["peer"])] {
            let own = Authority::generate(issuer)?;
            secrets.write(&format!("{issuer}.pem"), &own.certificate)?;
            for holder in holders {
                let issued = Authority::open(&own)?.issue(holder, &["localhost", "127.0.0.1"], CERTIFICATE_DAYS)?;
                secrets.write(&format!("{holder}.pem"), &[issued.key.expose(), &issued.certificate].concat())?;
            }
        }
        secrets.write("users", &format!("{USER}:{}\n", secrets.password))?;
        Ok(secrets)
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    /// Returns the file's path.
    pub fn write(&self, name: &str, text: &str) -> Result<String> {
        fs::write(self.path(name), text).with_context(|| self.path(name))?;
        Ok(self.path(name))
    }

    /// A broker's settings for listeners with TLS. Apache Kafka takes them too.
    pub fn tls_settings(&self) -> Vec<String> {
        vec![format!("ssl.keystore.location={}", self.path("broker.pem")), "ssl.keystore.type=PEM".to_owned()]
    }

    /// A broker's settings for listeners with SASL.
    pub fn sasl_settings(&self) -> Vec<String> {
        let mechanisms = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
        vec![format!("sasl.users.file={}", self.path("users")), mechanisms.to_owned()]
    }

    /// A broker's settings for mutual TLS with its peers.
    pub fn peer_settings(&self) -> Vec<String> {
        vec![
            "peer.tls=require".to_owned(),
            format!("peer.ssl.keystore.location={}", self.path("peer.pem")),
            format!("peer.ssl.truststore.location={}", self.path("peer-ca.pem")),
        ]
    }

    /// The properties of a Java client for a listener with this security protocol.
    pub fn for_java(&self, protocol: &str) -> String {
        format!(
            "security.protocol={protocol}\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             sasl.mechanism={MECHANISM}\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
             required username=\"{USER}\" password=\"{}\";\n",
            self.path("ca.pem"),
            self.password
        )
    }

    /// As [`Self::for_java`], for librdkafka.
    pub fn for_librdkafka(&self, protocol: &str) -> String {
        format!(
            "security.protocol={protocol}\nssl.ca.location={}\n\
             sasl.mechanism={MECHANISM}\nsasl.username={USER}\nsasl.password={}\n",
            self.path("ca.pem"),
            self.password
        )
    }
}
