//! SCRAM.

use super::*;
use crate::credential::Credential;

struct Login<'a> {
    broker: &'a Broker,
    hash: ScramHash,
    exchange: Exchange,
    bare: String,
    challenge: String,
}

impl Login<'_> {
    fn begin<'a>(broker: &'a Broker, hash: ScramHash, first: &str, nonce: u8) -> Login<'a> {
        let mut exchange = Exchange::new(Mechanism::Scram(hash), [nonce; 24]);
        let Step::Challenge(challenge) = exchange.step(first.as_bytes(), &broker.known()) else { panic!("{first}") };
        let bare = first.splitn(3, ',').last().unwrap().to_owned();
        Login { broker, hash, exchange, bare, challenge: String::from_utf8(challenge).unwrap() }
    }

    fn attribute(&self, prefix: &str) -> &str {
        self.challenge.split(',').find_map(|attribute| attribute.strip_prefix(prefix)).unwrap()
    }

    /// The final message with a proof that is right for it. `{r}` stands for the nonce of the challenge.
    fn prove(&self, without_proof: &str, password: &str) -> String {
        let (hash, without_proof) = (self.hash, without_proof.replace("{r}", self.attribute("r=")));
        let salt = BASE64_STANDARD.decode(self.attribute("s=")).unwrap();
        let salted = hash.salt_password(password.as_bytes(), &salt, self.attribute("i=").parse().unwrap());
        let key = hash.hmac(&salted, b"Client Key");
        let signed = format!("{},{},{without_proof}", self.bare, self.challenge);
        let mask = hash.hmac(&hash.digest(&key), signed.as_bytes());
        let proof: Vec<u8> = key.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect();
        format!("{without_proof},p={}", BASE64_STANDARD.encode(proof))
    }

    fn finish(mut self, message: &str) -> Result<String, String> {
        outcome(self.exchange.step(message.as_bytes(), &self.broker.known()))
    }
}

fn log_in(broker: &Broker, hash: ScramHash, first: &str, last: &str, password: &str) -> Result<String, String> {
    let login = Login::begin(broker, hash, first, 1);
    let message = login.prove(last, password);
    login.finish(&message)
}

#[test]
fn the_example_of_rfc_7677_passes() {
    struct Example(Credential);
    impl Users for Example {
        fn credential(&self, _: &str, _: ScramHash) -> Option<&Credential> {
            Some(&self.0)
        }
    }
    let (salt, nonce) = ("W22ZaJ0SNY7soEsUEjb6gQ==", "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    let hash = ScramHash::Sha256;
    let users = Example(Credential::from_password(hash, BASE64_STANDARD.decode(salt).unwrap(), 4096, b"pencil"));
    let known = Known { users: &users, passwords: &Passwords::new(SECRET), tokens: None, tickets: None, now_ms: 0 };
    let mut exchange = Exchange {
        state: State::ScramFirst(hash, nonce[20..].into()),
        ..Exchange::new(Mechanism::Scram(hash), [0; 24])
    };
    let challenge = exchange.step(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO", &known);
    assert_eq!(challenge, Step::Challenge(format!("r={nonce},s={salt},i=4096").into()));
    let last = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    let reply = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".to_vec();
    assert_eq!(exchange.step(last.as_bytes(), &known), Step::Done { reply, user: "user".into(), expires_ms: None });
}

#[test]
fn every_form_that_clients_send_passes() {
    let broker = Broker::with("a:pä\nx,y=2C:pä");
    for hash in ScramHash::ALL {
        for (first, last, user) in [
            ("n,,n=a,r=abc", "c=biws,r={r}", "a"),
            ("n,,n=a,r=abc", "c=biws,r=abc{r}", "a"),
            ("y,,n=a,r=abc,more=1", "c=eSws,r={r},more=2", "a"),
            ("n,a=a,n=a,r=abc", "c=bixhPWEs,r={r}", "a"),
            ("n,a=a,n=a,r=abc", "c=biws,r={r}", "a"),
            ("n,,n=x=2Cy=3D2C,r=abc", "c=biws,r={r}", "x,y=2C"),
        ] {
            assert_eq!(log_in(&broker, hash, first, last, "pä").as_deref(), Ok(user), "{first} {last}");
        }
    }
}

#[test]
fn a_changed_nonce_or_binding_fails_even_with_the_password() {
    let broker = Broker::with("a:right");
    let fails = |last, password, cause| {
        assert_fails(log_in(&broker, ScramHash::Sha256, "n,,n=a,r=abc", last, password), cause);
    };
    for last in ["c=biws,r=x{r}", "c=biws,r={r}x", "c=biws,r=abcabc{r}", "c=biws,r=abc", "c=biws,r="] {
        fails(last, "right", "nonce");
    }
    fails("c=eSws,r={r}", "right", "binding");
    fails("r={r}", "right", "malformed");
    fails("c=biws,r={r}", "wrong", "wrong password");
}

#[test]
fn a_replay_or_a_proof_of_another_length_fails() {
    let broker = Broker::with("a:right");
    let begin = |nonce| Login::begin(&broker, ScramHash::Sha256, "n,,n=a,r=abc", nonce);
    let recorded = begin(1).prove("c=biws,r={r}", "right");
    assert_eq!(begin(1).finish(&recorded).unwrap(), "a");
    assert_fails(begin(2).finish(&recorded), "nonce");
    let renewed = recorded.replace(begin(1).attribute("r="), begin(2).attribute("r="));
    assert_fails(begin(2).finish(&renewed), "wrong password");
    assert_fails(begin(1).finish(&format!("{},p=", recorded.rsplit_once(",p=").unwrap().0)), "malformed");
}

#[test]
fn an_unknown_user_is_challenged_like_a_known_one() {
    let (with, without) = (Broker::with("a:right"), Broker::with(""));
    let challenge = |broker, hash, first| Login::begin(broker, hash, first, 1).challenge;
    let unknown = challenge(&without, ScramHash::Sha256, "n,,n=a,r=abc");
    assert_eq!(unknown, challenge(&with, ScramHash::Sha256, "n,,n=a,r=abc"));
    assert_ne!(unknown, challenge(&without, ScramHash::Sha256, "n,,n=b,r=abc"));
    assert_ne!(unknown, challenge(&without, ScramHash::Sha512, "n,,n=a,r=abc"));
    assert_fails(log_in(&without, ScramHash::Sha256, "n,,n=a,r=abc", "c=biws,r={r}", "right"), "unknown user");
}

#[test]
fn a_faulty_first_message_fails() {
    let broker = Broker::with("a:right");
    for (first, cause) in [
        ("n,a=b,n=a,r=abc", "authorization id"),
        ("p=tls-unique,,n=a,r=abc", "channel binding"),
        ("n,,m=more,n=a,r=abc", "malformed"),
        ("n,,n=a=b,r=abc", "=3D"),
        ("n,,n=,r=abc", "empty"),
        ("n,,n=a\n,r=abc", "control character"),
        ("n,,n=a,r=", "nonce"),
        ("n,,n=a,r=abc,tokenauth=true", "delegation"),
        ("\0a\0right", "GS2"),
        (&format!("n,,n=a,r={}", "x".repeat(9000)), "too long"),
        (&format!("n,,n=a,r={}", "x".repeat(513)), "nonce is too long"),
    ] {
        let mut exchange = Exchange::new(Mechanism::Scram(ScramHash::Sha512), [0; 24]);
        assert_fails(outcome(exchange.step(first.as_bytes(), &broker.known())), cause);
    }
}
