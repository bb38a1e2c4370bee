//! A token provider: keys that sign tokens, and an HTTPS server on loopback that publishes them.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::rand::SystemRandom;
use ring::signature::{self, ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair, RsaKeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::security::rig::Files;

pub(super) enum Key {
    Ec(EcdsaKeyPair),
    Rsa(RsaKeyPair),
}

impl Key {
    pub(super) fn ec() -> Self {
        let key = EcdsaKeyPair::generate_pkcs8(&P256, &SystemRandom::new()).expect("randomness");
        Self::Ec(EcdsaKeyPair::from_pkcs8(&P256, key.as_ref(), &SystemRandom::new()).expect("a new key"))
    }

    pub(super) fn rsa(files: &Files) -> Self {
        files.openssl("genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048 -out rsa.key");
        let key = PrivateKeyDer::from_pem_file(files.path("rsa.key")).expect("a key");
        Self::Rsa(RsaKeyPair::from_pkcs8(key.secret_der()).expect("PKCS#8"))
    }

    pub(super) fn published(&self, id: &str, algorithm: Option<&str>) -> Value {
        let mut key = match self {
            Self::Ec(key) => {
                let (x, y) = key.public_key().as_ref()[1..].split_at(32);
                json!({"kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y)})
            }
            Self::Rsa(key) => {
                let public = signature::RsaPublicKeyComponents::<Vec<u8>>::from(key.public());
                json!({"kty": "RSA", "n": BASE64.encode(public.n), "e": BASE64.encode(public.e)})
            }
        };
        (key["kid"], key["alg"]) = (id.into(), algorithm.into());
        key
    }

    pub(super) fn sign(&self, id: &str, algorithm: &str, claims: &Value) -> String {
        token(id, algorithm, claims, |signed| match self {
            Self::Ec(key) => key.sign(&SystemRandom::new(), signed).expect("randomness").as_ref().to_vec(),
            Self::Rsa(key) => {
                let padding: &dyn signature::RsaEncoding =
                    if algorithm == "PS256" { &signature::RSA_PSS_SHA256 } else { &signature::RSA_PKCS1_SHA256 };
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(padding, &SystemRandom::new(), signed, &mut signature).expect("randomness");
                signature
            }
        })
    }
}

pub(super) fn token(id: &str, algorithm: &str, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let header = json!({"alg": algorithm, "kid": id});
    let signed = [&header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64.encode(sign(signed.as_bytes())))
}

/// The claims of a token that is valid for ten minutes.
pub(super) fn claims(user: &str) -> Value {
    json!({"iss": "https://idp.test", "aud": "kafka", "sub": user, "exp": now_seconds() + 600})
}

pub(super) fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs()
}

pub(super) fn key_set(keys: &[Value]) -> String {
    json!({"keys": keys}).to_string()
}

/// Gives every request the same response. `provider-ca.pem` has signed its certificate.
pub(super) struct Server {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    response: String,
    requests: usize,
    is_stopped: bool,
}

impl Server {
    pub(super) fn start(files: &Files) -> Self {
        files.create_authority("provider-ca");
        files.issue("provider", "provider-ca", "/CN=provider");
        let chain = vec![CertificateDer::from_pem_file(files.path("provider.pem")).expect("a certificate")];
        let key = PrivateKeyDer::from_pem_file(files.path("provider.key")).expect("a key");
        let config = ServerConfig::builder_with_provider(Arc::new(tls::provider()));
        let config = config.with_safe_default_protocol_versions().expect("ring has them").with_no_client_auth();
        let config = Arc::new(config.with_single_cert(chain, key).expect("the certificate's key"));

        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let server = Self { address: listener.local_addr().expect("bound"), state: Arc::default() };
        let state = server.state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !lock(&state).is_stopped) {
                // A client that distrusts the certificate hangs up.
                let _hung_up = serve(stream, config.clone(), &state);
            }
        });
        server
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}/keys", self.address)
    }

    /// `status` may be followed by header lines.
    pub(super) fn answer(&self, status: &str, body: &str) {
        lock(&self.state).response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    }

    pub(super) fn publish(&self, id: &str, key: &Key) {
        self.answer("200 OK", &key_set(&[key.published(id, None)]));
    }

    pub(super) fn requests(&self) -> usize {
        lock(&self.state).requests
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        lock(&self.state).is_stopped = true;
        let _wakes_the_thread = TcpStream::connect(self.address);
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("nothing panics with the lock")
}

fn serve(stream: TcpStream, config: Arc<ServerConfig>, state: &Mutex<State>) -> std::io::Result<()> {
    let mut stream = StreamOwned::new(ServerConnection::new(config).expect("a valid configuration"), stream);
    let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
    let head: String = lines.take_while(|line| !line.is_empty()).collect();
    // As Kubernetes and common firewalls do.
    if !head.contains("application/jwk-set+json") || !head.contains("user-agent: ") {
        return Err(std::io::ErrorKind::InvalidInput.into());
    }
    lock(state).requests += 1;
    let response = lock(state).response.clone();
    stream.write_all(response.as_bytes()).and_then(|()| stream.flush())
}
