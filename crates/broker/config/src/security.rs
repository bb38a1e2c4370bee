//! The settings of security, by Kafka's names: listeners, TLS, SASL, ACLs, limits, the peer and admin listeners.
//!
//! *Invariants*: clients can change only the limits on connections, so no client can make the broker read a file or a
//! URL. A broker without these settings has one listener, `PLAINTEXT`, and protects nothing.
//! *Not here*: reading the files that they name (the crates `tls` and `security`).

mod listeners;
mod scope;
mod table;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use auth::settings::{PeerTls, Sasl, Tls};
use metadata::image::{Authorizer, Image};

use crate::process::{ProcessConfig, ProcessSettings};
use crate::value::Value;
use crate::{Doubt, Origin, Setting};
pub use listeners::{Listener, PLAINTEXT};
use scope::Scope;
pub(crate) use scope::{name_of_variable, setting};
pub(crate) use table::limits_by_ip;
pub use table::{ListenerSettings, SecuritySettings};

pub(crate) const REPLACED_BY_LISTENERS: [&str; 3] = ["kafka-port", "bind-addr", "advertised-addr"];

/// What protects the broker, apart from its listeners.
#[derive(Clone, Debug, PartialEq)]
pub struct Security {
    /// This broker's own. [`Security::authorizer_in`] gives the one in force.
    pub authorizer: Option<Authorizer>,
    /// Whether this broker has an authorizer, or all its listeners know their clients.
    pub checks_clients: bool,
    pub failed_login_delay: Duration,
    /// For how long a client that was idle may exceed its quota.
    pub quota_burst: Duration,
    pub audit_log: Option<PathBuf>,
    pub peer: Option<PeerTls>,
    pub admin_tls: Option<Tls>,
    /// `None`: the operator has not decided, so the admin listener guards names as the other listeners do.
    pub admin_asks_password: Option<bool>,
    /// The users of the admin listener; set if it may ask for a password.
    pub admin_users: Option<Sasl>,
}

impl Security {
    /// A broker uses the cluster's authorizer if that is stricter than its own. Otherwise it would open the whole cluster.
    #[inline]
    pub fn authorizer_in<'a>(&'a self, image: &'a Image) -> Option<&'a Authorizer> {
        match &self.authorizer {
            Some(own) if !own.allows_without_acl => Some(own),
            own => own.iter().chain(image.authorizer()).min_by_key(|it| it.allows_without_acl),
        }
    }

    /// Whether the admin listener shows the names of topics and groups only to a user.
    pub fn admin_hides_names(&self, image: Option<&Image>) -> bool {
        self.admin_asks_password.unwrap_or(self.checks_clients || image.and_then(Image::authorizer).is_some())
    }
}

/// The name of a setting, and why it is refused.
pub(crate) type Refusal = (String, String);

/// The values that were given, by their full names, such as `listener.name.external.ssl.client.auth`.
#[derive(Default)]
pub(crate) struct Values(BTreeMap<String, (Value, Origin)>);

impl Values {
    pub(crate) fn assign(&mut self, name: &str, value: Value, origin: &Origin) {
        self.0.insert(scope::normal(name), (value, origin.clone()));
    }

    fn broker_wide(&self) -> SecuritySettings {
        let mut settings = SecuritySettings::default();
        for Setting { name, .. } in SecuritySettings::TABLE {
            self.0.get(*name).into_iter().for_each(|(value, _)| settings.assign(name, value.clone()));
        }
        settings
    }

    /// A relative path in the settings file begins at that file's folder, so that the folder can be copied.
    fn path(&self, name: &str, text: &str) -> PathBuf {
        match self.0.get(name) {
            Some((_, Origin::File { path, .. })) => path.parent().unwrap_or(Path::new("")).join(text),
            Some(_) | None => text.into(),
        }
    }

    fn first_with(&self, prefix: &str) -> Option<String> {
        self.0.keys().find(|name| name.starts_with(prefix)).cloned()
    }

