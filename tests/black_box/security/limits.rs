//! What a client can take from a broker without a login: little memory, little time, and few connections.

use std::io::Read;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiVersionsRequest;
use rustls::{ClientConfig, ClientConnection, ContentType, RootCertStore};

use super::rig::{Files, Link, SASL, Secured, plain, start_cluster};
use crate::support::cluster::{LIMIT, NODES};
use crate::support::eventually;
use crate::support::wire::{BROKER, DELETE, SET, Wire, batch};

/// The default of `sasl.server.max.receive.size`.
const REQUEST_BYTES_MAX: i32 = 524_288;
/// How long the broker waits for the client at each step of the TLS handshake and of the SASL login.
const LOGIN_TIME: Duration = Duration::from_secs(10);

fn is_served(wire: &mut Wire) -> bool {
    wire.try_ask(&ApiVersionsRequest::default(), 0).is_some()
}

/// CVE-2022-34917
#[test]
fn a_large_length_before_a_login_allocates_nothing() {
    let broker = Secured::new(SASL).started();
    let mut alice = broker.login("alice");
    let before = broker.resident_bytes();
    for length in [REQUEST_BYTES_MAX + 1, 100 << 20, i32::MAX, -1] {
        for handshake in [None, Some(0), Some(1)] {
            let mut wire = broker.connect();
            handshake.inspect(|version| assert_eq!(wire.ask(&plain("", "").0, *version).error_code, 0));
            wire.send_raw(&length.to_be_bytes()).expect("open");
            // It is the length that must close the connection, and not the time limit.
            wire.set_limit(LOGIN_TIME * 9 / 10);
            assert!(wire.is_closed(), "{length} after the handshake {handshake:?}");
        }
    }
    let announce = |_| {
        let mut wire = broker.connect();
        // The broker may close a connection for which it has no memory.
        let _closed = wire.send_raw(&[&REQUEST_BYTES_MAX.to_be_bytes()[..], b"\x00\x12\x00\x03"].concat());
        wire
    };
    let _waiting: Vec<Wire> = (0..300).map(announce).collect();
    broker.login("bob");
    let grown = broker.resident_bytes().saturating_sub(before);
    assert!(grown < 50 << 20, "{grown} bytes more than before");
    assert_eq!(alice.create_topic("large", 1, 1).error_code, 0);
    assert_eq!(alice.produce("large", 0, -1, batch(&[&vec![7; 900_000]])).error_code, 0, "a login lifts the limit");

    let mut talkative = broker.connect();
    assert_eq!((0..100).take_while(|_| is_served(&mut talkative)).count(), 8);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_connection_that_does_not_log_in_in_time_is_closed() {
    let broker = Secured::new(&[("SASL", "SASL_PLAINTEXT"), ("TLS", "SSL"), ("OPEN", "PLAINTEXT")]).started();
    let connect = |listener| Wire::connect(&broker.address(listener));
    let (mut alice, mut anonymous) = (broker.login("alice"), connect("OPEN"));
    let mut with_tls = Link::tls(&broker.address("TLS"), &broker.files, None);
    assert!(with_tls.is_served());

    let since = Instant::now();
    let (mut begun, mut slow) = (connect("SASL"), [connect("SASL"), connect("TLS")]);
    let silent = [connect("SASL"), connect("TLS")];
    assert_eq!(begun.ask(&plain("", "").0, 1).error_code, 0);
    // The beginnings of an ApiVersions request and of a TLS record, each of 16,000 bytes.
    slow[0].send_raw(b"\x00\x00\x3e\x80\x00\x12\x00\x03").expect("open");
    slow[1].send_raw(b"\x16\x03\x01\x3e\x80").expect("open");
    eventually(LIMIT, "a trickle of bytes keeps no connection open", || {
        (slow.iter_mut().filter_map(|wire| wire.send_raw(b"\x01").ok()).count() == 0).then_some(())
    });
    assert!(since.elapsed() >= LOGIN_TIME * 9 / 10, "slow clients had only {:?}", since.elapsed());
    assert!(silent.into_iter().chain([begun]).all(|mut wire| wire.is_closed()));
    assert!(is_served(&mut alice) && is_served(&mut anonymous) && with_tls.is_served());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn unfinished_handshakes_give_up_their_memory_and_delay_no_others() {
    const DISPLACED: &str = r#"chronik_connections_closed_total{reason="login_displaced"}"#;
    let broker = Secured::new(&[("TLS", "SSL")]).shards(1).started();
    // Each client sends three TLS records of 16,000 bytes, which begin a ClientHello of 60,000 bytes and never finish
    // it.
    let record = [&b"\x16\x03\x01\x3e\x80\x01\x00\xea\x60"[..], &[0; 15_996]].concat();
    let begin = |_| {
        let mut wire = Wire::connect(&broker.address("TLS"));
        let _displaced = wire.send_raw(&record.repeat(3));
        wire
    };
    let _stalled: Vec<Wire> = (0..120).map(begin).collect();
    eventually(LIMIT, "some are closed", || broker.metric(DISPLACED).filter(|count| *count > 0.0));
    assert!(Link::tls(&broker.address("TLS"), &broker.files, None).is_served());
}

/// Together, the handshakes exceed both the shard's memory for large messages and the number of handshakes that it
/// admits at once.
#[test]
#[ignore = "needs cargo xtask tools"]
fn large_handshakes_that_arrive_at_once_are_all_answered() {
    let broker = Secured::new(&[("TLS", "SSL")]).shards(1).started();
    #[allow(deprecated, reason = "the broker uses ring too")]
    let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().expect("ring has them");
    let mut config = builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    config.alpn_protocols = vec![vec![b'x'; 200]; 200];
    let config = Arc::new(config);
    let say_hello = |_| {
        let mut socket = TcpStream::connect(broker.address("TLS")).expect("it listens");
        let mut client = ClientConnection::new(config.clone(), "localhost".try_into().expect("a name")).expect("valid");
        while client.wants_write() {
            client.write_tls(&mut socket).expect("open");
        }
        socket
    };
    broker.signal(libc::SIGSTOP);
    let sockets = Vec::from_iter((0..200).map(say_hello));
    broker.signal(libc::SIGCONT);
    for mut socket in &sockets {
        let mut first = [0];
        socket.set_read_timeout(Some(LIMIT)).expect("open");
        socket.read_exact(&mut first).expect("an answer");
        assert_eq!(ContentType::from(first[0]), ContentType::Handshake);
    }
}

#[test]
fn connections_are_limited_for_each_address_and_each_listener() {
    let settings = [
        "max.connections.per.ip=3",
        "max.connections.per.ip.overrides=127.0.0.3:5,127.0.0.4:0",
        "listener.name.small.max.connections=2",
    ];
    let broker = Secured::new(&[("LARGE", "PLAINTEXT"), ("SMALL", "PLAINTEXT")]).with(&settings).shards(2).started();
    let admitted = |host, listener| {
        let links = (0..8).map(|_| Link::from_host(host, &broker.address(listener)));
        links.filter_map(|mut link| link.is_served().then_some(link)).collect::<Vec<_>>()
    };
    let mut open = [2, 3, 4].map(|host| admitted(host, "LARGE"));
    assert_eq!(open.each_ref().map(Vec::len), [3, 5, 0]);
    assert_eq!(admitted(2, "SMALL").len(), 0, "an address has one limit for all listeners");
    assert_eq!(admitted(5, "SMALL").len(), 2);
    open[0].pop();
    eventually(LIMIT, "a closed connection makes room", || admitted(2, "LARGE").pop());
}

#[test]
fn connection_limits_change_at_run_time_and_can_be_undone_from_the_brokers_machine() {
    const OVERRIDES: &str = "max.connections.per.ip.overrides";
    let mut broker = Secured::new(&[("OPEN", "PLAINTEXT")]).started();
    let address = broker.address("OPEN");
    let admitted = |host| {
        let links = (0..8).map(|_| Link::from_host(host, &address));
        links.filter_map(|mut link| link.is_served().then_some(link)).collect::<Vec<_>>()
    };
    let mut wire = broker.connect();
    for (id, name, value) in [
        ("", "max.connections.per.ip", "4"),
        ("1", OVERRIDES, "127.0.0.1:0,127.0.0.3:6,127.0.0.4:0"),
        ("", "max.connection.creation.rate", "1000"),
    ] {
        assert_eq!(wire.alter_config((BROKER, id), SET, name, value), (0, String::new()));
        assert_eq!(wire.config((BROKER, id), name), value);
    }
    assert_eq!([2, 3, 4].map(|host| admitted(host).len()), [4, 6, 0]);

    assert_eq!(wire.alter_config((BROKER, ""), SET, "max.connections", "4").0, 0);
    broker.kill();
    broker.launch();
    let _crowd = eventually(LIMIT, "others take all connections", || Some(admitted(3)).filter(|it| it.len() == 4));
    let mut wire = broker.connect();
    assert_eq!(wire.alter_config((BROKER, ""), DELETE, "max.connections", "").0, 0);
    assert_eq!(wire.alter_config((BROKER, "1"), DELETE, OVERRIDES, "").0, 0);
    assert_eq!(admitted(4).len(), 4);

    // Local clients may hold the whole reserve.
    broker.kill();
    broker.options.settings.push(format!("{OVERRIDES}=127.0.0.1:99"));
    broker.launch();
    let mut wire = broker.connect();
    assert_eq!(wire.alter_config((BROKER, ""), SET, OVERRIDES, "127.0.0.1:0,127.0.0.4:0").0, 0);
    assert_eq!(wire.alter_config((BROKER, ""), SET, "max.connection.creation.rate", "8").0, 0);
    // At that rate, these would take longer than a test waits.
    (0..800).for_each(|_| drop(Link::from_host(4, &address)));
    assert_eq!(admitted(1).len(), 8);
}

#[test]
fn connections_beyond_the_creation_rate_wait() {
    let broker = Secured::new(SASL).with(&["max.connection.creation.rate=40", "quota.window.num=2"]).started();
    let since = Instant::now();
    (0..100).for_each(|_| assert!(is_served(&mut broker.connect())));
    // The first 40 are the burst.
    assert!(since.elapsed() > Duration::from_secs(1), "{:?}", since.elapsed());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_flood_of_logins_causes_no_election() {
    let files = Files::new();
    let cluster = start_cluster(|_, broker| broker.secure(&[("OPEN", "PLAINTEXT"), ("SECURE", "SASL_SSL")], &files));
    cluster[1].connect().create_topic_on("steady", &NODES, &[]);
    cluster.produce(1, "steady", 0, -1, b"first");
    let terms = || NODES.map(|node| cluster[node].metric("chronik_raft_term").expect("a term"));
    let (before, is_over) = (terms(), AtomicBool::new(false));
    let flood = |address: String| {
        for round in 0..10 {
            Link::tls(&address, &files, None).logged_in("alice");
            // No cache can answer for a wrong password.
            let (mut link, (handshake, token)) = (Link::tls(&address, &files, None), plain("bob", &round.to_string()));
            link.try_ask(&handshake, 1).expect("a response");
            assert_ne!(link.try_ask(&token, 2).expect("a response").error_code, 0);
        }
    };
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| {
            let mut leader = cluster[1].connect();
            while !is_over.load(Ordering::Relaxed) {
                assert_eq!(leader.write_code("steady"), 0);
            }
        });
        let addresses = NODES.map(|node| cluster[node].address("SECURE"));
        let floods: Vec<_> = addresses.into_iter().cycle().take(24).map(|to| scope.spawn(move || flood(to))).collect();
        let failures = floods.into_iter().filter_map(|flood| flood.join().err()).count();
        is_over.store(true, Ordering::Relaxed);
        assert!(producer.join().is_ok() && failures == 0);
    });
    assert_eq!(terms(), before);
}
