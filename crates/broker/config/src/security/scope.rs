//! The prefixes that give a setting to one listener, to the peer listener or to the admin listener.
//!
//! *Invariants*: `peer.` and `admin.` inherit nothing, so that a client's certificate never admits a peer by accident.

use std::collections::BTreeMap;

use auth::settings::{ClientAuth, File, Kerberos, KeyStore, Mechanism, OAuth, Sasl, Secret, Tls, TrustStore};

use super::table::{ListenerSettings, SecuritySettings, words};
use super::{Refusal, Values};
use crate::Setting;
use crate::broker::BrokerConfig;
use crate::setting::variable_of;
use crate::value::Value;

pub(super) const OF_LISTENER: &str = "listener.name.";
const MAX_CONNECTIONS: &str = "max.connections";

/// The ways to give a key, and to give trusted certificates. A listener that uses one inherits no other.
const KEY_SOURCES: &[&str] =
    &["ssl.keystore.location", "ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.key.location"];
const TRUST_SOURCES: &[&str] = &["ssl.truststore.location", "ssl.truststore.certificates"];

/// Variables cannot tell `-` from `_`, so names of listeners do not either.
pub(super) fn normal(name: &str) -> String {
    name.to_lowercase().replace('-', "_")
}

pub(super) fn of_listener(name: &str) -> String {
    format!("{OF_LISTENER}{}.", normal(name))
}

fn of_listeners() -> impl Iterator<Item = &'static Setting> {
    ListenerSettings::TABLE.iter().chain(BrokerConfig::TABLE.iter().filter(|setting| setting.name == MAX_CONNECTIONS))
}

/// The row for a setting of security, whose name may have a prefix.
pub(crate) fn setting(name: &str) -> Option<&'static Setting> {
    let is_store = |it: &&Setting| it.name.starts_with("ssl.key") || it.name.starts_with("ssl.truststore.");
    let plain = SecuritySettings::TABLE.iter().chain(ListenerSettings::TABLE).find(|it| it.name == name);
    plain.or_else(|| match name.split_once('.')? {
        ("peer", rest) => ListenerSettings::TABLE.iter().filter(is_store).find(|it| it.name == rest),
        ("admin", rest) => ListenerSettings::TABLE.iter().find(|it| it.name == rest && rest.starts_with("ssl.key")),
        _ => {
            let (_, rest) = name.strip_prefix(OF_LISTENER)?.split_once('.')?;
            of_listeners().find(|it| it.name == rest)
        }
    })
}

/// The setting with a prefix that a variable stands for.
pub(crate) fn name_of_variable(variable: &str) -> Option<String> {
    of_listeners().find_map(|Setting { name, .. }| {
        let ending = format!("_{}", name.replace('.', "_").to_uppercase());
        let owner = variable.strip_prefix(&variable_of(""))?.strip_suffix(&ending)?.to_lowercase();
        let prefix = owner.strip_prefix("listener_name_").map_or_else(|| format!("{owner}."), of_listener);
        Some(format!("{prefix}{name}")).filter(|name| setting(name).is_some())
    })
}

/// The settings in force under one prefix.
pub(super) struct Scope<'a> {
    prefix: String,
    values: &'a Values,
    settings: ListenerSettings,
    /// The full name under which each setting was given.
    given: BTreeMap<&'static str, String>,
}

