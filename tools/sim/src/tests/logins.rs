//! Tests of connections that have not logged in yet, and of the reasons for which the broker closes connections.

use std::time::Duration;

use kafka_client::requests;
use kafka_protocol::messages::ApiVersionsRequest;
use metrics::{CloseReason, RefusalReason};

use crate::client::access::requests::{create_user, log_in};
use crate::console::Console;
use crate::process::SASL_PORT;
use crate::script::Cluster;
use crate::wire::Wire;
use crate::world::{MS, SECOND};

const ALL_BROKERS: (i8, &str) = (4, "");
const USER: &str = "shop";
/// A number of connections without a login. It is more than a shard protects from being displaced when a connection
/// limit is reached.
const CROWD_SIZE: usize = 1_100;

fn secured_cluster(shards: usize, settings: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::ready_with(1, &[shards], |broker| {
        broker.is_secure = true;
        broker.settings.extend(settings);
    });
    cluster.run(async |console| create_user(&mut console.connect(1).await?, USER).await).expect("it is created");
    cluster.pass(100 * MS);
    cluster
}

/// Opens `count` connections to the SASL listener at the same moment.
fn connect(cluster: &mut Cluster, count: usize) -> Vec<Wire> {
    let connect = async |console: Console| console.connect_at(1, SASL_PORT).await;
    let begun = cluster.run(async move |console| Vec::from_iter((0..count).map(|_| console.begin(connect))));
    let wires = begun.into_iter().map(|wire| cluster.finish(wire).expect("the broker listens")).collect();
    cluster.pass(10 * MS);
    wires
}

/// Logs in as `user` on all connections at once, and returns those whose logins succeed.
fn log_in_all(cluster: &mut Cluster, wires: Vec<Wire>, user: &'static str) -> Vec<Wire> {
    let begun = cluster.run(async move |console| {
        let begin = |mut wire| console.begin(async move |_| log_in(&mut wire, user).await.ok()?.then_some(wire));
        Vec::from_iter(wires.into_iter().map(begin))
    });
    begun.into_iter().filter_map(|login| cluster.finish(login)).collect()
}

fn try_login(cluster: &mut Cluster, user: &'static str) -> Option<Wire> {
    let wires = connect(cluster, 1);
    log_in_all(cluster, wires, user).pop()
}

fn send_raw(cluster: &mut Cluster, mut wire: Wire, bytes: Vec<u8>) -> Wire {
    cluster.run(async move |_| wire.send_raw(&bytes).await.map(|()| wire)).expect("it is open")
}

fn count_closed(cluster: &Cluster, reason: CloseReason) -> u64 {
    cluster.metrics(1).expect("it runs").shards.iter().map(|it| it.connections_closed.of(reason).get()).sum()
}

#[test]
fn a_crowd_of_slow_clients_logs_in_at_the_first_attempt() {
    let mut cluster = secured_cluster(1, &[]);
    let crowd = connect(&mut cluster, CROWD_SIZE);
    cluster.pass(3 * SECOND);
    assert_eq!(log_in_all(&mut cluster, crowd, USER).len(), CROWD_SIZE);
}

#[test]
fn at_each_limit_silent_and_trickling_connections_give_way_but_no_others() {
    for (setting, reason) in [
        ("max.connections", RefusalReason::BrokerLimit),
        ("max.connections.per.ip", RefusalReason::AddressLimit),
        ("listener.name.sasl_plaintext.max.connections", RefusalReason::ListenerLimit),
    ] {
        let mut cluster = secured_cluster(2, &[(setting, "4")]);
        if reason == RefusalReason::AddressLimit {
            // A simulated broker reads this limit only from the metadata.
            cluster.alter(ALL_BROKERS, &[(setting, "4")]);
            cluster.reset_clients(1);
            cluster.pass(100 * MS);
        }
        let mut inside = try_login(&mut cluster, USER).expect("there is room");
        let mut stalled = connect(&mut cluster, 2);
        let mut trickling = stalled.remove(0);
        for byte in [0, 0, 1, 0, 0, 18] {
            cluster.pass(200 * MS);
            trickling = send_raw(&mut cluster, trickling, vec![byte]);
        }
        let prompt = connect(&mut cluster, 3);
        assert!(try_login(&mut cluster, USER).is_none(), "{setting} holds");
        assert_eq!(log_in_all(&mut cluster, prompt, USER).len(), 3);
        assert!(cluster.run(async move |_| inside.ask(&ApiVersionsRequest::default(), 0).await).is_ok());
        assert_eq!(count_closed(&cluster, CloseReason::LoginDisplaced), 2);
        assert_eq!(cluster.metrics(1).expect("it runs").process.refusals.of(reason).get(), 1);
    }
}

