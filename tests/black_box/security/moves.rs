//! A connection that moves to another shard keeps its login, its encryption and the order of its requests.

use harness::requests;
use kafka_protocol::messages::ProduceRequest;

use super::rig::{ACLS, Secured};
use crate::support::access::Kind::Topic;
use crate::support::access::Operation::Write;
use crate::support::access::{TOPIC_DENIED, allow};
use crate::support::eventually;
use crate::support::load::LIMIT;
use crate::support::wire::{PRODUCE_VERSION, Wire, batch};

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_producer_follows_its_partition_and_notices_nothing() {
    let broker = Secured::new(&[("CLIENTS", "SASL_SSL")]).with(&ACLS).shards(2).started();
    let [mut admin, mut alice] = ["admin", "alice"]
        .map(|user| Wire::connect_securely(&broker.bootstrap(), &broker.files.path("ca.pem")).logged_in(user));
    assert_eq!(admin.create_topic("orders", 2, 1).error_code, 0);
    admin.set_acls("alice", &[allow("alice", Write, Topic, "orders")]);
    let crossings = || broker.scrape()["chronik_cross_shard_calls_total"];
    for partition in [0, 1] {
        let request = requests::produce("orders", partition, -1, batch(&[&[7; 1_500]]));
        let mut offsets = 0..;
        eventually(LIMIT, "no request crosses cores", || {
            let before = crossings();
            for id in [(); 50].map(|()| alice.send(&request, PRODUCE_VERSION)) {
                let answer = alice
                    .receive::<ProduceRequest>(PRODUCE_VERSION, id)
                    .responses
                    .remove(0)
                    .partition_responses
                    .remove(0);
                assert_eq!((answer.error_code, Some(answer.base_offset)), (0, offsets.next()));
            }
            (crossings() == before).then_some(())
        });
    }
    assert!(broker.scrape()["chronik_connections_moved_total"] >= 1.0);
    admin.set_acls("alice", &[]);
    assert_eq!(alice.produce("orders", 1, -1, batch(&[b"value"])).error_code, TOPIC_DENIED);
}
