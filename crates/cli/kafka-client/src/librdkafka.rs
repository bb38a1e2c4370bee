//! Translates a client's settings to librdkafka's names. librdkafka cannot read Java's stores, so it gets them as PEM.

use auth::settings::Secret;

use crate::{Credentials, Error, Settings, Token};

/// Begins a value of `sasl.oauthbearer.config` that names a token's file. No token has a colon.
const FILE: &str = "file:";

impl Settings {
    /// librdkafka asks its application for a token: see [`Token::from_librdkafka`].
    pub fn for_librdkafka(&self) -> Result<Vec<(&'static str, Secret)>, Error> {
        let unusable = |error: tls::KeyError| Error::Settings(error.to_string());
        let mut pairs = vec![("security.protocol", Secret::new(self.protocol()))];
        if let Some(tls) = &self.tls {
            let algorithm = if tls.checks_host { "https" } else { "none" };
            pairs.push(("ssl.endpoint.identification.algorithm", Secret::new(algorithm)));
            if let Some(store) = &tls.trusted {
                pairs.push(("ssl.ca.pem", Secret::new(tls::export::trusted(store).map_err(unusable)?)));
            }
            if let Some(store) = &tls.identity {
                let (chain, key) = tls::export::identity(store).map_err(unusable)?;
                pairs.extend([("ssl.certificate.pem", Secret::new(chain)), ("ssl.key.pem", key)]);
            }
        }
        if let Some(credentials) = self.credentials() {
            pairs.push(("sasl.mechanism", Secret::new(credentials.mechanism().name())));
            match credentials {
                Credentials::Plain { user, password } | Credentials::Scram { user, password, .. } => {
                    pairs.extend([("sasl.username", Secret::new(user)), ("sasl.password", password.clone())]);
                }
                Credentials::Kerberos(_) => {
                    return Err(Error::Settings("the built-in librdkafka has no Kerberos".into()));
                }
                Credentials::Bearer(Token::Given(token)) => pairs.push(("sasl.oauthbearer.config", token.clone())),
                Credentials::Bearer(Token::File(path)) => {
                    pairs.push(("sasl.oauthbearer.config", Secret::new(format!("{FILE}{}", path.display()))));
                }
            }
        }
        Ok(pairs)
    }
}

impl Token {
    /// From the value of `sasl.oauthbearer.config`, which librdkafka passes to the application's callback.
    pub fn from_librdkafka(config: &str) -> Token {
        config.strip_prefix(FILE).map_or_else(|| Token::Given(Secret::new(config)), |path| Token::File(path.into()))
    }
}
