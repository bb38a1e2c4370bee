//! Logins with OAUTHBEARER.

mod provider;

use std::net::TcpListener;
use std::time::Instant;

use ring::hmac;
use serde_json::json;

use self::provider::{Key, Server, claims, key_set, now_seconds, token};
use super::rig::{ACLS, SASL, Secured};
use super::sasl::client::{Librdkafka, kcat_refusal};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::Wire;

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

fn trusting(url: &str) -> Secured {
    Secured::new(SASL).with(&[
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url={url}"),
        "sasl.oauthbearer.expected.issuer=https://idp.test",
        "sasl.oauthbearer.expected.audience=events,kafka",
    ])
}

/// A broker, not started yet, that reads this key from a file under the id `ec`.
fn with_file(key: &Key) -> Secured {
    let broker = trusting("file://{files}/keys.json");
    broker.files.write("keys.json", &key_set(&[key.published("ec", Some("ES256"))]));
    broker
}

/// A broker, not started yet, whose only root is `ROOT.pem`.
fn with_server(root: &str) -> (Secured, Server) {
    let mut broker = trusting("set below");
    let server = Server::start(&broker.files);
    let roots = format!("SSL_CERT_FILE={}", broker.files.path(&format!("{root}.pem")).display());
    broker.options = broker.options.clone().launcher(&["env", "-u", "SSL_CERT_DIR", "NO_PROXY=127.0.0.1", &roots]);
    let broker = broker.with(&[&format!("sasl.oauthbearer.jwks.endpoint.url={}", server.url())]);
    (broker.with(&["connection.failed.authentication.delay.ms=0"]), server)
}

fn message(token: &str) -> String {
    format!("n,,\x01auth=Bearer {token}\x01trace=1\x01\x01")
}

