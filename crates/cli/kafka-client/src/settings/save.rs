//! Writes settings as a properties file that works from any directory.

use std::collections::BTreeMap;

use auth::credential::ScramHash;
use auth::settings::{Mechanism, Secret};

use super::{Given, Settings};
use crate::{Credentials, Error, jaas, properties};

impl Settings {
    /// The text of the file. `login` is a user and a password that replace those of these settings.
    pub fn to_properties(&self, servers: &[String], login: Option<(&str, &Secret)>) -> Secret {
        let pairs = self.pairs(servers, login);
        Secret::new(String::from_iter(pairs.iter().map(|(name, value)| properties::line(name, value.expose()))))
    }

    /// The settings that the file of [`Settings::to_properties`] holds.
    pub fn as_saved(&self, servers: &[String], login: Option<(&str, &Secret)>) -> Result<Settings, Error> {
        Settings::from_pairs(self.pairs(servers, login).iter().map(|(name, value)| (name, value.expose())))
    }

    fn pairs(&self, servers: &[String], login: Option<(&str, &Secret)>) -> BTreeMap<String, Secret> {
        let mut pairs = self.given.clone();
        pairs.insert("bootstrap.servers".to_owned(), Secret::new(servers.join(",")));
        if let Some((user, password)) = login {
            let (mechanism, module) = match self.credentials().map(Credentials::mechanism) {
                Some(plain @ Mechanism::Plain) => (plain, "plain.Plain"),
                Some(scram @ Mechanism::Scram(_)) => (scram, "scram.Scram"),
                Some(Mechanism::OAuthBearer | Mechanism::Gssapi) | None => {
                    (Mechanism::Scram(ScramHash::Sha512), "scram.Scram")
                }
            };
            let [user, password] = [user, password.expose()].map(jaas::quoted);
            let module = format!("org.apache.kafka.common.security.{module}LoginModule");
            let jaas = format!("{module} required username={user} password={password};");
            let protocol = if self.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
            let new =
                [("security.protocol", protocol), ("sasl.mechanism", mechanism.name()), ("sasl.jaas.config", &jaas)];
            pairs.retain(|name, _| !name.starts_with("sasl."));
            pairs.extend(new.map(|(name, value)| (name.to_owned(), Secret::new(value))));
        }
        pairs
    }
}

impl Given<'_> {
    pub(super) fn with_absolute_paths(&self) -> BTreeMap<String, Secret> {
        // Links stay, because a renewed certificate is often put in place by changing one.
        let absolute = |path: &str| std::path::absolute(self.path(path)).ok().filter(|path| path.exists());
        let changed = |name: &str, value: &str| match value.strip_prefix("file:") {
            Some(path) if name.ends_with(".url") => {
                Some(format!("file:{}", absolute(path.trim_start_matches("//"))?.display()))
            }
            _ if name == "sasl.jaas.config" => jaas::with_replaced_paths(value, absolute),
            _ if (name.ends_with(".location") || name.ends_with(".keytab")) && !value.is_empty() => {
                Some(absolute(value)?.display().to_string())
            }
            _ => None,
        };
        let pairs = self.values.iter();
        pairs.map(|(name, value)| (name.clone(), Secret::new(changed(name, value).as_ref().unwrap_or(value)))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_login_is_read_back_whole_and_nothing_of_the_first_stays() {
        let first = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", "admin"),
            ("sasl.password", "hush"),
        ];
        let secret = Secret::new(r#" a\"b;\u #ä "#);
        let text = Settings::from_pairs(first).unwrap().to_properties(&["a:1".to_owned()], Some(("bob", &secret)));
        assert!(!text.expose().contains("hush"));
        let read = Settings::from_pairs(properties::parse(text.expose().as_bytes()).unwrap()).unwrap();
        let Some(Credentials::Plain { user, password }) = read.credentials() else { panic!("{read:?}") };
        assert_eq!((&**user, password.expose(), &*read.bootstrap_servers()[0]), ("bob", secret.expose(), "a:1"));
    }
}
