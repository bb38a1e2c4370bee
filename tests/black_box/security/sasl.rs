//! Logins with PLAIN and SCRAM, and their renewal.

pub(super) mod client;
mod renewal;
mod scram;

use kafka_protocol::messages::{MetadataRequest, SaslAuthenticateRequest};

use self::client::{FAILED, ILLEGAL_STATE, Librdkafka, UNSUPPORTED_MECHANISM, kcat_refusal};
use self::scram::{HASHES, Scram};
use super::rig::{SASL, Secured, password};
use crate::support::clients::kcat;

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

fn properties(mechanism: &str, user: &str, password: &str) -> Vec<String> {
    vec![
        "security.protocol=SASL_PLAINTEXT".into(),
        format!("sasl.mechanisms={mechanism}"),
        format!("sasl.username={user}"),
        format!("sasl.password={password}"),
    ]
}

/// Debian's kcat has a librdkafka that still repeats its nonce in SCRAM.
#[test]
#[ignore = "needs cargo xtask tools"]
fn what_librdkafka_writes_kcat_reads_with_every_mechanism() {
    let (user, password) = ("jörg,x=y", "pä:ss wort=,");
    let broker = Secured::new(SASL);
    broker.files.write("users", &format!("\u{feff}# Notepad\r\n{user}:{password}\r\n"));
    let broker = broker.started();
    let (mut wire, bootstrap) = (broker.connect(), broker.bootstrap());
    assert_eq!(wire.try_login(user, password), Some(0));
    for mechanism in MECHANISMS {
        assert_eq!(wire.create_topic(mechanism, 1, 1).error_code, 0);
        let properties = properties(mechanism, user, password);
        Librdkafka::new(&bootstrap, &properties, None).deliver(mechanism, 1);
        let mut arguments = vec!["-C", "-b", &bootstrap, "-t", mechanism, "-o", "beginning", "-c", "1", "-q"];
        arguments.extend(properties.iter().flat_map(|property| ["-X", property]));
        assert_eq!(kcat(&arguments, b""), "record\n", "{mechanism}");
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kcat_reports_a_wrong_password_as_such() {
    let broker = Secured::new(SASL).started();
    std::thread::scope(|scope| {
        for mechanism in MECHANISMS {
            let bootstrap = broker.bootstrap();
            scope.spawn(move || kcat_refusal(&bootstrap, &properties(mechanism, "alice", "Guess7")));
        }
    });
    assert!(!broker.log().contains("Guess7"));
}

#[test]
fn a_handshake_lists_the_mechanisms_and_refuses_others() {
    let broker = Secured::new(SASL).started();
    for (mechanism, code) in [("PLAIN", 0), ("GSSAPI", UNSUPPORTED_MECHANISM), ("OAUTHBEARER", UNSUPPORTED_MECHANISM)] {
        for version in [0, 1] {
            let response = broker.connect().handshake(mechanism, version);
            assert_eq!(response.error_code, code, "{mechanism}");
            assert_eq!(response.mechanisms.iter().map(|name| name.as_str()).collect::<Vec<_>>(), MECHANISMS);
        }
    }
    assert_eq!(broker.connect().ask(&SaslAuthenticateRequest::default(), 1).error_code, ILLEGAL_STATE);
}

#[test]
fn after_handshake_v0_the_messages_are_bare_frames() {
    let broker = Secured::new(SASL).started();
    let mut wire = broker.connect().began("PLAIN", 0);
    assert_eq!(wire.say_bare(&format!("\0alice\0{}", password("alice"))).as_deref(), Some(""));
    assert!(wire.is_served());

    let (mut wire, scram) = (broker.connect().began("SCRAM-SHA-512", 0), Scram::new(HASHES[1], "alice"));
    let challenge = wire.say_bare(&scram.first()).expect("a challenge");
    let (last, signature) = scram.prove(&challenge, "c=biws,r={r}", &password("alice"));
    assert_eq!(wire.say_bare(&last), Some(signature));
    assert!(wire.is_served());

    assert_eq!(broker.connect().began("PLAIN", 0).say_bare("\0alice\0wrong"), None);
}

#[test]
fn an_unfinished_login_admits_no_request() {
    let broker = Secured::new(SASL).started();
    let mut challenged = broker.connect().began("SCRAM-SHA-256", 1);
    assert_eq!(challenged.say(&Scram::new(HASHES[0], "alice").first()).code, 0);
    for mut wire in [broker.connect().began("PLAIN", 1), challenged] {
        assert!(wire.try_ask(&MetadataRequest::default(), 9).is_none());
    }
}

#[test]
fn an_unknown_user_gets_the_answers_of_a_wrong_password() {
    let broker = Secured::new(SASL).started();
    let plain = |user| broker.connect().began("PLAIN", 1).refusal(&format!("\0{user}\0wrong"));
    assert_eq!(plain("alice"), plain("carol"));
    let scram = |user| {
        let (mut wire, scram) = (broker.connect().began("SCRAM-SHA-256", 1), Scram::new(HASHES[0], user));
        let challenge = wire.say(&scram.first()).text;
        let error = wire.refusal(&scram.prove(&challenge, "c=biws,r={r}", "wrong").0);
        (error, challenge.split_once(",s=").expect("a salt").1.to_owned())
    };
    assert_eq!(scram("alice").0, scram("carol").0);
    assert_eq!(scram("carol"), scram("carol"), "the salt is stable");
}

#[test]
fn nobody_logs_in_on_behalf_of_another_user() {
    let broker = Secured::new(SASL).started();
    let plain = |id| broker.connect().began("PLAIN", 1).say(&format!("{id}\0alice\0{}", password("alice"))).code;
    assert_eq!((plain("alice"), plain("admin")), (0, FAILED));
    for hash in HASHES {
        broker.connect().began(hash.mechanism, 1).refusal("n,a=admin,n=alice,r=abc");
    }
}

#[test]
fn scram_refuses_a_changed_nonce_or_binding_and_a_replay() {
    let broker = Secured::new(SASL).started();
    for hash in HASHES {
        let scram = Scram::new(hash, "alice");
        let challenged = |form| {
            let mut wire = broker.connect().began(hash.mechanism, 1);
            let (last, signature) = scram.prove(&wire.say(&scram.first()).text, form, &password("alice"));
            (wire, last, signature)
        };
        for form in ["c=biws,r={r}", "c=biws,r={client}{r}"] {
            let (mut wire, last, signature) = challenged(form);
            assert_eq!(wire.say(&last).text, signature);
            assert!(wire.is_served());
            challenged(form).0.refusal(&last);
        }
        for form in ["c=biws,r=x{r}", "c=biws,r={client}", "c=eSws,r={r}"] {
            let (wire, last, _) = challenged(form);
            wire.refusal(&last);
        }
    }
}