#[test]
fn an_address_at_its_limit_does_not_keep_other_clients_from_getting_room() {
    let mut cluster = secured_cluster(1, &[("max.connections", "7")]);
    cluster.alter(ALL_BROKERS, &[("max.connections.per.ip", "4")]);
    cluster.reset_clients(1);
    cluster.pass(100 * MS);
    let neighbour = Console::new(&mut cluster.world, Duration::from_secs(60));
    let try_as_neighbour = |cluster: &mut Cluster| {
        cluster.finish(neighbour.begin(async |console| {
            let mut wire = console.connect_at(1, SASL_PORT).await.ok()?;
            log_in(&mut wire, USER).await.ok()?.then_some(wire)
        }))
    };
    let _inside = [(); 4].map(|()| try_as_neighbour(&mut cluster).expect("there is room"));
    let _silent = connect(&mut cluster, 2);
    cluster.pass(2 * SECOND);
    assert!(try_as_neighbour(&mut cluster).is_none());
    let prompt = connect(&mut cluster, 2);
    assert_eq!(log_in_all(&mut cluster, prompt, USER).len(), 2);
    assert_eq!(count_closed(&cluster, CloseReason::LoginDisplaced), 2);
}

#[test]
fn a_flood_of_silent_connections_gives_way_at_once() {
    let mut cluster = secured_cluster(1, &[("max.connections", "1100")]);
    let _flood = connect(&mut cluster, CROWD_SIZE);
    assert!(try_login(&mut cluster, USER).is_some());
    assert!(count_closed(&cluster, CloseReason::LoginDisplaced) > 0);
}

#[test]
fn large_requests_that_stay_incomplete_give_up_their_memory() {
    let mut cluster = secured_cluster(1, &[]);
    let beginning = [&(512_i32 << 10).to_be_bytes()[..], &[0, 18], &[0; 5_000]].concat();
    let mut wires = connect(&mut cluster, 9);
    let mut prompt = wires.remove(0);
    let _stalled = Vec::from_iter(wires.into_iter().map(|wire| send_raw(&mut cluster, wire, beginning.clone())));
    cluster.pass(100 * MS);
    let request = requests::sasl_authenticate(vec![0; 6_000]);
    assert!(cluster.run(async move |_| prompt.ask(&request, 2).await).is_ok());
    assert_eq!(count_closed(&cluster, CloseReason::LoginDisplaced), 1);
}

#[test]
fn large_requests_on_a_slow_network_do_not_displace_each_other() {
    const BYTES: usize = 512 << 10;
    let mut cluster = secured_cluster(1, &[]);
    let beginning = [&(BYTES as i32).to_be_bytes()[..], &[0, 18], &[0; 4_998]].concat();
    let wires = connect(&mut cluster, 9);
    let mut begun = Vec::from_iter(wires.into_iter().map(|wire| send_raw(&mut cluster, wire, beginning.clone())));
    cluster.pass(300 * MS);
    let _complete = send_raw(&mut cluster, begun.remove(0), vec![0; BYTES - 5_000]);
    cluster.pass(3 * SECOND);
    assert_eq!(count_closed(&cluster, CloseReason::LoginDisplaced), 0);
}

#[test]
fn each_step_has_its_own_time_and_waits_for_the_broker_do_not_count() {
    let mut cluster = secured_cluster(1, &[("connection.failed.authentication.delay.ms", "3000")]);
    let mut late = connect(&mut cluster, 1);
    cluster.pass(9 * SECOND);
    let asked = cluster.run(async move |_| late[0].ask(&ApiVersionsRequest::default(), 0).await.map(|_| late));
    let late = asked.expect("it is in time");
    cluster.pass(9 * SECOND);
    log_in_all(&mut cluster, late, "nobody");
    assert_eq!([CloseReason::LoginFailed, CloseReason::LoginTooSlow].map(|it| count_closed(&cluster, it)), [1, 0]);
}

#[test]
fn a_client_cannot_skip_the_delay_of_a_failed_login_by_leaving() {
    let settings = [("connection.failed.authentication.delay.ms", "3000"), ("max.connections", "4")];
    let mut cluster = secured_cluster(1, &settings);
    let mut impatient = connect(&mut cluster, 4);
    impatient.iter_mut().for_each(|wire| wire.answer_time = Duration::from_millis(300));
    log_in_all(&mut cluster, impatient, "nobody");
    cluster.pass(2 * SECOND);
    assert!(try_login(&mut cluster, USER).is_none());
    cluster.pass(SECOND);
    assert!(try_login(&mut cluster, USER).is_some());
}

#[test]
fn a_closed_connection_is_counted_once_with_its_reason() {
    use CloseReason::{Idle, InvalidRequest, LoginFailed, LoginTooSlow, RequestTooLarge, Stopping};
    let mut cluster = secured_cluster(2, &[("connections.max.idle.ms", "12000")]);
    let _silent = connect(&mut cluster, 1);
    let _idle = try_login(&mut cluster, USER);
    // This client closes its connection itself, so the broker counts no reason for it.
    try_login(&mut cluster, USER);
    try_login(&mut cluster, "nobody");
    let _refused = [-1, i32::MAX].map(|length| {
        let wire = try_login(&mut cluster, USER).expect("there is room");
        send_raw(&mut cluster, wire, length.to_be_bytes().into())
    });
    cluster.pass(15 * SECOND);
    let reasons = [LoginTooSlow, Idle, LoginFailed, InvalidRequest, RequestTooLarge, Stopping];
    assert_eq!(reasons.map(|it| count_closed(&cluster, it)), [1, 1, 1, 1, 1, 0]);
}
