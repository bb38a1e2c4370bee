//! The security state that all threads of a broker share: keys and users from files (`stores`, `reload`), keys for
//! tokens (`jwks`), the usage of quotas (`allowances`), and the audit log (`audit`).
//!
//! *Which core*: any. Files are read, and the log is written, on threads of their own.
//! *Invariants*: a broker without the settings of security starts no thread here. No secret is logged.
//! *Not here*: the logic of SASL and ACLs (the crate `auth`), logins (`api::connection`, `api::access::login`), the
//! rule of each API (`api::authorize`).

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod allowances;
pub mod audit;
mod jwks;
mod reload;
pub mod stores;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicI32;

use auth::acl::{CLUSTER, Client, Operation, ResourceType, Verdict};
use auth::credential::{Credential, ScramHash};
use auth::principal::Rules;
use auth::sasl::gssapi::TicketVerifier;
use auth::sasl::{Exchange, FileUsers, Known, Passwords, Step, Users};
use auth::settings::{OAuth, Secret};
use config::Config;
use kerberos::Acceptor;
use metadata::image::{Authorizer, Image};
use metrics::SecurityMetrics;
use runtime::Urgency;
use rustls::ServerConfig;
use tls::PeerConfigs;

pub(crate) use allowances::Allowances;
use audit::{Audit, Event};
use jwks::Jwks;
pub use stores::Reloaded;
use stores::{ListenerStores, Stores};

pub struct Security {
    policy: config::security::Security,
    /// In the order of the settings.
    listeners: Vec<ListenerGuard>,
    pub peer: Option<Arc<Reloaded<PeerConfigs>>>,
    pub admin_tls: Option<Arc<Reloaded<ServerConfig>>>,
    admin_users: Option<Arc<Reloaded<FileUsers>>>,
    passwords: Passwords,
    pub allowances: Allowances,
    /// The open share sessions of all shards, for `group.share.max.share.sessions`.
    pub share_sessions: AtomicI32,
    pub audit: Option<Audit>,
}

struct ListenerGuard {
    tls: Option<(Arc<Reloaded<ServerConfig>>, Rules)>,
    users: Option<Arc<Reloaded<FileUsers>>>,
    tokens: Option<(OAuth, Arc<Jwks>)>,
    kerberos: Option<Acceptor>,
}

/// Whether an operation is allowed, and why.
pub struct Decision<'a> {
    pub is_allowed: bool,
    reason: Result<Verdict<'a>, &'static str>,
}

impl Decision<'_> {
    /// The deciding ACL, or what has stood in for one.
    pub fn reason(&self) -> String {
        match self.reason {
            Ok(Verdict::Allowed(acl) | Verdict::Denied(acl)) => acl.to_string(),
            Ok(Verdict::NoMatch) => "no ACL allows it".to_owned(),
            Ok(Verdict::NoAcl) => "the resource has no ACL".to_owned(),
            Err(reason) => reason.to_owned(),
        }
    }
}

/// The answer to a name and a password at the admin listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminVerdict {
    Admitted,
    Unknown,
    /// The user may not describe the cluster.
    Forbidden,
    Busy,
}

/// The users of a file, and those in the metadata. The file comes first, so that editing it replaces a lost password.
struct AllUsers<'a>(Option<Arc<FileUsers>>, Option<&'a Image>);

impl Users for AllUsers<'_> {
    fn credential(&self, user: &str, hash: ScramHash) -> Option<&Credential> {
        self.0.as_ref().and_then(|file| file.credential(user, hash)).or_else(|| self.1?.credential(user, hash))
    }
}