    /// The listeners that `listeners` names, if it is given. The first then stands for `--kafka-port` and its companions.
    pub(crate) fn listeners(
        &self,
        process: &mut ProcessSettings,
        is_given: impl Fn(&str) -> bool,
    ) -> Result<Option<Vec<Listener>>, Refusal> {
        let settings = self.broker_wide();
        let Some(name) = ["listeners", "advertised.listeners"].into_iter().find(|name| is_given(name)) else {
            return Ok(None);
        };
        if let Some(flag) = REPLACED_BY_LISTENERS.into_iter().find(|flag| is_given(flag)) {
            return Err((
                name.into(),
                format!(
                    "{flag} describes a listener too; listeners and advertised.listeners replace kafka-port, bind-addr and advertised-addr"
                ),
            ));
        }
        let all = listeners::parse(&settings, self)?;
        let Listener { bind, advertised, .. } = &all[0];
        (process.kafka_port, process.advertised_addr) = (bind.port(), advertised.to_string());
        process.bind_addr = Some(bind.ip().to_string());
        Ok(Some(all))
    }

    pub(crate) fn resolve(&self, process: &ProcessConfig) -> Result<(Security, Vec<Doubt>), Refusal> {
        let settings = self.broker_wide();
        let admin_asks_password = settings.admin_authentication.map(|it| it == "basic");
        let authorizer = settings.authorizer_class_name.filter(|name| !name.is_empty()).map(|_| Authorizer {
            super_users: table::principals(&settings.super_users).map(str::to_owned).collect(),
            allows_without_acl: settings.allow_everyone_if_no_acl_found,
        });
        let checks_clients = authorizer.is_some() || process.listeners.iter().all(Listener::knows_its_clients);
        let peer_bind = process.cluster.as_ref().map(|cluster| cluster.raft_bind);
        if let Some(bind) =
            peer_bind.filter(|it| checks_clients && !it.ip().is_loopback() && settings.peer_tls.is_none())
        {
            let why = format!(
                "this broker checks its clients, but whoever reaches its peer port {bind} could read and change \
                 everything. Set peer.tls=require (see docs/operate/security.md#between-brokers), or peer.tls=off if a \
                 firewall guards that port"
            );
            return Err(("peer.tls".into(), why));
        }
        let admin = Scope::alone("admin.", self);
        let security = Security {
            authorizer,
            checks_clients,
            failed_login_delay: Duration::from_millis(settings.connection_failed_authentication_delay_ms),
            quota_burst: Duration::from_secs(
                (settings.quota_window_num - 1).max(1) * settings.quota_window_size_seconds,
            ),
            audit_log: settings.audit_log_file.map(|text| self.path("audit.log.file", &text)),
            peer: self.peer(settings.peer_tls.as_deref().unwrap_or("off"), &settings.peer_ssl_allowed_names)?,
            admin_tls: self.first_with("admin.ssl.").map(|_| admin.tls(true)).transpose()?,
            admin_asks_password,
            admin_users: admin_asks_password.unwrap_or(checks_clients).then(|| Scope::alone("", self).passwords()),
        };
        self.refuse_unused(process, &security)?;
        let doubts = self.doubts(process, &security);
        Ok((security, doubts))
    }

    fn peer(&self, mode: &str, allowed_names: &str) -> Result<Option<PeerTls>, Refusal> {
        if mode == "off" {
            return Ok(None);
        }
        let (scope, allowed_names) =
            (Scope::alone("peer.", self), table::words(allowed_names).map(str::to_owned).collect());
        let (keystore, truststore) = (scope.keystore("peer.tls")?, scope.truststore("peer.tls")?);
        Ok(Some(PeerTls { is_required: mode == "require", keystore, truststore, allowed_names }))
    }

