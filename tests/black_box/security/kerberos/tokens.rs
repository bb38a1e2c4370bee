//! Tests of GSSAPI tokens that no ordinary client sends: replayed, damaged, oversized and stolen ones.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use harness::requests;
use kafka_protocol::messages::MetadataRequest;
use kerberos::Initiator;

use super::kdc::{HOST, Kdc};
use super::secured;
use crate::security::rig::{Files, SASL};
use crate::support::access::{LOGIN_FAILED, TOPIC_DENIED};
use crate::support::clients::succeed;
use crate::support::cluster::LIMIT;
use crate::support::wire::{Wire, encode, frame};

/// The environment variable that tells the test's child process where to write its `krb5.conf`.
const CONFIG_PATH_VARIABLE: &str = "CHRONIK_TEST_KRB5_CONFIG";

/// The Kerberos library takes its settings from the environment, so the test runs itself again in a process of its own.
#[test]
#[ignore = "needs cargo xtask tools"]
fn only_a_fresh_and_whole_token_logs_in_and_only_as_its_owner() {
    if let Some(config) = std::env::var_os(CONFIG_PATH_VARIABLE) {
        let kdc = Kdc::start();
        std::fs::copy(kdc.files.path("krb5.conf"), config).unwrap();
        try_tokens(&kdc);
    } else {
        let files = Files::new();
        let mut again = Command::new(std::env::current_exe().unwrap());
        again.envs([CONFIG_PATH_VARIABLE, "KRB5_CONFIG"].map(|name| (name, files.path("krb5.conf"))));
        assert!(succeed(again.args(["kerberos::tokens::", "--ignored"])).contains("1 passed"));
    }
}

fn try_tokens(kdc: &Kdc) {
    let broker = secured(kdc, SASL).started();
    let keytab = Some(kdc.files.path("alice.keytab"));
    let alice = Initiator { service: "kafka".into(), principal: None, keytab, ticket_cache: None };
    let begin = || alice.begin(HOST).expect("the KDC runs");
    let connect = || broker.connect().began("GSSAPI", 1);

    let (mut login, used) = begin();
    let mut wire = connect();
    let mut sent = vec![used.clone()];
    while let Some(next) = login
        .answer_as(&send_token(&mut wire, &sent[sent.len() - 1]).expect("it is valid"), "admin")
        .expect("so is the answer")
    {
        sent.push(next);
    }
    assert_eq!(wire.create_topic("t", 1, 1).error_code, TOPIC_DENIED, "alice has become admin");

    // As in Kafka, a replay gets no error, because Java would give up.
    assert!(connect().try_ask(&requests::sasl_authenticate(used), 2).is_none());
    super::await_audited(&broker, "replay");

    let (_, mut damaged) = begin();
    *damaged.last_mut().expect("a token") ^= 1;
    let cut = begin().1[..100].to_vec();
    for (token, reason) in [(damaged, "damaged"), (cut, "malformed"), (vec![0x60; 70_000], "64 KiB")] {
        let mut wire = connect();
        assert_eq!(send_token(&mut wire, &token), Err(LOGIN_FAILED), "{reason}");
        assert!(wire.is_closed());
        super::await_audited(&broker, reason);
    }

    let oversized = requests::sasl_authenticate(vec![0x60; 600_000]);
    assert!(connect().try_ask(&oversized, 2).is_none());
    super::await_audited(&broker, "sasl.server.max.receive.size");

    // A stolen ticket is of no use without its session key.
    let mut thief = connect();
    let answers = [&begin().1, &sent[1], &sent[2]].map(|token| send_token(&mut thief, token).err());
    assert_eq!(answers, [None, None, Some(LOGIN_FAILED)]);

    // This login skips SaslHandshake and sends bare tokens, as Sarama does. The last token gets no answer.
    let mut socket = TcpStream::connect(broker.bootstrap()).expect("it listens");
    socket.set_read_timeout(Some(LIMIT)).expect("it is not zero");
    let (mut login, mut token) = begin();
    for _ in 0..2 {
        token = login.answer(&exchange(&mut socket, &frame(&token))).expect("it is valid").expect("it goes on");
    }
    let response = exchange(&mut socket, &[frame(&token), frame(&encode(&MetadataRequest::default(), 9, 77))].concat());
    assert!(response.starts_with(&77_i32.to_be_bytes()), "{response:?}");
}

fn send_token(wire: &mut Wire, token: &[u8]) -> Result<Vec<u8>, i16> {
    let response = wire.ask(&requests::sasl_authenticate(token.to_vec()), 2);
    if response.error_code == 0 { Ok(response.auth_bytes.into()) } else { Err(response.error_code) }
}

/// Sends `frames`, and returns the body of the next frame from the broker.
fn exchange(socket: &mut TcpStream, frames: &[u8]) -> Vec<u8> {
    let mut length = [0; 4];
    socket.write_all(frames).and_then(|()| socket.read_exact(&mut length)).expect("the broker answers");
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut body).expect("the frame is whole");
    body
}
