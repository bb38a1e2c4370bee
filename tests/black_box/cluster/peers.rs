//! Connections to the peer listener that do not come from the cluster's brokers: they are refused with a reason or
//! closed, and the cluster continues.

use cluster::peer::hello::{HELLO_BYTES_MAX, Hello, HelloReply, PEER_FORMAT, Purpose};
use cluster::peer::supported::Supported;
use model::BrokerId;

use crate::secure_peers::stranger::{Peer, frame, hello};
use crate::support::cluster::Cluster;

#[test]
fn a_refused_peer_gets_the_reason() {
    let cluster = Cluster::start();
    let good = hello(&cluster, 1, Purpose::Raft);
    let replication = Purpose::Replication { from_shard: 0, to_shard: 7, serves_reads: false };
    for (bad, why) in [
        (Hello { format: PEER_FORMAT + 1, ..good.clone() }, "your format is"),
        (
            Hello { supports: Supported { oldest_version: 99, newest_version: 99, ..Supported::OURS }, ..good.clone() },
            "none in common",
        ),
        (Hello { to: BrokerId(3), ..good.clone() }, "this is broker 1"),
        (Hello { cluster_id: Some("other".into()), ..good.clone() }, "not other"),
        (Hello { cluster_id: None, ..good.clone() }, "no cluster yet"),
        (Hello { node: BrokerId(9), ..good.clone() }, "no longer a member"),
        (good.clone(), "not the one that the cluster knows"),
        (Hello { purpose: replication, ..good }, "shard 7 does not exist"),
    ] {
        match Peer::connect(&cluster, 1).say(&bad) {
            HelloReply::Refused(refusal) => assert!(refusal.reason.contains(why), "{bad:?}: {refusal:?}"),
            HelloReply::Welcome(welcome) => panic!("{bad:?} is welcome to {welcome:?}"),
        }
    }
}

#[test]
fn an_invalid_peer_frame_closes_the_connection_and_causes_no_election() {
    let mut cluster = Cluster::start();
    let controller = cluster.controller(&[1, 2, 3]);
    let mut damaged = frame(b"a body");
    damaged[8] ^= 1;
    let too_large = [u32::try_from(HELLO_BYTES_MAX).expect("small") + 1, 0].map(u32::to_be_bytes).concat();
    // The last input is an incomplete frame.
    for garbage in [b"GET / HTTP/1.1\r\n\r\n", &damaged[..], &too_large, &frame(b"no hello"), &[0xff; 5000], &[0, 0]] {
        let mut peer = Peer::connect(&cluster, controller);
        peer.send(garbage);
        assert!(peer.is_cut_off(), "{garbage:?}");
    }
    for purpose in [Purpose::Control, Purpose::Bootstrap] {
        let mut peer = Peer::connect(&cluster, controller);
        std::assert_matches!(peer.say(&hello(&cluster, controller, purpose)), HelloReply::Welcome(_));
        peer.send(&[0xff; 5000]);
        assert!(peer.is_cut_off(), "{purpose:?}");
    }
    assert_eq!(cluster.controller(&[1, 2, 3]), controller, "no election came of it");
    assert_eq!(cluster.create_topic(controller, "after"), 0);
}
