//! How a client connects: the security settings of Kafka's Java client and of librdkafka, under either's names.
//!
//! *Invariants*: all files have been read and checked, except that tokens and keytabs are read again for each login. Settings
//! that have nothing to do with security are ignored, except `bootstrap.servers`, because the file is shared with other
//! programs. As in Kafka's tools, a relative path starts at the working directory; if nothing is there, at the directory
//! of the file.

mod save;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use auth::settings::{File, KeyStore, Mechanism, Secret, TrustStore};
use kerberos::Initiator;
use rustls::ClientConfig;

use crate::{Credentials, Error, Token, jaas, properties};

/// The default is plain text without a login.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub(crate) tls: Option<Box<Tls>>,
    credentials: Option<Box<Credentials>>,
    bootstrap_servers: Vec<String>,
    /// All that was given, with absolute paths.
    given: BTreeMap<String, Secret>,
    pub(crate) profile: Option<String>,
}

#[derive(Clone)]
pub(crate) struct Tls {
    pub config: Arc<ClientConfig>,
    /// `None`: the system's roots.
    pub trusted: Option<TrustStore>,
    pub identity: Option<KeyStore>,
    pub checks_host: bool,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tls { trusted, identity, checks_host, config: _ } = self;
        let mut shown = f.debug_struct("Tls");
        shown.field("trusted", trusted).field("identity", identity).field("checks_host", checks_host).finish()
    }
}

impl Settings {
    /// Reads a properties file. An error names it.
    pub fn read(path: &Path) -> Result<Settings, Error> {
        let read = || {
            let bytes = std::fs::read(path).map_err(|error| format!("cannot be read: {error}"))?;
            Given::new(properties::parse(&bytes)?, path.parent()).settings()
        };
        read().map_err(|why| Error::Settings(format!("{}: {why}", path.display())))
    }

    /// Of several pairs with one name, the last counts.
    pub fn from_pairs(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Result<Settings, Error> {
        let owned = pairs.into_iter().map(|(name, value)| (name.as_ref().to_owned(), value.as_ref().to_owned()));
        Given::new(owned, None).settings().map_err(Error::Settings)
    }

    #[must_use]
    pub fn of_profile(self, name: &str) -> Settings {
        Settings { profile: Some(name.to_owned()), ..self }
    }

    /// The value of `security.protocol`.
    pub fn protocol(&self) -> &'static str {
        match (&self.credentials, &self.tls) {
            (None, None) => "PLAINTEXT",
            (None, Some(_)) => "SSL",
            (Some(_), None) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        }
    }

    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_deref()
    }

    /// The `HOST:PORT` of `bootstrap.servers`; empty if it is not set.
    pub fn bootstrap_servers(&self) -> &[String] {
        &self.bootstrap_servers
    }

    /// The names of all properties that were given.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.given.keys().map(String::as_str)
    }

    /// The same TLS, but no login.
    pub fn without_login(&self) -> Settings {
        Settings { credentials: None, ..self.clone() }
    }
}

struct Given<'a> {
    values: BTreeMap<String, String>,
    directory: Option<&'a Path>,
}

