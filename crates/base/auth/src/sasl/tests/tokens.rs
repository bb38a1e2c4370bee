//! OAUTHBEARER, its tokens and key sets.

use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

use super::*;

const NOW_MS: i64 = 1_000_000;

struct Provider(EcdsaKeyPair);

impl Provider {
    fn new() -> Provider {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&P256, &random).unwrap();
        Provider(EcdsaKeyPair::from_pkcs8(&P256, key.as_ref(), &random).unwrap())
    }

    fn keys(&self, changes: Value) -> KeySet {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let key = json!({"kty": "EC", "crv": "P-256", "kid": "k", "x": BASE64.encode(x), "y": BASE64.encode(y)});
        let keys = json!({"keys": [{"kty": "oct", "k": "AA"}, 7, changed(key, changes)]});
        KeySet::parse(keys.to_string().as_bytes()).unwrap()
    }

    /// A valid token, but for these changes to its header and its claims.
    fn token(&self, header: Value, claims: Value) -> String {
        let header = changed(json!({"alg": "ES256", "kid": "k"}), header);
        let claims = changed(json!({"iss": "idp", "aud": "kafka", "sub": "alice", "exp": 1060}), claims);
        let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        format!("{signed}.{}", BASE64.encode(self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap()))
    }

    fn present(&self, token: &str) -> Result<i64, String> {
        exchange(&self.keys(json!({})), &format!("n,,\x01auth=Bearer {token}\x01\x01"))
    }
}

/// Null removes a field.
fn changed(mut object: Value, changes: Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    object
}

fn settings() -> OAuth {
    OAuth {
        jwks_url: String::new(),
        jwks_refresh_ms: 0,
        issuer: "idp".into(),
        audiences: vec!["events".into(), "kafka".into()],
        subject_claim: "sub".into(),
        clock_skew_seconds: 30,
    }
}

