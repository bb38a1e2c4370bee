//! Loads the key stores and trust stores of a broker's listeners, and finds their flaws. Each file is read once, so the
//! broker uses exactly what was checked.

use std::sync::Arc;

use auth::principal::Rules;
use auth::settings::{ClientAuth, PeerTls, Tls};
use rustls::ServerConfig;

use crate::boundary::{Boundary, Peers, Side};
use crate::configs::{self, PeerConfigs};
use crate::error::KeyError;
use crate::fit;
use crate::flaw::{Flaw, FlawKind};
use crate::identity::Identity;
use crate::trust::Trusted;
use crate::verify::{Admits, Verifier};

/// One for each broker, because the stores of its listeners must fit together.
#[derive(Clone, Default)]
pub struct Loader(Arc<Boundary>);

#[derive(Debug)]
pub struct Loaded<T> {
    /// When the certificate, or one of its issuers in the key store, expires. It may lie in the past.
    pub expires_ms: Option<i64>,
    pub flaws: Vec<Flaw>,
    /// Only [`Loader::adopt`] gives it out, so that the peer port knows every trust store that is in use.
    value: Arc<T>,
    side: Option<Side>,
}

impl<T> Loaded<T> {
    pub fn without_certificate(value: T) -> Loaded<T> {
        Loaded { expires_ms: None, flaws: Vec::new(), value: Arc::new(value), side: None }
    }
}

impl Loader {
    /// For a listener for clients, or the admin listener, which advertises no `host`.
    pub fn server(
        &self,
        name: &str,
        tls: &Tls,
        host: Option<&str>,
        now_ms: i64,
    ) -> Result<Loaded<ServerConfig>, KeyError> {
        let identity = Identity::load(&tls.keystore)?;
        let trusted = tls.truststore().map(Trusted::load).transpose()?.map(Arc::new);
        let requires_certificate = matches!(tls.client_auth, ClientAuth::Required(_));
        let verifier = trusted.clone().map(|trusted| Verifier { requires_certificate, ..Verifier::new(trusted) });
        let mut flaws = Vec::from_iter(trusted.iter().flat_map(|trusted| trusted.doubts.clone()));
        // Clients may be set not to check the host.
        flaws.extend(host.and_then(|host| fit::wrong_host(&identity, host)).map(|why| FlawKind::Doubt.because(why)));
        let rules = trusted.as_ref().and_then(|_| Rules::parse(&tls.principal_rules).ok());
        flaws.extend(rules.and_then(|rules| rules.doubt()).map(|why| FlawKind::Doubt.because(why)));
        let side = trusted.map(|trusted| Side::Clients(name.to_owned(), trusted));
        Ok(self.judged(configs::server(tls, &identity, verifier)?, &identity, side, flaws, now_ms))
    }

    /// `host` is this broker's, and `others` are those of the peers that the settings name.
    pub fn peer(
        &self,
        tls: &PeerTls,
        host: &str,
        others: &[String],
        now_ms: i64,
    ) -> Result<Loaded<PeerConfigs>, KeyError> {
        let identity = Identity::load(&tls.keystore)?;
        fit::check_suits_peers(&identity)?;
        let trusted = Arc::new(Trusted::load(&tls.truststore)?);
        let mut flaws = trusted.doubts.clone();
        flaws.extend(fit::wrong_host(&identity, host).map(|why| FlawKind::Host.because(why)));
        flaws.extend(fit::untrusted(&identity, &trusted, now_ms));
        let (admits, side) = if tls.allowed_names.is_empty() {
            let hosts = [others, &[host.to_owned()]].concat();
            let peers = Arc::new(Peers { trusted: trusted.clone(), own: identity.chain.clone(), hosts });
            (Admits::NoClients(self.0.clone(), peers.clone()), Some(Side::Peers(peers)))
        } else {
            (Admits::Names(tls.allowed_names.clone()), None)
        };
        let configs = configs::peer(&identity, Verifier { admits, ..Verifier::new(trusted) });
        Ok(self.judged(configs, &identity, side, flaws, now_ms))
    }

    /// Takes the stores into use.
    pub fn adopt<T>(&self, loaded: &Loaded<T>) -> Arc<T> {
        loaded.side.iter().for_each(|side| self.0.adopt(side));
        loaded.value.clone()
    }

    fn judged<T>(
        &self,
        value: Arc<T>,
        identity: &Identity,
        side: Option<Side>,
        mut flaws: Vec<Flaw>,
        now_ms: i64,
    ) -> Loaded<T> {
        let (expires_ms, of_dates) = fit::dates(identity, now_ms);
        flaws.extend(of_dates.into_iter().chain(side.as_ref().and_then(|side| self.0.judge(side, now_ms))));
        Loaded { expires_ms: Some(expires_ms), flaws, value, side }
    }
}
