//! Judges keys, certificates and users.
//!
//! | Subject | Warning | Failure |
//! |---|---|---|
//! | Certificates of all listeners | A certificate or its issuer expires within 30 days. | A certificate has expired or is not valid yet, or a store is unusable. |
//! | Names in a certificate | A client listener's certificate lacks its advertised host. | The peer certificate lacks the broker's advertised host. |
//! | Peer certificate | | The broker's own `peer.ssl.truststore.location` does not trust the certificate. |
//! | Other certificates in the stores | A certificate above the issuer has expired. A trusted certificate has an unsupported key, or does not say whether it is a CA. | |
//! | Each `--client-certificate FILE` | | No listener accepts the certificate. |
//! | The peers' CA | | A client listener trusts this CA or the peer certificate, and `peer.ssl.allowed.names` is not set. |
//! | Users | | `sasl.users.file` is unreadable or has a malformed line. |
//! | Kerberos | The keytab lacks the advertised host, or the replay cache cannot be kept in memory. | The Kerberos library is missing, or the keytab is unreadable or has no key of the service. |
//! | Secrets | Every user can read a key file, the users file, or a settings file that contains a secret. | |

use std::path::PathBuf;

use tls::{Flaw, FlawKind};
use units::count;

use crate::cli::check::facts::{Certificate, Keys};
use crate::cli::check::report::Finding;

const SUBJECT: &str = "certificate";
const DAY_MS: u64 = 86_400_000;
const WARNING_DAYS: u64 = 30;

pub(super) fn judge(keys: &Keys) -> Vec<Finding> {
    let file = |subject, read: &Result<PathBuf, String>| match read {
        Ok(path) => Finding::ok(subject, path.display().to_string()),
        Err(why) => failure(subject, why),
    };
    let users = keys.users.iter().map(|read| file("users", read));
    let doubts = keys.kerberos_warnings.iter().map(|doubt| {
        let (found, remedy) = split(doubt);
        Finding::warning("Kerberos", found, remedy)
    });
    let logins = users.chain(keys.keytabs.iter().map(|read| file("keytab", read))).chain(doubts);
    let clients = keys.clients.iter().map(|tried| match tried {
        Ok(how) => Finding::ok("client", how.clone()),
        Err(why) => failure("client", why),
    });
    let clients = clients.chain(keys.signing_clients.iter().map(|path| {
        let found = format!("{} has CA:TRUE, so it can sign for any user unless its CA has pathlen:0", path.display());
        Finding::warning("client", found, "issue it again with basicConstraints=CA:FALSE")
    }));
    let exposed = keys.exposed.iter().map(|path| {
        let remedy = "run `chmod o-r` on it, and give it to the broker's user or group";
        Finding::warning("secret", format!("every user may read {}", path.display()), remedy)
    });
    let flaws =
        keys.certificates.iter().rev().flat_map(|it| it.flaws.iter().filter_map(|flaw| of_flaw(&it.owner, flaw)));
    keys.certificates.iter().map(certificate).chain(flaws).chain(clients).chain(logins).chain(exposed).collect()
}

fn of_flaw(owner: &str, Flaw { kind, why }: &Flaw) -> Option<Finding> {
    let (found, remedy) = split(why);
    match kind {
        // The certificate's own line tells of these.
        FlawKind::Dates => None,
        FlawKind::SharedCa | FlawKind::AlsoClient => Some(failure("peers' CA", why)),
        FlawKind::Host | FlawKind::Untrusted => Some(failure(SUBJECT, &format!("{owner}: {why}"))),
        FlawKind::Doubt => Some(Finding::warning(SUBJECT, format!("{owner}: {found}"), remedy)),
    }
}

fn failure(subject: &'static str, error: &str) -> Finding {
    let (found, remedy) = split(error);
    Finding::failure(subject, found.to_owned(), remedy)
}

/// The loader's errors end with their remedy.
fn split(error: &str) -> (&str, &str) {
    error.split_once("; ").unwrap_or((error, "correct that, and check again"))
}

fn certificate(Certificate { owner, left_ms, flaws }: &Certificate) -> Finding {
    const RENEW: &str = "renew it, or its issuer's; a running broker loads the new file within seconds";
    let left_ms = match (left_ms, flaws.iter().find(|flaw| flaw.kind == FlawKind::Dates)) {
        (Err(why), _) | (Ok(0..), Some(Flaw { why, .. })) => return failure(SUBJECT, &format!("{owner}: {why}")),
        (Ok(left_ms), _) => *left_ms,
    };
    let days = left_ms.unsigned_abs() / DAY_MS;
    let time = if days == 0 { "less than a day".to_owned() } else { count(days, "day") };
    match days {
        _ if left_ms < 0 => Finding::failure(SUBJECT, format!("{owner}: it expired {time} ago"), RENEW),
        ..WARNING_DAYS => Finding::warning(SUBJECT, format!("{owner}: it expires in {time}"), RENEW),
        _ => Finding::ok(SUBJECT, format!("{owner}: valid for {time}")),
    }
}