/// When the session ends, or how and why the login has failed.
fn exchange(keys: &KeySet, message: &str) -> Result<i64, String> {
    let settings = settings();
    let broker = Broker::with("");
    let known = Known { tokens: Some((&settings, keys)), now_ms: NOW_MS, ..broker.known() };
    let mut exchange = Exchange::new(Mechanism::OAuthBearer, [0; 24]);
    match exchange.step(message.as_bytes(), &known) {
        Step::Done { reply, user, expires_ms } => {
            assert_eq!((reply, &*user), (Vec::new(), "alice"));
            Ok(expires_ms.unwrap())
        }
        Step::Challenge(_) => panic!("a token is decided at once"),
        Step::Failed { reason, notice: None, .. } => Err(format!("at once: {reason}")),
        Step::Failed { reason, notice: Some(notice), .. } => {
            assert_eq!(notice, br#"{"status":"invalid_token"}"#);
            Err(format!("{}: {reason}", if exchange.lacks_key() { "lacks key" } else { "refused" }))
        }
    }
}

#[test]
fn a_valid_token_gives_a_session_that_ends_in_the_future() {
    let provider = Provider::new();
    for (claims, expires_ms) in [
        (json!({}), 1_060_000),
        (json!({"aud": ["web", "kafka"], "nbf": 1030, "exp": 1060.5}), 1_060_500),
        (json!({"iat": 1050}), 1_060_000),
        (json!({"exp": 971}), 1_001_000),
        (json!({"exp": 1e300}), i64::MAX),
    ] {
        assert_eq!(provider.present(&provider.token(json!({}), claims)), Ok(expires_ms));
    }
    assert!(provider.present(&provider.token(json!({"kid": null}), json!({}))).is_ok());
}

#[test]
fn wrong_claims_are_refused_in_two_steps() {
    let provider = Provider::new();
    for (claims, cause) in [
        (json!({"iss": "idp/"}), "refused: the token's iss"),
        (json!({"iss": null}), "refused: the token's iss"),
        (json!({"aud": ["web"]}), "refused: the token's aud"),
        (json!({"aud": null}), "refused: the token's aud"),
        (json!({"exp": null}), "refused: the token has no exp"),
        (json!({"exp": "1060"}), "refused: the token's exp is not a number"),
        (json!({"exp": 970}), "refused: the token expired 30 s ago"),
        (json!({"exp": -1e300}), "refused: the token expired"),
        (json!({"nbf": 1031}), "refused: the token becomes valid in 31 s"),
        (json!({"iat": "now"}), "refused: the token's iat is not a number"),
        (json!({"iat": -1}), "refused: the token's iat"),
        (json!({"iat": 1061}), "refused: the token's iat"),
        (json!({"sub": 7}), "refused: the token has no text"),
        (json!({"sub": ""}), "refused: the user name is empty"),
        (json!({"sub": "a\nb"}), "refused: the user name has a control character"),
    ] {
        assert_fails(provider.present(&provider.token(json!({}), claims)), cause);
    }
}

#[test]
fn only_the_published_key_and_its_algorithm_count() {
    let provider = Provider::new();
    for (header, cause) in [
        (json!({"alg": "none"}), "refused: the token is not signed with"),
        (json!({"alg": "HS256"}), "refused: the token is not signed with"),
        (json!({"alg": "RS256"}), "refused: the token's signature"),
        (json!({"crit": ["b64"]}), "refused: the token's header"),
        (json!({"kid": "new"}), "lacks key"),
    ] {
        assert_fails(provider.present(&provider.token(header, json!({}))), cause);
    }
    assert_fails(provider.present(&Provider::new().token(json!({}), json!({}))), "refused: the token's signature");
    assert_fails(provider.present("opaque"), "refused: the token is not a signed JWT");
}

#[test]
fn the_message_may_have_extensions_but_no_other_authorization_id() {
    let provider = Provider::new();
    let token = provider.token(json!({}), json!({}));
    let send = |message: &str| exchange(&provider.keys(json!({})), &message.replace('^', "\x01").replace('T', &token));
    assert!(send("n,a=alice,^host=h^auth=bearer T^trace=1^^").is_ok());
    assert_fails(send("n,a=admin,^auth=Bearer T^^"), "at once: the authorization id");
    for message in ["n,,^^", "n,,^auth=Basic T^^", "n,,^auth=Bearer T^auth=Bearer T^^", "n,,^auth=Bearer T"] {
        assert_fails(send(message), "at once");
    }
}

#[test]
fn a_key_set_leaves_out_keys_for_other_purposes() {
    let provider = Provider::new();
    assert_eq!(provider.keys(json!({"use": "sig", "alg": "ES256", "key_ops": ["verify"]})).len(), 1);
    let short_rsa = json!({"kty": "RSA", "n": BASE64.encode([255; 128]), "e": "AQAB"});
    let others = [json!({"use": "enc"}), json!({"key_ops": []}), json!({"alg": "RS256"}), json!({"crv": "secp256k1"})];
    for changes in others.into_iter().chain([short_rsa]) {
        assert!(provider.keys(changes.clone()).is_empty(), "{changes}");
    }
    let error = KeySet::parse(br#"{"keys": "Sesame"}"#).unwrap_err();
    assert!(error.contains("jwks_uri") && !error.contains("Sesame"), "{error}");
}

#[test]
fn without_an_expected_audience_a_token_must_name_none() {
    let (provider, settings) = (Provider::new(), OAuth { audiences: Vec::new(), ..settings() });
    let passes = |audience| {
        let token = provider.token(json!({}), json!({"aud": audience}));
        jwt::verify(&token, &settings, &provider.keys(json!({})), NOW_MS).is_ok()
    };
    assert_eq!([json!(null), json!([]), json!("web"), json!(["web"])].map(passes), [true, true, false, false]);
}

/// PyJWT has made the keys and the tokens.
#[test]
fn every_algorithm_passes_with_its_own_signature_only() {
    let samples = include_bytes!("algorithms.json");
    let (keys, samples) = (KeySet::parse(samples).unwrap(), serde_json::from_slice::<Value>(samples).unwrap());
    let passes = |token: &str| jwt::verify(token, &settings(), &keys, NOW_MS).is_ok();
    let other_claims = BASE64.encode(json!({"iss": "idp", "aud": "kafka", "sub": "admin", "exp": 1060}).to_string());
    for (algorithm, token) in samples["tokens"].as_object().unwrap() {
        let token = token.as_str().unwrap();
        let changed = token.replace(token.split('.').nth(1).unwrap(), &other_claims);
        assert!(passes(token) && !passes(&changed), "{algorithm}");
    }
}