impl Security {
    /// Reads all files, and starts the threads that the settings need. `random` must be unpredictable.
    ///
    /// # Errors
    /// A file cannot be used. The text names it, the cause and the remedy.
    pub fn start(config: &Config, metrics: &Arc<SecurityMetrics>, random: [u8; 32]) -> Result<Arc<Security>, String> {
        let policy = config.security.clone();
        let audit = policy.audit_log.as_deref().map(|path| Audit::start(path, metrics.clone())).transpose()?;
        let Stores { listeners: files, peer, admin_tls, admin_users, all } = Stores::load(config, random).usable()?;
        let mut listeners = Vec::new();
        for (listener, ListenerStores { tls, users }) in config.process.listeners.iter().zip(files) {
            let rules = listener.tls.as_ref().map(|tls| Rules::parse(&tls.principal_rules)).transpose()?;
            let oauth = listener.sasl.as_ref().and_then(|sasl| sasl.oauth.clone());
            let kerberos = listener.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref());
            let tickets = kerberos.map(Acceptor::new).transpose()?;
            for doubt in tickets.iter().flat_map(|acceptor| acceptor.setup_warnings(&listener.advertised.host)) {
                tracing::warn!("listener {}: {doubt}", listener.name);
            }
            listeners.push(ListenerGuard {
                tls: tls.zip(rules),
                users,
                tokens: oauth.map(|oauth| Jwks::start(&oauth).map(|jwks| (oauth, jwks))).transpose()?,
                kerberos: tickets,
            });
        }
        let security = Security {
            listeners,
            peer,
            admin_tls,
            admin_users,
            passwords: Passwords::new(random),
            allowances: Allowances::new(policy.quota_burst),
            share_sessions: AtomicI32::new(0),
            audit,
            policy,
        };
        reload::start(all, metrics, security.audit.clone())?;
        Ok(Arc::new(security))
    }

    /// The present keys of a listener with TLS, and its rules for the names of users.
    pub fn tls(&self, listener: usize) -> Option<(Arc<ServerConfig>, &Rules)> {
        self.listeners[listener].tls.as_ref().map(|(config, rules)| (config.get(), rules))
    }

    pub fn is_file_user(&self, user: &str) -> bool {
        let mut files = self.listeners.iter().map(|listener| &listener.users).chain([&self.admin_users]).flatten();
        files.any(|file| file.get().contains(user))
    }

    /// Whether a user may still log in with a password.
    pub fn has_password(&self, image: &Image, user: &str) -> bool {
        [ScramHash::Sha256, ScramHash::Sha512].into_iter().any(|hash| image.credential(user, hash).is_some())
            || self.is_file_user(user)
    }

    /// One step of a login. It may take milliseconds, so it must not run on an executor.
    pub fn step(&self, listener: usize, exchange: &mut Exchange, token: &[u8], image: &Image, now_ms: i64) -> Step {
        let ListenerGuard { users, tokens, kerberos, .. } = &self.listeners[listener];
        let users = AllUsers(users.as_ref().map(|file| file.get()), Some(image));
        let keys = tokens.as_ref().map(|it| it.1.keys());
        let rules = tokens.as_ref().map(|it| &it.0).zip(keys.as_deref());
        let tickets = kerberos.as_ref().map(|acceptor| acceptor as &dyn TicketVerifier);
        let step =
            exchange.step(token, &Known { users: &users, passwords: &self.passwords, tokens: rules, tickets, now_ms });
        tokens.iter().filter(|_| exchange.lacks_key()).for_each(|(_, jwks)| jwks.on_unknown_key());
        step
    }

    /// Whether requests must pass their rules at all: to be checked, or to be recorded.
    #[inline]
    pub fn watches_requests(&self, image: &Image) -> bool {
        self.policy.authorizer_in(image).is_some() || self.audit.is_some()
    }

    /// The authorizer that decides about a principal, or why the ACLs do not apply to it.
    fn authorizer_for<'a>(&'a self, image: Option<&'a Image>, principal: &str) -> Result<&'a Authorizer, &'static str> {
        match image.map_or(self.policy.authorizer.as_ref(), |image| self.policy.authorizer_in(image)) {
            Some(authorizer) if authorizer.super_users.iter().any(|user| user == principal) => Err("super user"),
            Some(authorizer) => Ok(authorizer),
            None => Err("there is no authorizer"),
        }
    }

    pub fn decide<'a>(
        &self,
        image: &'a Image,
        client: Client<'_>,
        operation: Operation,
        (kind, name): (ResourceType, &str),
    ) -> Decision<'a> {
        let authorizer = match self.authorizer_for(Some(image), client.principal) {
            Ok(authorizer) => authorizer,
            Err(exemption) => return Decision { is_allowed: true, reason: Err(exemption) },
        };
        let verdict = image.acls().decide(client, operation, kind, name);
        let is_allowed = match verdict {
            Verdict::Allowed(_) => true,
            Verdict::Denied(_) | Verdict::NoMatch => false,
            Verdict::NoAcl => authorizer.allows_without_acl,
        };
        Decision { is_allowed, reason: Ok(verdict) }
    }

    /// Whether the operation is allowed on at least one resource of this kind, which need not exist.
    pub fn allows_on_any(&self, image: &Image, client: Client<'_>, operation: Operation, kind: ResourceType) -> bool {
        let authorizer = self.authorizer_for(Some(image), client.principal).ok();
        authorizer.is_none_or(|it| image.acls().allows_on_any(client, operation, kind, it.allows_without_acl))
    }

    pub fn may_describe_cluster(&self, image: &Image, principal: &str, address: SocketAddr) -> bool {
        let client = Client { principal, host: address.ip().to_canonical() };
        self.decide(image, client, Operation::Describe, (ResourceType::Cluster, CLUSTER)).is_allowed
    }

    /// `image` is `None` while the broker has no metadata: only the users of the file are known then.
    pub async fn admits_admin(
        self: &Arc<Self>,
        image: Option<Arc<Image>>,
        address: SocketAddr,
        user: String,
        password: Secret,
    ) -> AdminVerdict {
        let (security, principal) = (self.clone(), format!("User:{user}"));
        let known = image.clone();
        let check = move || {
            let users = AllUsers(security.admin_users.as_ref().map(|file| file.get()), known.as_deref());
            security.passwords.check(&users, &user, password.expose())
        };
        let Some(is_right) = runtime::compute(Urgency::Client, check).await else { return AdminVerdict::Busy };
        let may_describe = |image: Arc<Image>| self.may_describe_cluster(&image, &principal, address);
        let is_exempt = self.authorizer_for(image.as_deref(), &principal).is_err();
        let (verdict, event, result) = match is_right {
            false => (AdminVerdict::Unknown, "login", "failed"),
            true if is_exempt || image.is_some_and(may_describe) => {
                return AdminVerdict::Admitted;
            }
            true => (AdminVerdict::Forbidden, "access", "denied"),
        };
        self.record(|| Event::of_client(event, result, "admin", address, &principal));
        verdict
    }

    /// Passes an event to the audit log, if there is one.
    pub fn record(&self, event: impl FnOnce() -> Event) {
        self.audit.iter().zip([event]).for_each(|(audit, event)| audit.record(event()));
    }
}
