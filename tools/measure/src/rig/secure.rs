//! The brokers' second listener, which needs TLS or SASL, and the credentials for it.
//!
//! Invariants: if the listener has TLS and no login, a cluster also replicates over TLS. Kafka does that through the
//!   same listener, and Chronik through its peer listener.

use std::path::Path;

use anyhow::Result;
use harness::cluster::ports;
use harness::secrets::Secrets;

use crate::turns::Side;

pub(crate) struct SecureListener {
    pub secrets: Secrets,
    /// The path of a properties file with which a client can connect to this listener.
    pub(super) properties: String,
    protocol: &'static str,
    /// The cluster's first port.
    first: u16,
    nodes: u16,
}

impl SecureListener {
    /// Creates credentials in `folder`.
    pub(super) fn create(protocol: &'static str, first: u16, nodes: u16, folder: &Path) -> Result<Self> {
        let secrets = Secrets::create(folder)?;
        let properties = secrets.write(protocol, &secrets.for_java(protocol))?;
        Ok(Self { secrets, properties, protocol, first, nodes })
    }

    /// The first broker's `host:port`.
    pub(crate) fn address(&self) -> String {
        self.address_of(1)
    }

    /// These listeners follow the two other ports of each broker.
    fn address_of(&self, node: i32) -> String {
        format!("127.0.0.1:{}", i32::from(self.first + 2 * self.nodes) + node - 1)
    }

    /// The settings that give a broker of `side` both its listeners.
    pub(super) fn settings(&self, side: Side, node: i32) -> Vec<String> {
        let Self { secrets, protocol, .. } = self;
        let (_, port) = ports(self.first, self.nodes).find(|(id, _)| *id == node).expect("the node is of this cluster");
        let mut listeners = format!("PLAINTEXT://127.0.0.1:{port},{protocol}://{}", self.address_of(node));
        let mut settings = Vec::new();
        if side == Side::Kafka {
            settings.push(format!("advertised.listeners={listeners}"));
            settings.push("listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL".into());
            listeners += &format!(",CONTROLLER://127.0.0.1:{}", port + 1);
        }
        settings.push(format!("listeners={listeners}"));
        settings.extend(secrets.tls_settings().into_iter().filter(|_| protocol.ends_with("SSL")));
        settings.extend(secrets.sasl_settings().into_iter().filter(|_| protocol.starts_with("SASL")));
        if self.nodes > 1 && *protocol == "SSL" {
            settings.extend(self.replication_settings(side));
        }
        settings
    }

    fn replication_settings(&self, side: Side) -> Vec<String> {
        if side != Side::Kafka {
            return self.secrets.peer_settings();
        }
        vec![
            "inter.broker.listener.name=SSL".to_owned(),
            "ssl.truststore.type=PEM".to_owned(),
            format!("ssl.truststore.location={}", self.secrets.path("ca.pem")),
        ]
    }
}
