//! Loads keys, certificates and users as the broker does, and looks at who may read them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use auth::principal::Rules;
use auth::settings::{File, KeyStore};
use config::Config;
use kerberos::Acceptor;
use runtime::Rt;
use security::stores::{Store, Stores};

use crate::cli::check::facts::{Certificate, Keys};

pub(super) fn gather(config: &Config, settings_file: Option<&Path>, of_clients: &[PathBuf]) -> Keys {
    let policy = &config.security;
    let now_ms = Rt::Ring.wall_ms();
    let mut keys = Keys::default();
    let servers = config.process.listeners.iter().map(|it| &it.tls).chain([&policy.admin_tls]).flatten();
    let keystores = servers.map(|tls| &tls.keystore).chain(policy.peer.iter().map(|tls| &tls.keystore));
    let secrets = keystores.filter_map(key_file).chain(settings_file.filter(|path| has_secret(path)));
    let mut secrets: BTreeSet<PathBuf> = secrets.map(PathBuf::from).collect();
    for Store { name, holds_users, files, state, .. } in Stores::load(config, [0; 32]).all {
        if holds_users {
            keys.users.push(state.map(|_| files[0].clone()));
            secrets.extend(files);
        } else {
            let owner = if name.starts_with("listener") { name } else { format!("{name} listener") };
            let flaws = state.iter().flat_map(|state| state.flaws.clone()).collect();
            keys.certificates.push(Certificate { owner, left_ms: state.map(|it| it.expires_ms - now_ms), flaws });
        }
    }
    keys.users.dedup();
    load_keytabs(config, &mut keys);
    secrets.extend(keys.keytabs.iter().flatten().cloned());
    of_clients.iter().for_each(|path| try_client(config, path, now_ms, &mut keys));
    keys.exposed = secrets.into_iter().filter(|path| is_readable_by_all(path)).collect();
    keys
}

fn load_keytabs(config: &Config, keys: &mut Keys) {
    for listener in &config.process.listeners {
        let Some(settings) = listener.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref()) else { continue };
        let acceptor = Acceptor::new(settings);
        keys.kerberos_warnings
            .extend(acceptor.iter().flat_map(|acceptor| acceptor.setup_warnings(&listener.advertised.host)));
        keys.keytabs.push(acceptor.map(|acceptor| acceptor.keytab().to_owned()));
    }
    keys.keytabs.dedup();
    keys.kerberos_warnings.dedup();
}

/// Notes the listeners that admit a client's certificate; if none does, the reason of each.
fn try_client(config: &Config, path: &Path, now_ms: i64, keys: &mut Keys) {
    let (mut outcomes, mut may_sign) = (Vec::new(), false);
    for listener in &config.process.listeners {
        let Some((tls, trusted)) = listener.tls.as_ref().and_then(|tls| Some((tls, tls.truststore()?))) else {
            continue;
        };
        let file = File { setting: "--client-certificate".into(), path: path.into() };
        let mut admit = || {
            let tls::AdmittedClient { subject, is_ca } =
                tls::check_client(&file, trusted, now_ms).map_err(|error| error.to_string())?;
            may_sign |= is_ca;
            match Rules::parse(&tls.principal_rules)?.apply(&subject) {
                _ if listener.sasl.is_some() => Ok(format!("{} is admitted", path.display())),
                Some(user) => Ok(format!("{} is admitted as User:{user}", path.display())),
                None => Err(format!("no rule matches {subject:?}; add one to ssl.principal.mapping.rules")),
            }
        };
        let named = |text: String| format!("listener {}: {text}", listener.name);
        outcomes.push(admit().map(named).map_err(named));
    }
    if outcomes.is_empty() {
        outcomes.push(Err("no listener asks for certificates; set ssl.client.auth".into()));
    } else if outcomes.iter().any(Result::is_ok) {
        outcomes.retain(Result::is_ok);
    }
    keys.clients.append(&mut outcomes);
    keys.signing_clients.extend(may_sign.then(|| path.to_owned()));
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
