//! Loads keys, certificates and users as the broker does, and looks at who may read them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use config::Config;
use keys::{KeyError, Loaded};
use runtime::Rt;
use security::sasl::FileUsers;
use security::settings::{File, KeyStore};

use crate::cli::check::facts::{Certificate, Keys};

pub(super) fn gather(config: &Config, settings_file: Option<&Path>) -> Keys {
    let (listeners, policy, now_ms) = (&config.process.listeners, &config.security, Rt::Ring.wall_ms());
    let of_clients = || listeners.iter().filter_map(|it| Some((format!("listener {}", it.name), it.tls.as_ref()?)));
    let servers = of_clients().chain(policy.admin_tls.iter().map(|tls| ("admin listener".to_owned(), tls)));
    let mut stores: Vec<_> =
        servers.map(|(owner, tls)| (owner, &tls.keystore, left_ms(keys::server(tls), now_ms))).collect();
    let peer = policy.peer.as_ref();
    stores.extend(peer.map(|tls| ("peer listener".to_owned(), &tls.keystore, left_ms(keys::peer(tls), now_ms))));

    // A store that cannot be loaded is reported once, above.
    let refused_by_peers = peer
        .filter(|tls| keys::peer(tls).is_ok())
        .into_iter()
        .flat_map(|tls| [keys::check_host(&tls.keystore, &config.process.advertised().host), keys::check_trusted(tls)]);
    let refused_by_clients = listeners.iter().filter_map(|it| {
        let tls = it.tls.as_ref().filter(|tls| keys::server(tls).is_ok())?;
        Some((format!("listener {}", it.name), keys::check_host(&tls.keystore, &it.advertised.host).err()?.to_string()))
    });

    let logins = listeners.iter().map(|it| &it.sasl).chain([&policy.admin_users]).flatten();
    let mut users: Vec<&File> = logins.filter_map(|sasl| sasl.users_file.as_ref()).collect();
    users.dedup();

    let secrets = stores.iter().filter_map(|(_, store, _)| key_file(store)).chain(users.iter().map(|it| &*it.path));
    let secrets: BTreeSet<&Path> = secrets.chain(settings_file.filter(|path| has_secret(path))).collect();
    let open_peers = peer.filter(|peer| peer.allowed_names.is_empty());
    let shares_a_root =
        |trusted| open_peers.is_some_and(|peer| keys::share_a_root(trusted, &peer.truststore) == Ok(true));
    Keys {
        refused_by_peers: refused_by_peers.filter_map(|checked| Some(checked.err()?.to_string())).collect(),
        refused_by_clients: refused_by_clients.collect(),
        exposed: secrets.into_iter().filter(|path| is_readable_by_all(path)).map(PathBuf::from).collect(),
        users: users.into_iter().map(|file| (file.path.clone(), read_users(&file.path))).collect(),
        admits_peers: of_clients().find(|(_, tls)| tls.truststore().is_some_and(shares_a_root)).map(|(owner, _)| owner),
        certificates: stores.into_iter().map(|(owner, _, left_ms)| Certificate { owner, left_ms }).collect(),
    }
}

fn left_ms<T>(loaded: Result<Loaded<T>, KeyError>, now_ms: i64) -> Result<i64, String> {
    let loaded = loaded.map_err(|error| error.to_string())?;
    match loaded.check_dates(now_ms) {
        Err(early) if now_ms < loaded.starts_ms => Err(early.to_string()),
        _ => Ok(loaded.expires_ms - now_ms),
    }
}

fn key_file(store: &KeyStore) -> Option<&Path> {
    store.key_location.as_ref().or(store.location.as_ref()).map(|file| &*file.path)
}

fn has_secret(settings_file: &Path) -> bool {
    let is_secret = |line: &str| {
        let name = line.split('=').next().unwrap_or_default().trim_end_matches([' ', '\t', '"', '\'']).trim_start();
        !name.starts_with('#') && (name.ends_with("password") || name.ends_with("keystore.key"))
    };
    // A pipe has been read already.
    settings_file.is_file() && fs::read_to_string(settings_file).is_ok_and(|text| text.lines().any(is_secret))
}

fn is_readable_by_all(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o004 != 0)
}

fn read_users(path: &Path) -> Result<(), String> {
    if path.exists() && !path.is_file() {
        return Err("it is not a file".into());
    }
    FileUsers::parse(&fs::read(path).map_err(|error| error.to_string())?, [0; 32]).map(drop)
}
