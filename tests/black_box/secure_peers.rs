//! TLS between brokers, and the protected admin port.
//!
//! Not here: the listeners for clients (`security`).

mod admin;
pub(crate) mod stranger;

use std::net::TcpStream;
use std::time::Duration;

use cluster::peer::hello::{HelloReply, Purpose};

use self::stranger::{Peer, hello, tls};
use crate::security::rig::Files;
use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::load::create_topic;
use crate::support::pump::Pump;

const PURPOSES: [Purpose; 5] = [
    Purpose::Raft,
    Purpose::Control,
    Purpose::Bootstrap,
    Purpose::Replication { from_shard: 0, to_shard: 1, serves_reads: false },
    Purpose::Repair { to_shard: 1 },
];

/// The certificate `peer` from the authority `peers`, and `client` from `ca`.
fn files() -> Files {
    let files = Files::new();
    for (name, authority) in [("peer", "peers"), ("client", "ca")] {
        files.create_authority(authority);
        files.issue(name, authority, &format!("/CN={name}"));
    }
    files
}

/// Sets `peer.tls` for the next launch. The broker shows `IDENTITY.pem`, and trusts `peers.pem`.
fn set_tls(broker: &mut Broker, mode: &str, identity: &str, files: &Files) {
    let settings = [
        &format!("peer.tls={mode}"),
        &format!("peer.ssl.keystore.location={{files}}/{identity}.pem"),
        &format!("peer.ssl.key.location={{files}}/{identity}.key"),
        "peer.ssl.truststore.location={files}/peers.pem",
    ];
    broker.set(&settings, files);
}

fn connections(broker: &Broker, security: &str) -> f64 {
    broker.scrape()[&format!("chronik_peer_connections{{security=\"{security}\"}}")]
}

fn await_only_tls(cluster: &Cluster, nodes: &[i32]) {
    let has_only_tls = |broker| connections(broker, "plain") == 0.0 && connections(broker, "tls") > 0.0;
    eventually(LIMIT, "all peers use TLS", || nodes.iter().all(|node| has_only_tls(&cluster[*node])).then_some(()));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_cluster_changes_to_tls_under_load_and_then_refuses_all_but_its_brokers() {
    let (files, mut cluster) = (files(), Cluster::build(&[2; 3], |_| Options::default()).started());
    create_topic(&cluster.bootstrap(), "t", 6, &[]);
    let pump = Pump::start(&cluster.bootstrap(), "t", 6, 1);
    pump.set_pause(Duration::from_millis(2));
    let restart = |cluster: &mut Cluster, node, mode| {
        eventually(LIMIT, "it may be stopped", || cluster[node].is_stoppable().then_some(()));
        assert!(cluster[node].stop(LIMIT).success());
        set_tls(&mut cluster[node], mode, "peer", &files);
        cluster.launch(&[node]);
        pump.advance_each(20);
    };
    restart(&mut cluster, 1, "prefer");
    assert!(connections(&cluster[1], "plain") > 0.0 && connections(&cluster[1], "tls") == 0.0);
    let log = cluster[1].log();
    let warnings = Vec::from_iter(log.lines().filter(|line| line.contains("are not encrypted")));
    assert!(warnings.len() == 2 && warnings.iter().all(|line| line.contains("peer.tls=off")), "{warnings:#?}");
    assert_eq!(cluster[2].log().matches("it begins with TLS, and this broker has peer.tls=off").count(), 1);
    [2, 3].into_iter().for_each(|node| restart(&mut cluster, node, "prefer"));
    await_only_tls(&cluster, &NODES);
    NODES.into_iter().for_each(|node| restart(&mut cluster, node, "require"));

    let connect = || Peer::connect(&cluster, 1);
    for hello in PURPOSES.map(|purpose| hello(&cluster, 1, purpose)) {
        let reply = connect().say(&hello);
        std::assert_matches!(&reply, HelloReply::Refused(it) if it.reason.contains("peer.tls=require"));
        let try_as = |identity| Peer(tls(connect().0, &files, "peers", identity)).try_say(&hello);
        for (identity, alert) in [(Some("client"), "UnknownCA"), (None, "CertificateRequired")] {
            let error = try_as(identity).expect_err("it is no broker");
            assert!(error.to_string().contains(alert), "{hello:?}: {error}");
        }
        // The hello's directory id is wrong, which matters for raft.
        let is_welcome = matches!(try_as(Some("peer")).expect("an answer"), HelloReply::Welcome(_));
        assert_eq!(is_welcome, hello.purpose != Purpose::Raft, "{hello:?}");
    }
    for cause in ["it has no TLS", "is not from a CA that this broker trusts", "it showed no certificate"] {
        cluster[1].await_logged(cause);
        assert_eq!(cluster[1].log().matches(cause).count(), 1, "{cause}");
    }
    pump.advance_each(20);
    cluster.finish_alike(&[("t", pump.finish())]);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_broker_joins_a_cluster_that_requires_tls_once_it_has_a_good_certificate() {
    let (files, mut cluster) = (files(), Cluster::with_learners(1, 3, |_| Options::default()));
    files.issue("late", "ca", "/CN=late");
    set_tls(&mut cluster[1], "require", "peer", &files);
    set_tls(&mut cluster[2], "require", "late", &files);
    cluster.launch(&[1]);
    cluster.launch_only(&[2, 3]);
    cluster[2].await_logged("Add this broker's CA to its peer.ssl.truststore.location");
    cluster[3].await_logged("the broker has peer.tls=require");
    cluster[1].await_logged("is not from a CA that this broker trusts");
    cluster.remove(3);

    files.issue("late", "peers", "/CN=late");
    cluster.await_ready(&[2]);
    assert_eq!(cluster.create_topic_of(2, "t", 2), 0);
    cluster.produce(2, "t", 0, -1, b"replicated");
    await_only_tls(&cluster, &[1, 2]);
}

#[test]
fn silent_connections_to_the_peer_port_give_way_to_a_broker() {
    let options = Options::default().launcher(&["prlimit", "--nofile=400"]);
    let cluster = Cluster::with_learners(1, 1, |_| options.clone()).started();
    let hello = hello(&cluster, 1, Purpose::Control);
    // An eighth of the descriptors may be without a hello.
    let silent: Vec<Peer<TcpStream>> = (0..60).map(|_| Peer::connect(&cluster, 1)).collect();
    std::assert_matches!(Peer::connect(&cluster, 1).say(&hello), HelloReply::Welcome(_));
    cluster[1].await_logged("too many connections to the peer port send no hello");
    drop(silent);
}