/// The connection and its session's lifetime. `None`: the broker has refused the token, in the two steps of RFC 7628.
fn present(wire: Wire, token: &str) -> Option<(Wire, i64)> {
    let mut wire = wire.began("OAUTHBEARER", 1);
    let answer = wire.say(&message(token));
    assert_eq!(answer.code, 0, "{answer:?}");
    if answer.text.is_empty() {
        return Some((wire, answer.lifetime_ms));
    }
    assert_eq!(answer.text, r#"{"status":"invalid_token"}"#);
    wire.refusal("\x01");
    None
}

fn admits(broker: &Secured, id: &str, key: &Key) -> bool {
    present(broker.connect(), &key.sign(id, "ES256", &claims("alice"))).is_some()
}

fn properties(more: &[&str]) -> Vec<String> {
    ["security.protocol=SASL_PLAINTEXT", "sasl.mechanisms=OAUTHBEARER"]
        .iter()
        .chain(more)
        .map(|&one| one.into())
        .collect()
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn librdkafka_logs_in_with_a_signed_token_and_kcat_not_with_an_unsigned_one() {
    let key = Key::ec();
    let broker = with_file(&key).started();
    assert_eq!(broker.login("admin").create_topic("orders", 1, 1).error_code, 0);
    let token = key.sign("ec", "ES256", &claims("billing"));
    Librdkafka::new(&broker.bootstrap(), &properties(&[]), Some(token)).deliver("orders", 1);
    let unsigned = ["enable.sasl.oauthbearer.unsecure.jwt=true", "sasl.oauthbearer.config=principal=admin"];
    kcat_refusal(&broker.bootstrap(), &properties(&unsigned));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_key_decides_the_algorithm() {
    let ec = Key::ec();
    let broker = with_file(&ec);
    let rsa = Key::rsa(&broker.files);
    let published =
        [("rs", Some("RS256")), ("ps", Some("PS256")), ("any", None)].map(|(id, alg)| rsa.published(id, alg));
    broker.files.write("keys.json", &key_set(&[&published[..], &[ec.published("ec", None)]].concat()));
    let broker = broker.started();
    let accepts = |token: String| present(broker.connect(), &token).is_some();
    let claims = claims("alice");
    for (id, algorithm) in [("rs", "RS256"), ("ps", "PS256"), ("any", "RS256"), ("any", "PS256")] {
        assert!(accepts(rsa.sign(id, algorithm, &claims)), "{id} {algorithm}");
    }
    for (id, algorithm) in [("rs", "PS256"), ("ps", "RS256"), ("ec", "RS256"), ("any", "ES256")] {
        assert!(!accepts(rsa.sign(id, algorithm, &claims)), "{id} {algorithm}");
    }
    assert!(accepts(ec.sign("ec", "ES256", &claims)));
    assert!(!accepts(Key::ec().sign("ec", "ES256", &claims)));
    assert!(!accepts(token("rs", "none", &claims, |_| Vec::new())));
    let public = hmac::Key::new(hmac::HMAC_SHA256, published[0].to_string().as_bytes());
    assert!(!accepts(token("rs", "HS256", &claims, |signed| hmac::sign(&public, signed).as_ref().to_vec())));
}

#[test]
fn a_token_with_wrong_claims_is_refused_and_not_logged() {
    let key = Key::ec();
    let broker = with_file(&key).started();
    for (name, value) in [
        ("iss", json!("https://other.test")),
        ("aud", json!(["web", "mail"])),
        ("exp", json!(now_seconds() - 60)),
        ("exp", json!(null)),
        ("nbf", json!(now_seconds() + 300)),
        ("sub", json!("")),
    ] {
        let mut claims = claims("alice");
        claims[name] = value;
        let token = key.sign("ec", "ES256", &claims);
        assert!(present(broker.connect(), &token).is_none(), "{claims}");
        assert!(token.split('.').all(|part| !broker.log().contains(part)));
    }
    // A refusal counts once, whether or not the client acknowledges it.
    broker.connect().began("OAUTHBEARER", 1).say(&message("forged"));
    assert_eq!(broker.metric("chronik_logins_failed_total"), Some(7.0));
    let valid = message(&key.sign("ec", "ES256", &claims("alice")));
    broker.connect().began("OAUTHBEARER", 1).refusal(&valid.replacen("n,,", "n,a=admin,", 1));
}

#[test]
fn incomplete_requests_do_not_keep_a_large_token_out() {
    let key = Key::ec();
    let broker = with_file(&key).shards(1).started();
    let mut claims = claims("alice");
    claims["groups"] = "g".repeat(6000).into();
    // It connects first, so that it cannot outwait the others.
    let client = broker.connect();
    let mut stalled = [(); 16].map(|()| broker.connect());
    for (wire, sent) in stalled.iter_mut().zip([0, 10_000].into_iter().cycle()) {
        wire.send_raw(&[&(512_i32 << 10).to_be_bytes()[..], b"\x00\x12", &vec![0; sent]].concat()).expect("open");
    }
    broker.login("bob");
    assert!(present(client, &key.sign("ec", "ES256", &claims)).is_some());
}

#[test]
fn the_chosen_claim_is_the_principal() {
    let key = Key::ec();
    let broker = with_file(&key).with(&ACLS).with(&["sasl.oauthbearer.sub.claim.name=azp"]).started();
    for (subject, party, code) in [("admin", "alice", TOPIC_AUTHORIZATION_FAILED), ("alice", "admin", 0)] {
        let mut claims = claims(subject);
        claims["azp"] = party.into();
        let (mut wire, _) = present(broker.connect(), &key.sign("ec", "ES256", &claims)).expect("a valid token");
        assert_eq!(wire.create_topic("orders", 1, 1).error_code, code);
    }
}

#[test]
fn a_session_ends_with_its_token_unless_a_new_one_renews_it() {
    let key = Key::ec();
    let broker = with_file(&key).started();
    let mut short = claims("alice");
    short["exp"] = (now_seconds() + 4).into();
    let log_in = || present(broker.connect(), &key.sign("ec", "ES256", &short)).expect("a valid token");
    let [(idle, _), (mut busy, lifetime_ms)] = [log_in(), log_in()];
    assert!((1..=4000).contains(&lifetime_ms), "{lifetime_ms}");
    eventually(LIMIT, "the session expires", || (!busy.is_served()).then_some(()));

    let (mut renewed, lifetime_ms) = present(idle, &key.sign("ec", "ES256", &claims("alice"))).expect("a valid token");
    assert!((4001..=600_000).contains(&lifetime_ms), "{lifetime_ms}");
    assert!(renewed.is_served());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn an_unknown_key_fetches_the_key_set_again_but_not_for_every_token() {
    let (old, new, (broker, server)) = (Key::ec(), Key::ec(), with_server("provider-ca"));
    server.publish("old", &old);
    let broker = broker.started();
    broker.await_logged("loaded the key set");
    assert!(admits(&broker, "old", &old));

    server.publish("new", &new);
    let rotated = Instant::now();
    eventually(LIMIT, "the new key is known", || admits(&broker, "new", &new).then_some(()));
    assert!((0..20).all(|_| !admits(&broker, "old", &old)));
    assert!(server.requests() as u64 <= 2 + rotated.elapsed().as_secs() / 10, "{} requests", server.requests());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_failing_provider_prevents_no_start_and_loses_no_key() {
    let (key, (broker, server)) = (Key::ec(), with_server("provider-ca"));
    server.answer("503 Service Unavailable", "");
    let broker = broker.with(&["sasl.oauthbearer.jwks.endpoint.refresh.ms=1000"]).started();
    assert!(!admits(&broker, "ec", &key) && broker.login("alice").is_served());
    let troubles = || broker.metric(r#"chronik_troubles{kind="no-token-keys",severity="critical"}"#);
    assert_eq!(troubles(), Some(1.0));
    server.publish("ec", &key);
    eventually(LIMIT, "the key is known", || admits(&broker, "ec", &key).then_some(()));
    assert_eq!(troubles(), Some(0.0));

    let without_tls = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let redirect = format!("302 Found\r\nlocation: http://{}/keys", without_tls.local_addr().expect("bound"));
    for (status, body, logged) in [
        ("500 Internal Server Error", key_set(&[]), "500 Internal Server Error"),
        ("200 OK", "<html>".into(), "not a JSON Web Key Set"),
        ("200 OK", key_set(&[]) + &" ".repeat(1 << 20), "larger than 1 MiB"),
        (&redirect, String::new(), "scheme is not allowed"),
    ] {
        server.answer(status, &body);
        broker.await_logged(logged);
        assert!(admits(&broker, "ec", &key), "{logged}");
    }
    assert!(without_tls.set_nonblocking(true).and_then(|()| without_tls.accept()).is_err());

    server.answer("200 OK", &key_set(&[]));
    eventually(LIMIT, "the key is withdrawn", || (!admits(&broker, "ec", &key)).then_some(()));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn keys_from_a_server_that_no_root_vouches_for_are_not_used() {
    let (key, (broker, server)) = (Key::ec(), with_server("other-ca"));
    broker.files.create_authority("other-ca");
    server.publish("ec", &key);
    let broker = broker.started();
    broker.await_logged("SSL_CERT_FILE");
    assert!(!admits(&broker, "ec", &key));
}

#[test]
fn a_key_set_without_tls_or_a_missing_file_stops_the_start() {
    let without_tls = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let http = format!("http://{}/keys", without_tls.local_addr().expect("bound"));
    for (url, cause) in [(&*http, "https://"), ("file://{files}/missing.json", "missing.json")] {
        let mut broker = trusting(url);
        broker.launch_only();
        assert!(!broker.wait(LIMIT).success());
        let log = broker.log();
        assert!(log.contains("sasl.oauthbearer.jwks.endpoint.url") && log.contains(cause), "{log}");
    }
}
