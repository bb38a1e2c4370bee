//! Brokers with named listeners, the files that they read, and connections that are logged in.
//!
//! Invariants: a broker's first listener has the broker's own port, so that `bootstrap` and the admin port stay valid.
//! The logins here share no code with the broker's.

mod files;
mod link;

use std::ops::{Deref, DerefMut};

use harness::requests;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

pub(crate) use self::files::{Files, password};
pub(crate) use self::link::Link;
use crate::support::broker::{Broker, Options, free_port};
use crate::support::cluster::{Cluster, NODES};
use crate::support::wire::Wire;

/// Turns ACLs on, with `admin` as the super user.
pub(crate) const ACLS: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin"];
/// The users in the file `users`. Each has its [`password`].
pub(crate) const USERS: [&str; 3] = ["admin", "alice", "bob"];
/// One listener with SASL and without TLS.
pub(crate) const SASL: &[Listener] = &[("CLIENTS", "SASL_PLAINTEXT")];

/// A listener's name and its security protocol.
pub(crate) type Listener<'a> = (&'a str, &'a str);

/// A standalone broker and its files.
pub(crate) struct Secured {
    broker: Broker,
    pub files: Files,
}

impl Secured {
    /// A broker with these listeners, not started yet. See [`Broker::secure`].
    pub(crate) fn new(listeners: &[Listener]) -> Self {
        let (mut broker, files) = (Broker::new(Options::default()), Files::new());
        broker.secure(listeners, &files);
        Self { broker, files }
    }

    /// See [`Broker::set`].
    pub(crate) fn with(mut self, settings: &[&str]) -> Self {
        self.broker.set(settings, &self.files);
        self
    }

    pub(crate) fn shards(mut self, count: u32) -> Self {
        self.broker.options = self.broker.options.clone().shards(count);
        self
    }

    pub(crate) fn started(mut self) -> Self {
        self.broker.launch();
        self
    }
}

impl Deref for Secured {
    type Target = Broker;

    fn deref(&self) -> &Broker {
        &self.broker
    }
}

impl DerefMut for Secured {
    fn deref_mut(&mut self) -> &mut Broker {
        &mut self.broker
    }
}

/// Starts three brokers after `prepare` has seen each, and waits until they can store users and ACLs.
pub(crate) fn start_cluster(prepare: impl Fn(i32, &mut Broker)) -> Cluster {
    let mut cluster = Cluster::new(3, &Options::default());
    NODES.iter().for_each(|node| prepare(*node, &mut cluster[*node]));
    cluster.started()
}

impl Broker {
    /// Gives the next launch these listeners. Those with SASL take PLAIN and SCRAM for [`USERS`]. Those with TLS show
    /// `broker.pem`, which `ca.pem` has signed.
    pub(crate) fn secure(&mut self, listeners: &[Listener], files: &Files) {
        let ports = std::iter::once(self.port()).chain(std::iter::repeat_with(free_port));
        let addresses = listeners.iter().zip(ports).map(|((name, _), port)| format!("{name}://127.0.0.1:{port}"));
        let addresses = format!("listeners={}", addresses.collect::<Vec<_>>().join(","));
        let protocols: Vec<String> = listeners.iter().map(|(name, protocol)| format!("{name}:{protocol}")).collect();
        self.set(&[&addresses, &format!("listener.security.protocol.map={}", protocols.join(","))], files);
        // The records of `batch` are years old, and must outlast the first check of retention.
        self.set(&["log.retention.ms=-1"], files);
        if listeners.iter().any(|(_, protocol)| protocol.starts_with("SASL")) {
            files.write_users(&USERS);
            self.set(
                &["sasl.users.file={files}/users", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"],
                files,
            );
        }
        if listeners.iter().any(|(_, protocol)| protocol.ends_with("SSL")) {
            if !files.path("ca.pem").exists() {
                files.create_authority("ca");
                files.issue("broker", "ca", "/CN=broker");
            }
            self.set(&["ssl.keystore.location={files}/broker.pem", "ssl.key.location={files}/broker.key"], files);
        }
    }

    /// Adds or replaces `name=value` settings for the next launch. `{files}` stands for the folder of `files`.
    pub(crate) fn set(&mut self, settings: &[&str], files: &Files) {
        for setting in settings {
            let name = setting.split_inclusive('=').next().expect("name=value");
            self.options.settings.retain(|earlier| !earlier.starts_with(name));
            self.options.settings.push(setting.replace("{files}", &files.folder().display().to_string()));
        }
    }

    /// `host:port` of a listener.
    pub(crate) fn address(&self, listener: &str) -> String {
        let all = self.options.settings.iter().find_map(|setting| setting.strip_prefix("listeners="));
        let found =
            all.expect("named listeners").split(',').find_map(|one| one.strip_prefix(listener)?.strip_prefix("://"));
        found.expect("a listener of this broker").to_owned()
    }

    /// A connection to the first listener, logged in as one of the users in the file.
    pub(crate) fn login(&self, user: &str) -> Wire {
        self.connect().logged_in(user)
    }
}

impl Wire {
    /// Logs in with PLAIN and the user's [`password`].
    pub(crate) fn logged_in(mut self, user: &str) -> Wire {
        assert_eq!(self.try_login(user, &password(user)), Some(0), "{user} logs in");
        self
    }

    /// Logs in with PLAIN, and returns the error code. `None`: the broker closed the connection instead.
    pub(crate) fn try_login(&mut self, user: &str, password: &str) -> Option<i16> {
        let (handshake, token) = plain(user, password);
        assert_eq!(self.try_ask(&handshake, 1)?.error_code, 0);
        Some(self.try_ask(&token, 2)?.error_code)
    }
}

/// The two requests of a login with PLAIN.
pub(crate) fn plain(user: &str, password: &str) -> (SaslHandshakeRequest, SaslAuthenticateRequest) {
    let token = requests::sasl_authenticate(format!("\0{user}\0{password}"));
    (requests::sasl_handshake("PLAIN"), token)
}
