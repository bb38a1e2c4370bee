//! What the tests share: files that openssl and keytool make, and a handshake in memory.

mod chains;
mod formats;
mod fuzz;
mod handshakes;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use auth::settings::{ClientAuth, File, KeyStore, PeerTls, Secret, Tls, TrustStore};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use tempfile::TempDir;

use crate::{KeyError, Loader, PeerConfigs};

/// A root, an intermediate CA, and `leaf.pem` for localhost with `leaf.key`. `chain.pem` has the leaf and its issuer.
const BASE: &str = r#"
    ec='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    # keytool runs for a moment: the simple compiler starts fastest.
    keytool() { command keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt "$@"; }
    openssl req -x509 $ec -subj /CN=root -keyout root.key -out root.pem
    openssl req -x509 $ec -subj /CN=middle -keyout middle.key -out middle.pem -CA root.pem -CAkey root.key
    openssl req -x509 $ec -subj /CN=leaf -keyout leaf.key -out leaf.pem -CA middle.pem -CAkey middle.key \
        -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE
    cat leaf.pem middle.pem > chain.pem
"#;

struct Files(TempDir);

impl Files {
    /// Runs [`BASE`] and then `script` in a new folder.
    fn made_by(script: &str) -> Files {
        let folder = tempfile::tempdir().unwrap();
        let output =
            Command::new("bash").args(["-ec", &format!("{BASE}{script}")]).current_dir(&folder).output().unwrap();
        assert!(output.status.success(), "{}{}", output.stdout.escape_ascii(), String::from_utf8_lossy(&output.stderr));
        Files(folder)
    }

    fn bytes(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(name)).unwrap()
    }

    fn text(&self, name: &str) -> String {
        String::from_utf8(self.bytes(name)).unwrap()
    }

    fn file(&self, setting: &str, name: impl AsRef<Path>) -> Option<File> {
        Some(File { setting: setting.to_owned(), path: self.0.path().join(name) })
    }

    /// `words` is the file, then any of `key=FILE`, `password=TEXT` and `key.password=TEXT`.
    fn keystore(&self, words: &str) -> KeyStore {
        let value = |name: &str| words.split(' ').find_map(|word| word.strip_prefix(name));
        KeyStore {
            location: self.file("ssl.keystore.location", words.split(' ').next().unwrap()),
            key_location: value("key=").and_then(|name| self.file("ssl.key.location", name)),
            password: value("password=").map(Secret::new),
            key_password: value("key.password=").map(Secret::new),
            ..KeyStore::default()
        }
    }

    fn truststore(&self, words: &str) -> TrustStore {
        let KeyStore { location, password, .. } = self.keystore(words);
        TrustStore {
            location: self.file("ssl.truststore.location", location.unwrap().path),
            password,
            ..TrustStore::default()
        }
    }
}

fn tls(keystore: KeyStore) -> Tls {
    let protocols = vec!["TLSv1.2".to_owned(), "TLSv1.3".to_owned()];
    Tls {
        keystore,
        client_auth: ClientAuth::None,
        protocols,
        cipher_suites: Vec::new(),
        principal_rules: String::new(),
    }
}

fn now_ms() -> i64 {
    rustls::pki_types::UnixTime::now().as_secs() as i64 * 1000
}

fn server(tls: &Tls) -> Result<Arc<ServerConfig>, KeyError> {
    let loader = Loader::default();
    Ok(loader.adopt(&loader.server("listener", tls, None, now_ms())?))
}

fn peer(tls: &PeerTls) -> Result<Arc<PeerConfigs>, KeyError> {
    let loader = Loader::default();
    Ok(loader.adopt(&loader.peer(tls, "localhost", &[], now_ms())?))
}

/// Returns the server's end, or the first error of either.
fn handshake(client: &Arc<ClientConfig>, host: &'static str, server: &Arc<ServerConfig>) -> Result<Connection, String> {
    let mut client = Connection::from(ClientConnection::new(client.clone(), host.try_into().unwrap()).unwrap());
    let mut server = Connection::from(ServerConnection::new(server.clone()).unwrap());
    let send = |from: &mut Connection, to: &mut Connection| {
        let mut bytes = Vec::new();
        from.write_tls(&mut bytes).unwrap();
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).unwrap();
            to.process_new_packets().map_err(|error| error.to_string())?;
        }
        Ok::<(), String>(())
    };
    while client.wants_write() || server.wants_write() {
        send(&mut client, &mut server)?;
        send(&mut server, &mut client)?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(server)
}