    /// An operator who has given such a setting believes that something is protected.
    fn refuse_unused(&self, process: &ProcessConfig, security: &Security) -> Result<(), Refusal> {
        let listeners = &process.listeners;
        let has_sasl = security.admin_users.is_some() || listeners.iter().any(|it| it.sasl.is_some());
        let families = [
            ("ssl.", listeners.iter().any(|it| it.tls.is_some()), "SSL or SASL_SSL"),
            ("sasl.", has_sasl, "SASL_SSL or SASL_PLAINTEXT"),
        ];
        for (prefix, is_used, protocols) in families {
            if let Some(name) = self.first_with(prefix).filter(|_| !is_used) {
                return Err((
                    name,
                    format!("it has no effect, because no listener of `listeners` has the protocol {protocols}"),
                ));
            }
        }
        for name in self.0.keys().filter(|name| name.starts_with(scope::OF_LISTENER)) {
            let owner = listeners.iter().find_map(|it| Some((it, name.strip_prefix(&scope::of_listener(&it.name))?)));
            let why = match owner {
                None => "`listeners` has no listener of that name",
                Some((listener, rest)) if rest.starts_with("ssl.") && listener.tls.is_none() => {
                    "that listener has no TLS"
                }
                Some((listener, rest)) if rest.starts_with("sasl.") && listener.sasl.is_none() => {
                    "that listener has no SASL"
                }
                Some(_) => continue,
            };
            return Err((name.clone(), format!("it has no effect, because {why}")));
        }
        if self.0.contains_key("listener.security.protocol.map")
            && listeners.iter().all(|it| it.name == PLAINTEXT)
            && !self.0.contains_key("listeners")
            && !self.0.contains_key("advertised.listeners")
        {
            return Err(("listener.security.protocol.map".into(), "it has no effect without `listeners`".into()));
        }
        Ok(())
    }

    fn doubts(&self, process: &ProcessConfig, security: &Security) -> Vec<Doubt> {
        let has_open_peer_port = process.cluster.is_some() && !security.peer.as_ref().is_some_and(|it| it.is_required);
        let is_admin_remote = !process.admin_bind.ip().is_loopback();
        let all = [
            (
                security.checks_clients && has_open_peer_port,
                "peer.tls",
                "whoever reaches the peer listener can read and change everything, despite logins and ACLs",
                "set peer.tls=require",
            ),
            (
                security.checks_clients && is_admin_remote && security.admin_asks_password == Some(false),
                "admin.authentication",
                "whoever reaches the admin listener sees the names of all topics and groups",
                "set admin.authentication=basic",
            ),
            (
                security.admin_asks_password == Some(true) && is_admin_remote && security.admin_tls.is_none(),
                "admin.authentication",
                "passwords cross the network unencrypted",
                "set admin.ssl.keystore.location",
            ),
            (
                security.authorizer.as_ref().is_some_and(|it| it.super_users.is_empty() && !it.allows_without_acl),
                "super.users",
                "without a super user, nobody can create the first ACL",
                "name one, such as User:admin",
            ),
            (
                security.authorizer.is_none() && table::principals(&self.broker_wide().super_users).next().is_some(),
                "super.users",
                "without an authorizer, every client may do everything",
                "set authorizer.class.name",
            ),
            (
                security.peer.is_none() && self.first_with("peer.ssl.").is_some(),
                "peer.tls",
                "it is off, so peer.ssl.* has no effect",
                "set it to prefer or require",
            ),
        ];
        all.into_iter()
            .filter(|it| it.0)
            .map(|(_, name, why, remedy)| Doubt { name, why: why.into(), remedy: remedy.into() })
            .chain(process.listeners.iter().filter_map(|listener| self.ignored_client_auth(listener)))
            .collect()
    }

    /// As in Kafka, a listener with SASL does not inherit `ssl.client.auth`.
    fn ignored_client_auth(&self, listener: &Listener) -> Option<Doubt> {
        let name = "ssl.client.auth";
        let (wanted, own) = (self.0.get(name)?.0.to_string(), scope::of_listener(&listener.name) + name);
        let is_ignored = listener.tls.is_some() && listener.sasl.is_some() && !self.0.contains_key(&own);
        (is_ignored && wanted != "none").then(|| Doubt {
            name,
            why: format!("listener {} has SASL, so it ignores this and asks for no certificate", listener.name),
            remedy: format!("set {own} to {wanted}, or to none if that is meant"),
        })
    }
}

#[cfg(test)]
mod tests;
