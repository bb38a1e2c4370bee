//! What a client sends before it is trusted (SASL messages, tokens), and the texts that logins depend on: the users file,
//! key sets and principal rules.

use auth::credential::{Credential, ScramHash};
use auth::principal::Rules;
use auth::principal::kerberos::NameRules;
use auth::sasl::{Exchange, FileUsers, KeySet, Known, Passwords, Step, Users, check_user_name};
use auth::settings::{Mechanism, OAuth};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair};

const HEADER: &str = r#"{"alg":"ES256","kid":"k","typ":"JWT"}"#;
const CLAIMS: &str = r#"{"iss":"idp","aud":["web","kafka"],"sub":"alice","nbf":900,"exp":1060.5}"#;

/// Every name exists. One iteration keeps the inputs coming.
struct Everybody(Credential);

impl Users for Everybody {
    fn credential(&self, _: &str, _: ScramHash) -> Option<&Credential> {
        Some(&self.0)
    }
}

struct Broker {
    users: Everybody,
    passwords: Passwords,
    oauth: OAuth,
    signer: EcdsaKeyPair,
    keys: KeySet,
}

impl Broker {
    fn new() -> Broker {
        let key = EcdsaKeyPair::generate_pkcs8(&P256, &SystemRandom::new()).expect("randomness");
        let signer = EcdsaKeyPair::from_pkcs8(&P256, key.as_ref(), &SystemRandom::new()).expect("a new key");
        Broker {
            users: Everybody(Credential::from_password(ScramHash::Sha256, vec![1; 16], 1, b"not in any sample")),
            passwords: Passwords::new([7; 32]),
            oauth: OAuth {
                jwks_url: String::new(),
                jwks_refresh_ms: 0,
                issuer: "idp".into(),
                audiences: vec!["kafka".into()],
                subject_claim: "sub".into(),
                clock_skew_seconds: 30,
            },
            keys: KeySet::parse(&key_set(&signer.public_key().as_ref()[1..])).expect("a key set"),
            signer,
        }
    }

    /// Whether these messages log a client in.
    fn admits(&self, mechanism: Mechanism, keys: &KeySet, messages: &[&[u8]]) -> bool {
        let tokens = Some((&self.oauth, keys));
        let known = Known { users: &self.users, passwords: &self.passwords, tokens, tickets: None, now_ms: 1_000_000 };
        let mut exchange = Exchange::new(mechanism, [0; 24]);
        messages.iter().any(|message| match exchange.step(message, &known) {
            Step::Challenge(_) => false,
            Step::Done { user, expires_ms, .. } => {
                assert!(check_user_name(&user).is_ok() && expires_ms.is_none_or(|end_ms| end_ms > known.now_ms));
                true
            }
            Step::Failed { user, reason, .. } => {
                assert!(!(reason + &user.unwrap_or_default()).contains(char::is_control), "fit for a log line");
                false
            }
        })
    }

    fn admits_signed(&self, header: &[u8], claims: &[u8]) -> bool {
        let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
        let signature = self.signer.sign(&SystemRandom::new(), signed.as_bytes()).expect("randomness");
        self.admits(Mechanism::OAuthBearer, &self.keys, &[&bearer(&signed, signature.as_ref()), b"\x01"])
    }
}

