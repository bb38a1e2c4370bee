//! The settings files that `init-secure` writes, and what it prints.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use auth::settings::Secret;
use tls::issue::CERTIFICATE_DAYS;

use super::folder::Folder;
use super::layout::{ADMIN_OFFSET, Layout, Node, PEER_OFFSET, Role};

pub(super) fn settings(node: &Node, layout: &Layout) -> String {
    let ip = match (node.address.host.parse::<IpAddr>(), node.address.is_loopback()) {
        (Ok(ip), true) => ip,
        (Err(_), true) => Ipv4Addr::LOCALHOST.into(),
        (Ok(IpAddr::V6(_)), false) => Ipv6Addr::UNSPECIFIED.into(),
        (_, false) => Ipv4Addr::UNSPECIFIED.into(),
    };
    let bound = |offset| SocketAddr::new(ip, node.port() + offset);
    let mut text = format!(
        r#"# Settings of broker {id}. Key files and the users file are relative to this file.
node-id = {id}

## Clients
listeners = "SASL_SSL://{listener}"
"advertised.listeners" = "SASL_SSL://{address}"
"ssl.keystore.location" = "broker.pem"
"sasl.enabled.mechanisms" = "SCRAM-SHA-256,SCRAM-SHA-512"
"sasl.users.file" = "users"

## Every user but these needs ACLs
"authorizer.class.name" = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
"super.users" = ["User:admin"]

## Status page and metrics, on this machine only unless you set admin-bind-addr
"admin.ssl.keystore.location" = "broker.pem"
"admin.authentication" = "basic"
"#,
        id = node.id,
        listener = bound(0),
        address = node.address,
    );
    if node.role != Role::Standalone {
        let voters = layout.nodes.iter().filter(|node| node.role == Role::Voter);
        let peers: Vec<String> = voters.map(|voter| format!("{}@{}", voter.id, voter.at(PEER_OFFSET))).collect();
        text += &format!(
            r#"
## Other brokers. They have a CA of their own, so no client's certificate admits a broker
raft-addr = "{listener}"
peers = "{peers}"
bootstrap = {is_voter}
"peer.tls" = "require"
"peer.ssl.keystore.location" = "peer.pem"
"peer.ssl.truststore.location" = "peer-ca.pem"
"#,
            listener = bound(PEER_OFFSET),
            peers = peers.join(","),
            is_voter = node.role == Role::Voter,
        );
    }
    text
}

pub(super) fn users(password: &Secret) -> String {
    format!("# name:password. Keep this file the same on all brokers.\nadmin:{}\n", password.expose())
}

fn servers(layout: &Layout) -> String {
    layout.nodes.iter().map(|node| node.address.to_string()).collect::<Vec<_>>().join(",")
}

/// The CA's certificate is in the file, so that it works wherever it is copied.
pub(super) fn client_properties(layout: &Layout, certificate: &str, password: &Secret) -> String {
    format!(
        r#"# For Java clients, Kafka's tools and chronik: --command-config FILE
bootstrap.servers={}
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="{}";
ssl.truststore.type=PEM
ssl.truststore.certificates={}
"#,
        servers(layout),
        password.expose(),
        certificate.lines().collect::<Vec<_>>().join("\\n\\\n  ")
    )
}

pub(super) fn kcat_conf(layout: &Layout, certificate: &Path, password: &Secret) -> String {
    format!(
        "# For kcat -F FILE, and other clients built on librdkafka. On another machine, correct ssl.ca.location.
bootstrap.servers={}
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.username=admin
sasl.password={}
ssl.ca.location={}
ssl.endpoint.identification.algorithm=https
",
        servers(layout),
        password.expose(),
        certificate.display()
    )
}

pub(super) fn instructions(folder: &Folder, layout: &Layout) -> String {
    let path = |name: &str| quoted(&folder.path(name).to_string_lossy());
    let first = &layout.nodes[0];
    let done = match &folder.created[..] {
        [] => format!("{} is complete; nothing was changed.", path("")),
        created if created.iter().any(|name| name == "ca.pem") => {
            format!("Wrote keys, a user and settings to {}", path(""))
        }
        created => format!("Added to {}: {}", path(""), created.join(", ")),
    };
    let start = |node: &Node| match node.address.is_loopback() {
        true => format!("  chronik-server --config {} run\n", path(&format!("{}/chronik.toml", node.folder()))),
        false => {
            format!("  chronik-server --config {}/chronik.toml run    # on {}\n", node.folder(), node.address.host)
        }
    };
    let ports = |node: &Node| {
        let peers = match node.role {
            Role::Standalone => String::new(),
            Role::Voter | Role::Joiner => format!(", other brokers {}", node.at(PEER_OFFSET)),
        };
        format!(
            "  {}: clients {}{peers}, admin localhost:{}\n",
            node.folder(),
            node.address,
            node.port() + ADMIN_OFFSET
        )
    };
    let (how, own) = match (first.address.is_loopback(), layout.nodes.len()) {
        (true, 1) => ("Start the broker", path(&first.folder())),
        (true, _) => ("Start each broker in a terminal of its own", path(&first.folder())),
        (false, _) => {
            ("Copy each node-N folder, and nothing else, to its machine. Start the broker there", "node-N".into())
        }
    };
    format!(
        r#"{done}

Addresses and ports:
{ports}
{how}. It keeps its data in ./data:
{starts}
Or run it as the packaged service, one broker for each machine:
  sudo install -b -o root -g chronik -m 0640 {own}/* /etc/chronik/
  echo 'data-dir = "/var/lib/chronik"' | sudo tee -a /etc/chronik/chronik.toml
  sudo systemctl enable --now chronik

Connect as the super user admin, whose password is in {password}:
  chronik profile save admin --command-config {properties}
  chronik health --profile admin
  kcat -F {kcat} -L
  curl --cacert {ca} -u admin https://localhost:{admin_port}/metrics    # on the broker's machine

Keep {keys} secret and safe: its keys admit brokers. Certificates last {CERTIFICATE_DAYS} days. To renew one, delete
its broker.pem or peer.pem here, run this command again, and give the broker the new file; it needs no restart.
"#,
        ports = layout.nodes.iter().map(ports).collect::<String>(),
        starts = layout.nodes.iter().map(start).collect::<String>(),
        password = path(super::PASSWORD),
        properties = path("client.properties"),
        kcat = path("kcat.conf"),
        ca = path("ca.pem"),
        admin_port = first.port() + ADMIN_OFFSET,
        keys = path("ca/"),
    )
}

/// For a shell.
fn quoted(word: &str) -> String {
    match word.chars().all(|it| it.is_alphanumeric() || "/._-:".contains(it)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