impl<'a> Given<'a> {
    fn new(pairs: impl IntoIterator<Item = (String, String)>, directory: Option<&'a Path>) -> Given<'a> {
        Given { values: pairs.into_iter().collect(), directory }
    }

    fn settings(&self) -> Result<Settings, String> {
        let (has_tls, has_sasl) = match self.text(&["security.protocol"]).map(str::to_ascii_uppercase).as_deref() {
            // Kafka's tools would connect in plain text, which is never what such a file means.
            None if self.values.keys().any(|name| name.starts_with("ssl.") || name.starts_with("sasl.")) => {
                return Err("security.protocol is missing: set it to SSL, SASL_SSL or SASL_PLAINTEXT".to_owned());
            }
            None | Some("PLAINTEXT") => (false, false),
            Some("SSL") => (true, false),
            Some("SASL_PLAINTEXT") => (false, true),
            Some("SASL_SSL") => (true, true),
            Some(_) => return Err("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".to_owned()),
        };
        let credentials = has_sasl.then(|| self.credentials().map(Box::new)).transpose()?;
        Ok(Settings {
            tls: has_tls.then(|| self.tls().map(Box::new)).transpose()?,
            credentials,
            bootstrap_servers: self.servers(),
            given: self.with_absolute_paths(),
            profile: None,
        })
    }

    /// Clients also take `PROTOCOL://HOST:PORT`, and librdkafka a host without a port.
    fn servers(&self) -> Vec<String> {
        let list = self.text(&["bootstrap.servers", "metadata.broker.list"]).unwrap_or_default();
        let server = |entry: &str| match entry.split_once("://").map_or(entry, |(_, address)| address) {
            host if !host.contains(':') || host.ends_with(']') => format!("{host}:9092"),
            address => address.to_owned(),
        };
        list.split([',', ' ', '\t']).filter(|entry| !entry.is_empty()).map(server).collect()
    }

    fn tls(&self) -> Result<Tls, String> {
        if self.text(&["enable.ssl.certificate.verification"]).is_some_and(|it| it.eq_ignore_ascii_case("false")) {
            return Err("enable.ssl.certificate.verification=false is not supported: set ssl.ca.location".to_owned());
        }
        // librdkafka's ways to name the system's roots.
        let is_systems = |file: &File| file.path == Path::new("probe") || file.path == Path::new("/etc/ssl/certs");
        let trusted = TrustStore {
            prefix: String::new(),
            location: self.file(&["ssl.truststore.location", "ssl.ca.location"]).filter(|file| !is_systems(file)),
            password: self.secret(&["ssl.truststore.password"]),
            certificates: self.text(&["ssl.truststore.certificates", "ssl.ca.pem"]).map(str::to_owned),
        };
        let identity = KeyStore {
            prefix: String::new(),
            location: self.file(&["ssl.keystore.location", "ssl.certificate.location"]),
            password: self.secret(&["ssl.keystore.password"]),
            key_location: self.file(&["ssl.key.location"]),
            key_password: self.secret(&["ssl.key.password"]),
            key: self.secret(&["ssl.keystore.key", "ssl.key.pem"]),
            certificate_chain: self.text(&["ssl.keystore.certificate.chain", "ssl.certificate.pem"]).map(str::to_owned),
        };
        let trusted = Some(trusted).filter(|it| it.location.is_some() || it.certificates.is_some());
        let identity =
            Some(identity).filter(|it| it.location.is_some() || it.key_location.is_some() || it.key.is_some());
        let algorithm = self.values.get("ssl.endpoint.identification.algorithm").map(|it| it.to_ascii_lowercase());
        let checks_host = match algorithm.as_deref() {
            None | Some("https") => true,
            Some("" | "none") => false,
            Some(_) => return Err("ssl.endpoint.identification.algorithm must be https, none or empty".to_owned()),
        };
        let config = tls::client(trusted.as_ref(), identity.as_ref(), checks_host).map_err(|it| it.to_string())?;
        Ok(Tls { config, trusted, identity, checks_host })
    }

    fn credentials(&self) -> Result<Credentials, String> {
        let options = self.text(&["sasl.jaas.config"]).map(jaas::options).transpose();
        let options = options.map_err(|why| format!("sasl.jaas.config: {why}"))?.unwrap_or_default();
        // GSSAPI is the default mechanism of Java's client and of librdkafka. A file with a password or a token cannot
        // mean GSSAPI, so it gets no default and must name its mechanism.
        let is_for_other_mechanism = |name: &String| name == "sasl.password" || name.starts_with("sasl.oauthbearer.");
        let has_other_credentials = options.contains_key("password") || self.values.keys().any(is_for_other_mechanism);
        let default = if has_other_credentials { "" } else { Mechanism::Gssapi.name() };
        let name = self.text(&["sasl.mechanism", "sasl.mechanisms"]).unwrap_or(default).to_ascii_uppercase();
        let mechanism = Mechanism::named(&name);
        let mechanism = mechanism.ok_or(format!("sasl.mechanism must be one of {}", Mechanism::NAMES.join(", ")))?;
        let get = |option: &str| {
            let value = options.get(option).map(String::as_str).or_else(|| self.text(&[&format!("sasl.{option}")]));
            value.ok_or(format!("{name} needs a {option}: set it in sasl.jaas.config, or as sasl.{option}"))
        };
        let user = || Ok::<_, String>((get("username")?.to_owned(), Secret::new(get("password")?)));
        match mechanism {
            Mechanism::Plain => user().map(|(user, password)| Credentials::Plain { user, password }),
            Mechanism::Scram(hash) => {
                user().map(|(user, password)| Credentials::Scram { hash, user, password, last: Default::default() })
            }
            Mechanism::OAuthBearer => self.token().map(Credentials::Bearer),
            Mechanism::Gssapi => self.kerberos_initiator(&options).map(Credentials::Kerberos),
        }
    }

    fn kerberos_initiator(&self, jaas: &BTreeMap<String, String>) -> Result<Initiator, String> {
        let option = |name: &str| jaas.get(name).map(String::as_str);
        let uses_keytab = option("useKeyTab").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let keytab = option("keyTab").filter(|_| uses_keytab).or(self.text(&["sasl.kerberos.keytab"]));
        if uses_keytab && keytab.is_none() {
            return Err("sasl.jaas.config has useKeyTab=true: name the file as keyTab=\"PATH\"".to_owned());
        }
        // `sasl.kerberos.principal` counts only with a keytab. Without one, librdkafka also ignores that setting and
        // uses the tickets in the cache.
        let principal = option("principal").or(keytab.and(self.text(&["sasl.kerberos.principal"])));
        let keytab = keytab.map(|path| self.path(path.trim_start_matches("FILE:").trim_start_matches("file:")));
        keytab.as_deref().map(kerberos::check_readable).transpose()?;
        Ok(Initiator {
            service: option("serviceName").or(self.text(&["sasl.kerberos.service.name"])).unwrap_or("kafka").to_owned(),
            principal: principal.map(str::to_owned),
            keytab,
            ticket_cache: option("ticketCache").map(|path| self.path(path)),
        })
    }

    fn token(&self) -> Result<Token, String> {
        let url = self.text(&["sasl.oauthbearer.token.endpoint.url"]);
        let file = url.and_then(|url| url.strip_prefix("file://").or_else(|| url.strip_prefix("file:")));
        let token = self.secret(&["sasl.oauthbearer.token"]).map(Token::Given);
        let token = token.or_else(|| file.map(|path| Token::File(self.path(path)))).ok_or(
            "OAUTHBEARER needs a token that has been fetched already: set sasl.oauthbearer.token, or name its file as \
             sasl.oauthbearer.token.endpoint.url=file:///PATH",
        )?;
        token.read().map_err(|error| error.to_string())?;
        Ok(token)
    }

    /// The first of `names` that has a value, and that value.
    fn find<'n>(&self, names: &[&'n str]) -> Option<(&'n str, &str)> {
        names.iter().find_map(|name| Some((*name, self.values.get(*name).filter(|it| !it.is_empty())?.as_str())))
    }

    fn text(&self, names: &[&str]) -> Option<&str> {
        self.find(names).map(|(_, value)| value)
    }

    fn secret(&self, names: &[&str]) -> Option<Secret> {
        self.text(names).map(Secret::new)
    }

    fn file(&self, names: &[&str]) -> Option<File> {
        self.find(names).map(|(name, value)| File { setting: name.to_owned(), path: self.path(value) })
    }

    fn path(&self, text: &str) -> PathBuf {
        let beside = self.directory.map(|directory| directory.join(text));
        beside.filter(|beside| !Path::new(text).exists() && beside.exists()).unwrap_or_else(|| text.into())
    }
}