fn key_set(point: &[u8]) -> Vec<u8> {
    let (x, y, n) = (BASE64.encode(&point[..32]), BASE64.encode(&point[32..]), BASE64.encode([0xab; 256]));
    let ec = format!(r#"{{"kty":"EC","kid":"k","crv":"P-256","use":"sig","x":"{x}","y":"{y}"}}"#);
    format!(r#"{{"keys":[{ec},{{"kty":"RSA","alg":"RS256","key_ops":["verify"],"n":"{n}","e":"AQAB"}}]}}"#).into()
}

fn bearer(signed: &str, signature: &[u8]) -> Vec<u8> {
    format!("n,a=alice,\x01auth=Bearer {signed}.{}\x01trace=1\x01\x01", BASE64.encode(signature)).into()
}

fn forged(header: &str, signature_bytes: usize) -> Vec<u8> {
    bearer(&format!("{}.{}", BASE64.encode(header), BASE64.encode(CLAIMS)), &vec![7; signature_bytes])
}

#[test]
fn fuzz_no_sasl_message_logs_in_without_a_secret() {
    let broker = Broker::new();
    let first = "n,a=a=2Cb,n=a=2Cb,r=abc,more=1".as_bytes();
    let last = format!("c=bixhPWE9MkNiLA==,r=abc{},p={}=", "A".repeat(32), "A".repeat(43));
    let samples = [first.to_vec(), last.into(), "jörg\0jörg\0guess".into(), forged(HEADER, 64)];
    let scram = Mechanism::Scram(ScramHash::Sha256);
    crate::run(&samples, |input| {
        for mechanism in [Mechanism::Plain, scram, Mechanism::OAuthBearer] {
            assert!(!broker.admits(mechanism, &broker.keys, &[input, input]));
        }
        assert!(!broker.admits(scram, &broker.keys, &[first, input]));
    });
}

#[test]
fn fuzz_a_signed_token_is_accepted_or_refused() {
    let broker = Broker::new();
    assert!(broker.admits_signed(HEADER.as_bytes(), CLAIMS.as_bytes()));
    crate::run(&[HEADER.into(), CLAIMS.into()], |input| {
        broker.admits_signed(input, CLAIMS.as_bytes());
        broker.admits_signed(HEADER.as_bytes(), input);
    });
}

#[test]
fn fuzz_no_key_set_admits_a_forged_token() {
    let broker = Broker::new();
    let tokens = [forged(HEADER, 64), forged(r#"{"alg":"RS256"}"#, 256)];
    crate::run(&[key_set(&[9; 64])], |input| {
        let keys = KeySet::parse(input).unwrap_or_default();
        assert!(!tokens.iter().any(|token| broker.admits(Mechanism::OAuthBearer, &keys, &[token])));
    });
}

#[test]
fn fuzz_a_users_file_is_read_or_refused_without_its_text() {
    crate::run(&["\u{feff}# users\r\n\r\njörg:Sesame:1\r\nbob:Sesame\n".into()], |input| {
        match FileUsers::parse(input, [7; 32]) {
            Ok(users) => assert!(users.names().all(|name| check_user_name(name).is_ok())),
            Err(error) => assert!(!error.contains("Sesame")),
        }
    });
}

#[test]
fn fuzz_kerberos_rules_give_a_simple_name_or_none() {
    let samples = [r"RULE:[2:$1@$0](.*@A\.ORG)s/@.*//L, DEFAULT", r"RULE:[1:ä$1]s/(?<n>[a-zö])/${n}$1/g/U"];
    crate::run_with_memory(32 << 20, &samples.map(Vec::from), |input| {
        let text = String::from_utf8_lossy(input);
        let rules = NameRules::parse(&text);
        for principal in ["jörg@A.ORG", "kafka/host@A.ORG", "@"] {
            let user = rules.as_ref().ok().and_then(|rules| rules.user_name(principal, Some("A.ORG")).ok());
            assert!(user.is_none_or(|user| !user.contains(['/', '@'])));
        }
    });
}

#[test]
fn fuzz_principal_rules_are_applied_or_refused() {
    let samples = [r"RULE:CN=(?<n>\w+),O=\Qä.b\E/${n}\/$10/L, DEFAULT", r"RULE:^CN=([a-zö]*)\\,(\d?)$/\$$2$1/U"];
    // Compiling a pattern builds tables for Unicode. Only the operator writes rules.
    crate::run_with_memory(32 << 20, &samples.map(Vec::from), |input| {
        let rules = Rules::parse(&String::from_utf8_lossy(input));
        for subject in ["CN=alice,O=ä.b", r"CN=jörg\,7", ""] {
            let name = rules.as_ref().ok().and_then(|rules| rules.apply(subject));
            assert!(
                name.is_none_or(|name| (subject.is_empty() || !name.is_empty()) && !name.contains(char::is_control))
            );
        }
    });
}
