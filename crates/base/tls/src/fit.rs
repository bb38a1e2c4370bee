//! Predicts whether the other end of a connection will accept a certificate, with the same checks as a handshake.

use auth::settings::{File, TrustStore};
use webpki::KeyUsage;

use crate::chain::Chain;
use crate::contents::{Contents, Password, Passwords};
use crate::error::{KeyError, Origin};
use crate::flaw::{Flaw, FlawKind};
use crate::identity::Identity;
use crate::refusal::words;
use crate::trust::Trusted;

/// When the chain expires, and what is wrong with its dates.
///
/// An expired certificate above the leaf's issuer does not count. It is mostly a root's cross-certificate from an older
/// root, which clients ignore because they trust the root itself; a key store does not show whether it is.
pub(crate) fn dates(identity: &Identity, now_ms: i64) -> (i64, Option<Flaw>) {
    let Chain { leaf, issuers } = &identity.chain;
    // An issuer may have several certificates, renewed or cross-signed: the last to expire counts.
    let latest = issuers.iter().filter(|one| {
        !issuers.iter().any(|other| other.subject == one.subject && other.expires_ms() > one.expires_ms())
    });
    let (counted, ignored): (Vec<_>, Vec<_>) =
        latest.partition(|it| it.subject == leaf.issuer || it.expires_ms() >= now_ms);
    let expires_ms = counted.iter().map(|it| it.expires_ms()).fold(leaf.expires_ms(), i64::min);
    let fails = |problem: String| {
        let origin = identity.origin.name();
        Some(FlawKind::Dates.because(format!("TLS handshakes will fail: the certificate in {origin} {problem}")))
    };
    let flaw = if now_ms > expires_ms {
        fails(format!("has expired, or its issuer's has, at {}; replace it with a renewed one", time(expires_ms)))
    } else if now_ms < *leaf.valid_ms.start() {
        let start = time(*leaf.valid_ms.start());
        fails(format!("is not valid before {start}; check this machine's clock, or wait until then"))
    } else {
        ignored.first().map(|expired| {
            FlawKind::Doubt.because(identity.origin.error(format!(
                "holds an expired certificate of the CA {}, so clients must trust that CA itself or one below it; \
                 remove it if they do, and renew it otherwise",
                expired.name()
            )))
        })
    };
    (expires_ms, flaw)
}

fn time(ms: i64) -> String {
    let at = time::OffsetDateTime::from_unix_timestamp(ms / 1000).unwrap_or(time::OffsetDateTime::UNIX_EPOCH);
    format!("{} {:02}:{:02} UTC", at.date(), at.hour(), at.minute())
}

pub(crate) fn wrong_host(Identity { chain, origin, .. }: &Identity, host: &str) -> Option<KeyError> {
    let kind = if host.parse::<std::net::IpAddr>().is_ok() { "IP" } else { "DNS" };
    (!chain.is_for(host)).then(|| {
        origin.error(format!(
            "holds a certificate for {:?}, not for the advertised host {host}; have it issued with \
             subjectAltName={kind}:{host}, or advertise a host that it names",
            chain.leaf.alternative_names
        ))
    })
}

pub(crate) fn check_suits_peers(identity: &Identity) -> Result<(), KeyError> {
    let leaf = &identity.chain.leaf;
    if !leaf.serves_both_ends {
        return Err(identity.origin.error(format!(
            "holds the certificate {}, which is not for both servers and clients; a broker is both to its peers, \
             so have it issued with extendedKeyUsage=serverAuth,clientAuth",
            leaf.name()
        )));
    }
    if leaf.alternative_names.is_empty() {
        return Err(identity.origin.error(format!(
            "holds the certificate {} without a subject alternative name, so no peer can verify it; \
             have it issued with subjectAltName=DNS:HOST or IP:ADDRESS for the host that peers dial",
            leaf.name()
        )));
    }
    Ok(())
}

/// Why a peer with the same trust store would refuse the chain, apart from the faults that [`dates`] finds.
pub(crate) fn untrusted(identity: &Identity, trusted: &Trusted, now_ms: i64) -> Option<Flaw> {
    let Identity { chain, origin, .. } = identity;
    if dates(identity, now_ms).1.is_some_and(|flaw| flaw.kind == FlawKind::Dates) {
        return None;
    }
    let usages = [KeyUsage::client_auth(), KeyUsage::server_auth()];
    let error = usages.into_iter().find_map(|usage| chain.verify(trusted, usage, now_ms).err())?;
    Some(FlawKind::Untrusted.because(origin.error(format!(
        "holds the certificate {}, which peer.ssl.truststore.location does not trust: {}",
        chain.leaf.name(),
        words(&error)
    ))))
}

pub struct AdmittedClient {
    pub subject: String,
    pub is_ca: bool,
}

/// The client's certificate in `file`, if a listener with this trust store admits it.
pub fn check_client(file: &File, trusted: &TrustStore, now_ms: i64) -> Result<AdmittedClient, KeyError> {
    let store = Password { setting: format!("{} to its certificates as PEM instead", file.setting), value: None };
    let (origin, contents) = (Origin::file(file), Contents::read(file, &Passwords { store, key: None })?);
    let all = &contents.certificates;
    let leaf = all.iter().find(|one| all.iter().all(|other| other == *one || other.issuer != one.subject));
    let leaf = leaf.or(all.first()).ok_or_else(|| origin.error(contents.lack("certificate")))?;
    Chain { leaf: leaf.clone(), issuers: all.iter().filter(|it| *it != leaf).cloned().collect() }
        .verify(&Trusted::load(trusted)?, KeyUsage::client_auth(), now_ms)
        .map_err(|error| origin.error(format!("is refused: {}", words(&error))))?;
    let subject =
        crate::subject(&leaf.der).ok_or_else(|| origin.error("has no usable subject; have it issued again"))?;
    Ok(AdmittedClient { subject, is_ca: leaf.may_sign == Some(true) })
}
