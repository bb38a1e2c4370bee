//! Changes of users and ACLs reach open connections, and brokers that were away.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use harness::requests;

use super::rig::{ACLS, Files, SASL, Secured, password, start_cluster};
use crate::support::access::Kind::Topic;
use crate::support::access::Operation::{All, Describe, Read};
use crate::support::access::{DENY, LOGIN_FAILED, TOPIC_DENIED, allow, upsert_user};
use crate::support::broker::Broker;
use crate::support::cluster::{LIMIT, NODES};
use crate::support::wire::{FETCH_VERSION, batch, long_poll};
use crate::support::{eventually, fresh_name};

#[test]
fn a_revocation_reaches_open_connections_and_a_waiting_fetch() {
    let broker = Secured::new(SASL).with(&ACLS).shards(2).started();
    let mut admin = broker.login("admin");
    assert_eq!(admin.create_topic("orders", 2, 1).error_code, 0);
    admin.set_acls("alice", &[allow("alice", All, Topic, "orders")]);
    // New connections go to the shard that has fewest, so both shards get a writer and a reader.
    let [mut writers, mut readers] = [(); 2].map(|()| [(); 2].map(|()| broker.login("alice")));
    for wire in writers.iter_mut().chain(&mut readers) {
        eventually(LIMIT, "alice may write", || (wire.write_code("orders") == 0).then_some(()));
    }
    let fetch = long_poll("orders", [1], 25_000);
    readers.iter_mut().for_each(|reader| _ = reader.send(&fetch, FETCH_VERSION));
    // These round trips give the fetches time to begin their wait.
    writers.iter_mut().for_each(|writer| assert_eq!(writer.write_code("orders"), 0));

    admin.set_acls("alice", &[]);
    for writer in &mut writers {
        eventually(LIMIT, "alice may not write", || (writer.write_code("orders") == TOPIC_DENIED).then_some(()));
    }
    assert_eq!(admin.produce("orders", 1, -1, batch(&[b"not for alice"])).error_code, 0);
    for reader in &mut readers {
        let response = reader.receive_last::<kafka_protocol::messages::FetchRequest>().expect("a response");
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.records.clone().unwrap_or_default().len()), (TOPIC_DENIED, 0));
    }
}

#[test]
fn a_password_that_the_file_has_replaced_can_be_deleted() {
    let mut broker = Secured::new(SASL).started();
    let restart_with = |broker: &mut Secured, users: &[&str]| {
        assert!(broker.stop(LIMIT).success());
        broker.files.write_users(users);
        broker.launch();
    };
    broker.login("admin").create_user("carol", "lost");
    restart_with(&mut broker, &["admin", "carol"]);
    let mechanism = upsert_user("carol", "lost").upsertions[0].mechanism;
    let request = requests::delete_scram_credential("carol", mechanism);
    assert_eq!(broker.login("admin").ask(&request, 0).results[0].error_code, 0);
    restart_with(&mut broker, &["admin"]);
    assert_eq!(broker.connect().try_login("carol", "lost"), Some(LOGIN_FAILED));
}

/// KAFKA-13649. Where no ACL is found everyone is allowed here, so a broker that serves too early admits too much.
#[test]
fn the_first_request_after_a_start_meets_all_users_and_acls() {
    let settings = ["allow.everyone.if.no.acl.found=true", "metadata.log.max.record.bytes.between.snapshots=8192"];
    let files = Files::new();
    let mut cluster = start_cluster(|_, broker| {
        broker.secure(SASL, &files);
        broker.set(&[ACLS, settings].concat(), &files);
    });
    let controller =
        NODES.into_iter().find(|node| cluster[*node].metric("chronik_raft_active_controller") == Some(1.0));
    let controller = controller.expect("a cluster that is ready has a controller");
    let away = 1 + controller % 3;
    let mut admin = cluster[controller].login("admin");
    let mut add_user = |user: &str| {
        admin.create_user(user, &password(user));
        admin.set_acls(user, &[allow(user, Describe, Topic, user).with_permission_type(DENY)]);
    };

    cluster.kill(&[away]);
    add_user("carol");
    assert_first_requests_know(&mut cluster[away], "carol");

    add_user("dave");
    let before = NODES.map(|node| newest_snapshot(&cluster[node]));
    eventually(LIMIT, "all brokers have a newer snapshot", || {
        let filler: Vec<_> = (0..100).map(|_| allow("filler", Read, Topic, &fresh_name("filler"))).collect();
        admin.set_acls("filler", &filler);
        NODES.iter().zip(&before).all(|(node, before)| newest_snapshot(&cluster[*node]) > *before).then_some(())
    });
    let snapshot = eventually(LIMIT, "a snapshot stays", || newest_snapshot(&cluster[away])?.metadata().ok());
    assert_eq!(snapshot.permissions().mode() & 0o007, 0, "it holds credentials");
    cluster.wipe(away);
    assert_first_requests_know(&mut cluster[away], "dave");

    cluster.kill(&NODES);
    cluster.launch_only(&NODES.into_iter().filter(|node| *node != controller).collect::<Vec<_>>());
    assert_first_requests_know(&mut cluster[controller], "carol");
}

/// Starts the broker, and asks as early as it answers. `user` is denied the topic of the same name.
fn assert_first_requests_know(broker: &mut Broker, user: &str) {
    broker.launch_only();
    eventually(LIMIT, "the broker answers", || {
        let mut wire = broker.listens().then(|| broker.connect())?;
        assert_eq!(wire.try_login(user, &password(user))?, 0, "{user} logs in");
        assert_eq!(wire.try_ask(&requests::metadata(user, false), 12)?.topics[0].error_code, TOPIC_DENIED);
        Some(())
    });
    broker.await_ready();
}

fn newest_snapshot(broker: &Broker) -> Option<PathBuf> {
    let files = std::fs::read_dir(broker.data_dir().join("metadata")).expect("its metadata").flatten();
    files.filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-")).map(|file| file.path()).max()
}