impl<'a> Scope<'a> {
    pub(super) fn alone(prefix: &str, values: &'a Values) -> Scope<'a> {
        let mut scope =
            Scope { prefix: prefix.into(), values, settings: ListenerSettings::default(), given: BTreeMap::new() };
        ListenerSettings::TABLE.iter().for_each(|setting| scope.take(prefix, setting.name));
        scope
    }

    pub(super) fn of_listener(name: &str, values: &'a Values) -> Scope<'a> {
        let mut scope = Scope::alone(&of_listener(name), values);
        let own = Vec::from_iter(scope.given.keys().copied());
        let is_replaced = |name: &&str| {
            let has_source =
                |sources: &[&str]| sources.contains(name) && sources[..2].iter().any(|it| own.contains(it));
            own.contains(name) || has_source(KEY_SOURCES) || has_source(TRUST_SOURCES)
        };
        ListenerSettings::TABLE
            .iter()
            .map(|it| it.name)
            .filter(|it| !is_replaced(it))
            .for_each(|name| scope.take("", name));
        scope
    }

    fn take(&mut self, prefix: &str, name: &'static str) {
        let full = format!("{prefix}{name}");
        if let Some((value, _)) = self.values.0.get(&full) {
            self.settings.assign(name, value.clone());
            self.given.insert(name, full);
        }
    }

    fn file(&self, name: &str, text: &Option<String>) -> Option<File> {
        let setting = self.given.get(name)?.clone();
        Some(File { path: self.values.path(&setting, text.as_ref()?), setting })
    }

    /// The prefix under which the first of these settings was given.
    fn prefix_of(&self, names: &[&str]) -> String {
        let found = names.iter().find_map(|name| self.given.get(name)?.strip_suffix(name));
        found.unwrap_or(&self.prefix).to_owned()
    }

    /// For an error: the setting's name without the prefix of a listener, which may use either.
    fn wanted(&self, name: &str) -> String {
        if self.prefix.starts_with(OF_LISTENER) { name.to_owned() } else { format!("{}{name}", self.prefix) }
    }

    /// `user` is the setting that needs the store.
    pub(super) fn keystore(&self, user: &str) -> Result<KeyStore, Refusal> {
        let (settings, location) = (&self.settings, self.wanted("ssl.keystore.location"));
        let store = KeyStore {
            prefix: self.prefix_of(KEY_SOURCES),
            location: self.file("ssl.keystore.location", &settings.ssl_keystore_location),
            password: settings.ssl_keystore_password.clone(),
            key_location: self.file("ssl.key.location", &settings.ssl_key_location),
            key_password: settings.ssl_key_password.clone(),
            key: settings.ssl_keystore_key.clone(),
            certificate_chain: settings.ssl_keystore_certificate_chain.as_ref().map(exposed),
        };
        let why = match (&store.location, &store.key, &store.certificate_chain) {
            (Some(_), None, None) | (None, Some(_), Some(_)) => return Ok(store),
            (None, None, None) => {
                format!("TLS needs a key and a certificate: set {location}, or run `chronik-server init-secure`")
            }
            (Some(_), ..) => format!("the key is given both by {location} and as text; give only one"),
            (None, ..) => "ssl.keystore.key and ssl.keystore.certificate.chain must be given together".to_owned(),
        };
        Err((user.into(), why))
    }

    pub(super) fn truststore(&self, user: &str) -> Result<TrustStore, Refusal> {
        let (settings, location) = (&self.settings, self.wanted("ssl.truststore.location"));
        let store = TrustStore {
            prefix: self.prefix_of(TRUST_SOURCES),
            location: self.file("ssl.truststore.location", &settings.ssl_truststore_location),
            password: settings.ssl_truststore_password.clone(),
            certificates: settings.ssl_truststore_certificates.as_ref().map(exposed),
        };
        match (&store.location, &store.certificates) {
            (Some(_), None) | (None, Some(_)) => Ok(store),
            (None, None) => Err((user.into(), format!("it needs the certificates to trust: set {location}"))),
            (Some(_), Some(_)) => {
                Err((user.into(), format!("certificates are given both by {location} and as text; give only one")))
            }
        }
    }

    /// With `has_other_login`, only the listener's own `ssl.client.auth` counts, as in Kafka.
    pub(super) fn tls(&self, has_other_login: bool) -> Result<Tls, Refusal> {
        let settings = &self.settings;
        let asking =
            self.given.get("ssl.client.auth").filter(|name| !has_other_login || name.starts_with(&self.prefix));
        let client_auth = match (asking, settings.ssl_client_auth.as_str()) {
            (Some(name), "required") => ClientAuth::Required(self.truststore(name)?),
            (Some(name), "requested") => ClientAuth::Requested(self.truststore(name)?),
            _ => ClientAuth::None,
        };
        if settings.ssl_enabled_protocols.is_empty() {
            return Err((
                self.given["ssl.enabled.protocols"].clone(),
                "it is empty; give TLSv1.2, TLSv1.3 or both".into(),
            ));
        }
        let user = if self.prefix.starts_with(OF_LISTENER) {
            Some("listeners")
        } else {
            self.given.values().next().map(|it| &**it)
        };
        Ok(Tls {
            keystore: self.keystore(user.unwrap_or_default())?,
            client_auth,
            protocols: settings.ssl_enabled_protocols.clone(),
            cipher_suites: words(&settings.ssl_cipher_suites).map(str::to_owned).collect(),
            principal_rules: settings.ssl_principal_mapping_rules.clone(),
        })
    }

    /// SASL with nothing but passwords.
    pub(super) fn passwords(&self) -> Sasl {
        Sasl {
            mechanisms: vec![Mechanism::Plain],
            users_file: self.file("sasl.users.file", &self.settings.sasl_users_file),
            oauth: None,
            kerberos: None,
            reauth_ms: self.settings.connections_max_reauth_ms,
            request_bytes_max: self.settings.sasl_server_max_receive_size,
        }
    }

    pub(super) fn sasl(&self) -> Result<Sasl, Refusal> {
        let mechanisms =
            Vec::from_iter(self.settings.sasl_enabled_mechanisms.iter().filter_map(|it| Mechanism::named(it)));
        let refused = |why: String| (self.given["sasl.enabled.mechanisms"].clone(), why);
        if mechanisms.is_empty() {
            return Err(refused("it is empty, so no client could log in".into()));
        }
        let oauth = mechanisms.contains(&Mechanism::OAuthBearer).then(|| self.oauth().map_err(refused)).transpose()?;
        let kerberos = mechanisms.contains(&Mechanism::Gssapi).then(|| Kerberos {
            keytab: self.file("sasl.kerberos.keytab", &self.settings.sasl_kerberos_keytab),
            service: self.settings.sasl_kerberos_service_name.clone(),
            name_rules: self.settings.sasl_kerberos_principal_to_local_rules.clone(),
        });
        Ok(Sasl { mechanisms, oauth, kerberos, ..self.passwords() })
    }

    fn oauth(&self) -> Result<OAuth, String> {
        let settings = &self.settings;
        let needed = |value: &Option<String>, name| {
            value.clone().ok_or_else(|| format!("OAUTHBEARER needs sasl.oauthbearer.{name}"))
        };
        Ok(OAuth {
            jwks_url: needed(&settings.sasl_oauthbearer_jwks_endpoint_url, "jwks.endpoint.url")?,
            jwks_refresh_ms: settings.sasl_oauthbearer_jwks_endpoint_refresh_ms,
            issuer: needed(&settings.sasl_oauthbearer_expected_issuer, "expected.issuer")?,
            audiences: words(settings.sasl_oauthbearer_expected_audience.as_deref().unwrap_or_default())
                .map(str::to_owned)
                .collect(),
            subject_claim: settings.sasl_oauthbearer_sub_claim_name.clone(),
            clock_skew_seconds: settings.sasl_oauthbearer_clock_skew_seconds,
        })
    }

    pub(super) fn max_connections(&self) -> usize {
        match self.values.0.get(&format!("{}{MAX_CONNECTIONS}", self.prefix)) {
            Some((Value::Int(count), _)) => usize::try_from(*count).unwrap_or(usize::MAX),
            Some(_) | None => usize::MAX,
        }
    }
}

/// Certificates are no secrets, but Kafka hides them like the key beside them.
fn exposed(certificates: &Secret) -> String {
    certificates.expose().to_owned()
}
