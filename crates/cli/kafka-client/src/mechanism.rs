//! The client's messages in PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628).
//!
//! *Invariants*: a SCRAM login succeeds only after the broker has proved that it knows the user's credential.
//! *Not here*: how the messages travel (`session`), and those of GSSAPI (the crate `kerberos`).

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use auth::credential::{Credential, ScramHash};
use auth::misplaced::shown;
use auth::settings::{Mechanism, Secret};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::{SecureRandom, SystemRandom};

use crate::Error;

/// Fewer make a recorded exchange cheap to attack; more would let a broker keep this client busy.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=1_000_000;

#[derive(Clone, Debug)]
pub enum Credentials {
    Plain { user: String, password: Secret },
    Scram { hash: ScramHash, user: String, password: Secret, last: LastSalted },
    Bearer(Token),
    Kerberos(kerberos::Initiator),
}

#[derive(Clone, Debug)]
pub enum Token {
    Given(Secret),
    /// Read for each login, so that another program can renew the token.
    File(PathBuf),
}

/// The result of the last PBKDF2. All connections of a program get the same salt, so they need it only once.
#[derive(Clone, Default)]
pub struct LastSalted(Arc<Mutex<Option<Salted>>>);

/// A credential, and the salted password that it comes from.
type Salted = (Credential, Vec<u8>);

impl std::fmt::Debug for LastSalted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

impl LastSalted {
    /// The credential, and the client's key.
    fn get(&self, hash: ScramHash, password: &Secret, salt: Vec<u8>, iterations: u32) -> (Credential, Vec<u8>) {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|(known, _)| known.salt != salt || known.iterations != iterations);
        let derive = || {
            let salted = hash.salt_password(password.expose().as_bytes(), &salt, iterations);
            (Credential::from_salted_password(hash, salt, iterations, &salted), hash.hmac(&salted, b"Client Key"))
        };
        last.get_or_insert_with(derive).clone()
    }
}

impl Credentials {
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Credentials::Plain { .. } => Mechanism::Plain,
            Credentials::Scram { hash, .. } => Mechanism::Scram(*hash),
            Credentials::Bearer(_) => Mechanism::OAuthBearer,
            Credentials::Kerberos(_) => Mechanism::Gssapi,
        }
    }

    /// The user or the Kerberos principal that logs in. `None` for a token, which only the broker reads.
    pub fn owner(&self) -> Option<String> {
        match self {
            Credentials::Plain { user, .. } | Credentials::Scram { user, .. } => Some(user.clone()),
            Credentials::Bearer(_) => None,
            Credentials::Kerberos(initiator) => initiator.owner().ok(),
        }
    }
}

impl Token {
    pub fn read(&self) -> Result<Secret, Error> {
        match self {
            Token::Given(token) => Ok(token.clone()),
            Token::File(path) => std::fs::read_to_string(path)
                .map(|text| Secret::new(text.trim_start_matches('\u{feff}').trim()))
                .map_err(|error| Error::Settings(format!("cannot read the token in {}: {error}", shown(path)))),
        }
    }
}

/// One login.
pub struct Conversation<'a> {
    credentials: &'a Credentials,
    nonce: String,
    /// SCRAM's last message from the broker, once it is known what it must be.
    expected: Option<String>,
    kerberos: Option<kerberos::Login>,
}

impl<'a> Conversation<'a> {
    /// Begins a login to the broker on `host`. Returns the conversation, and the client's first message.
    pub fn start(credentials: &'a Credentials, host: &str) -> Result<(Conversation<'a>, Vec<u8>), Error> {
        let mut random = [0; 24];
        SystemRandom::new().fill(&mut random).map_err(|_| std::io::Error::other("the system gives no random bytes"))?;
        let nonce = BASE64.encode(random);
        let first = match credentials {
            Credentials::Plain { user, password } => format!("\0{user}\0{}", password.expose()),
            Credentials::Scram { user, .. } => format!("n,,{}", scram_first(user, &nonce)),
            Credentials::Bearer(token) => format!("n,,\x01auth=Bearer {}\x01\x01", token.read()?.expose()),
            Credentials::Kerberos(initiator) => {
                let (login, ticket) = initiator.begin(host)?;
                return Ok((Conversation { credentials, nonce, expected: None, kerberos: Some(login) }, ticket));
            }
        };
        Ok((Conversation { credentials, nonce, expected: None, kerberos: None }, first.into_bytes()))
    }

