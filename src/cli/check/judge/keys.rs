//! Judges keys, certificates and users.

use crate::cli::check::facts::{Certificate, Keys};
use crate::cli::check::report::Finding;
use crate::cli::table::count;

const SUBJECT: &str = "certificate";
const DAY_MS: u64 = 86_400_000;
const WARNING_DAYS: u64 = 30;

pub(super) fn judge(keys: &Keys) -> Vec<Finding> {
    let users = keys.users.iter().map(|(path, read)| match read {
        Ok(()) => Finding::ok("users", path.display().to_string()),
        Err(why) => Finding::failure(
            "users",
            format!("{}: {why}", path.display()),
            "sasl.users.file must be a file of lines name:password that the broker's user can read",
        ),
    });
    let exposed = keys.exposed.iter().map(|path| {
        let remedy = "run `chmod o-r` on it, and give it to the broker's user or group";
        Finding::warning("secret", format!("every user may read {}", path.display()), remedy)
    });
    let shared = keys.admits_peers.iter().map(|listener| {
        Finding::failure(
            "peers' CA",
            format!("{listener} trusts it too, so a client could pass for a broker"),
            "name the brokers in peer.ssl.allowed.names, or give them a CA of their own",
        )
    });
    let by_peers = keys.refused_by_peers.iter().map(|why| {
        let (found, remedy) = split(why);
        Finding::failure(SUBJECT, format!("peer listener: {found}"), remedy)
    });
    // Clients may be set not to check the host.
    let by_clients = keys.refused_by_clients.iter().map(|(owner, why)| {
        let (found, remedy) = split(why);
        Finding::warning(SUBJECT, format!("{owner}: {found}"), remedy)
    });
    let certificates = keys.certificates.iter().map(certificate).chain(by_peers).chain(by_clients);
    certificates.chain(shared).chain(users).chain(exposed).collect()
}

/// The loader's errors end with their remedy.
fn split(error: &str) -> (&str, &str) {
    error.split_once("; ").unwrap_or((error, "correct that, and check again"))
}

fn certificate(Certificate { owner, left_ms }: &Certificate) -> Finding {
    const RENEW: &str = "renew it, or its issuer's; a running broker loads the new file within seconds";
    let left_ms = match left_ms {
        Ok(left_ms) => *left_ms,
        Err(why) => {
            let (found, remedy) = split(why);
            return Finding::failure(SUBJECT, format!("{owner}: {found}"), remedy);
        }
    };
    let days = left_ms.unsigned_abs() / DAY_MS;
    let time = if days == 0 { "less than a day".to_owned() } else { count(days as usize, "day") };
    match days {
        _ if left_ms < 0 => Finding::failure(SUBJECT, format!("{owner}: it expired {time} ago"), RENEW),
        ..WARNING_DAYS => Finding::warning(SUBJECT, format!("{owner}: it expires in {time}"), RENEW),
        _ => Finding::ok(SUBJECT, format!("{owner}: valid for {time}")),
    }
}