    /// The answer to the broker's message; `None` if the login has succeeded.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let refuse = |why: &str| Error::Refused(format!("SCRAM has failed: the broker {why}"));
        let (hash, user, password, last) = match self.credentials {
            Credentials::Plain { .. } => return Ok(None),
            // A message describes an error. The broker reports it once the client has confirmed it.
            Credentials::Bearer(_) => return Ok((!message.is_empty()).then(|| vec![1])),
            Credentials::Kerberos(_) => {
                return Ok(self.kerberos.as_mut().expect("`start` has begun it").answer(message)?);
            }
            Credentials::Scram { hash, user, password, last } => (*hash, user, password, last),
        };
        let message = str::from_utf8(message).map_err(|_| refuse("has not sent text"))?;
        if let Some(expected) = &self.expected {
            // The signature is valid for this nonce only, so the time that the comparison takes reveals nothing.
            let is_proved = message.split(',').next() == Some(expected);
            return if is_proved { Ok(None) } else { Err(refuse("cannot prove that it knows this user")) };
        }
        let mut fields = message.split(',');
        let mut field = |name: &str| fields.next().and_then(|field| field.strip_prefix(name));
        let nonce = field("r=").filter(|nonce| nonce.starts_with(&self.nonce) && nonce.len() > self.nonce.len());
        let nonce = nonce.ok_or_else(|| refuse("has not extended this client's nonce"))?;
        let salt = field("s=").and_then(|salt| BASE64.decode(salt).ok()).ok_or_else(|| refuse("has sent no salt"))?;
        let iterations = field("i=").and_then(|count| count.parse().ok()).filter(|count| ITERATIONS.contains(count));
        let iterations = iterations.ok_or_else(|| refuse("asks for too few or too many iterations"))?;

        let (credential, client_key) = last.get(hash, password, salt, iterations);
        let unproved = format!("c=biws,r={nonce}");
        let signed = format!("{},{message},{unproved}", scram_first(user, &self.nonce));
        let signature = hash.hmac(&credential.stored_key, signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
        self.expected = Some(format!("v={}", BASE64.encode(hash.hmac(&credential.server_key, signed.as_bytes()))));
        Ok(Some(format!("{unproved},p={}", BASE64.encode(proof)).into_bytes()))
    }
}

fn scram_first(user: &str, nonce: &str) -> String {
    format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"))
}

#[cfg(test)]
mod tests {
    use super::*;

    // The example of RFC 7677.
    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const CHALLENGE: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    fn user() -> Credentials {
        let password = Secret::new("pencil");
        Credentials::Scram { hash: ScramHash::Sha256, user: "user".to_owned(), password, last: LastSalted::default() }
    }

    fn started(credentials: &Credentials) -> Conversation<'_> {
        Conversation { credentials, nonce: NONCE.to_owned(), expected: None, kerberos: None }
    }

    #[test]
    fn scram_proves_the_password_and_checks_the_brokers_signature() {
        let user = user();
        let mut conversation = started(&user);
        let proof = conversation.answer(CHALLENGE.as_bytes()).unwrap().unwrap();
        assert!(proof.ends_with(b"$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        for forged in ["", "v=", "e=other-error", "v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="] {
            assert!(conversation.answer(forged.as_bytes()).is_err(), "{forged}");
        }
        assert_eq!(conversation.answer(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap(), None);
        // Another salt is not answered from the cache.
        let salted_anew = started(&user).answer(CHALLENGE.replace("W22Z", "X22Z").as_bytes()).unwrap();
        assert_eq!(salted_anew, started(&self::user()).answer(CHALLENGE.replace("W22Z", "X22Z").as_bytes()).unwrap());
    }

    #[test]
    fn scram_refuses_a_weak_or_foreign_challenge() {
        for (good, bad) in [("4096", "1"), ("4096", "4000000000"), ("r=rO", "r=xO"), ("s=", "x="), (CHALLENGE, "")] {
            assert!(started(&user()).answer(CHALLENGE.replace(good, bad).as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn scram_escapes_the_name() {
        assert_eq!(scram_first("a=b,c", "x"), "n=a=3Db=2Cc,r=x");
    }
}
