//! `chronik take-over users` with files that Kafka wrote, and the import of stored keys on the wire.

use std::process::Command;

use extensions::STORED_KEYS_TAG;
use extensions::stored_keys::StoredKeys;
use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;

use super::rig::{ACLS, SASL, Secured, password};
use crate::support::access::Kind::Cluster;
use crate::support::access::Operation::{Alter, AlterConfigs};
use crate::support::access::{CLUSTER, CLUSTER_DENIED, LOGIN_FAILED, SCRAM_SHA_256, allow};
use crate::support::broker::cli;
use crate::support::clients::{Output, run};
use crate::support::cluster::LIMIT;
use crate::support::eventually;

/// `crates/cli/takeover/src/users/tests.rs` tells the history of its users.
const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/cli/takeover/src/users/testdata");
const SNAPSHOT: &str = "__cluster_metadata-0/00000000000000000021-0000000001.checkpoint";
const UNACCEPTABLE_CREDENTIAL: i16 = 93;

fn chronik(broker: &Secured, (user, password): (&str, &str), mechanism: &str, arguments: &str) -> Output {
    let login = format!("sasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}");
    broker.files.write("client.conf", &format!("security.protocol=SASL_PLAINTEXT\n{login}"));
    let mut command = Command::new(cli());
    command.current_dir(KAFKA).args(arguments.split(' ')).args(["-b", &broker.bootstrap(), "--command-config"]);
    run(command.arg(broker.files.path("client.conf")), b"", LIMIT)
}

#[test]
fn users_log_in_with_the_passwords_that_they_had_in_kafka() {
    let broker = Secured::new(SASL).with(&["audit.log.file={files}/audit.log"]).shards(1);
    broker.files.write_users(&["admin"]);
    let broker = broker.started();
    let import = |arguments: &str, code: i32, text: &str| {
        let Output { status, stdout, stderr } =
            chronik(&broker, ("admin", &password("admin")), "PLAIN", &format!("take-over users {arguments}"));
        assert!(status.code() == Some(code) && (stdout.clone() + &stderr).contains(text), "{stdout}{stderr}");
    };
    let logs_in =
        |user, password, mechanism| chronik(&broker, (user, password), mechanism, "topic list").status.success();

    import(&format!("{SNAPSHOT} ../tests.rs --yes"), 1, "no snapshot or segment");
    import(SNAPSHOT, 1, "this is only a snapshot, of 20");
    import(". --dry-run", 0, "would import 6 of the 6");
    assert_eq!(broker.connect().try_login("carol", "carol-secret"), Some(LOGIN_FAILED));

    import(&format!("{SNAPSHOT} --users a.* --yes"), 3, "NOT imported: This user is defined in sasl.users.file");
    import("__cluster_metadata-0 --exclude-users admin --yes", 0, "imported 3 of the 6");
    assert!(logs_in("alice", "alice-first", "SCRAM-SHA-256") && logs_in("dave", "dave-secret", "SCRAM-SHA-512"));
    assert!(logs_in("CN=Jörg, a+b %41 \"x\"", "odd-secret", "SCRAM-SHA-256"));
    assert_eq!(broker.connect().try_login("bob", "bob-secret"), Some(LOGIN_FAILED));

    import("dump.txt --users alice --replace --yes", 0, "replaced");
    import(&format!("{SNAPSHOT} --users alice"), 0, "imported 0 of the 6");
    assert!(logs_in("alice", "alice-second", "SCRAM-SHA-256") && !logs_in("alice", "alice-first", "SCRAM-SHA-256"));

    for (user, result) in [("User:dave", "\"ok\""), ("User:admin", "\"failed\"")] {
        let texts = ["\"user-import\"", "SCRAM-SHA-512", user, result];
        eventually(LIMIT, "the audit log has the import", || {
            broker.files.read("audit.log").lines().any(|line| texts.iter().all(|it| line.contains(it))).then_some(())
        });
    }
}

#[test]
fn stored_keys_need_both_rights_and_are_checked() {
    let broker = Secured::new(SASL).with(&ACLS).shards(1).started();
    let (mut admin, mut alice, mut bob) = (broker.login("admin"), broker.login("alice"), broker.login("bob"));
    let upsertion = |iterations, salt: &[u8], key: &[u8]| {
        let fields = StoredKeys { iterations, salt, stored_key: key, server_key: key }.to_fields();
        let upsertion = ScramCredentialUpsertion::default().with_name("carol".into()).with_mechanism(SCRAM_SHA_256);
        upsertion.with_unknown_tagged_fields(fields)
    };
    let request = |upsertion| AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
    let valid = upsertion(4096, b"salt", &[7; 32]);
    for refused in [
        upsertion(4095, b"salt", &[7; 32]),
        upsertion(16_385, b"salt", &[7; 32]),
        upsertion(4096, b"", &[7; 32]),
        upsertion(4096, b"salt", &[7; 64]),
        valid.clone().with_salted_password("both".into()),
        valid.clone().with_unknown_tagged_field(STORED_KEYS_TAG, "malformed".into()),
        // What a broker sees that does not know the tag.
        valid.clone().with_unknown_tagged_fields([].into()),
    ] {
        assert_eq!(admin.ask(&request(refused), 0).results[0].error_code, UNACCEPTABLE_CREDENTIAL);
    }

    admin.set_acls("alice", &[allow("alice", Alter, Cluster, CLUSTER)]);
    admin.set_acls("bob", &[allow("bob", AlterConfigs, Cluster, CLUSTER)]);
    alice.create_user("dave", "an ordinary password");
    for wire in [&mut alice, &mut bob] {
        assert_eq!(wire.ask(&request(valid.clone()), 0).results[0].error_code, CLUSTER_DENIED);
    }
    admin.set_acls("bob", &[allow("bob", Alter, Cluster, CLUSTER), allow("bob", AlterConfigs, Cluster, CLUSTER)]);
    assert_eq!(bob.ask(&request(valid), 0).results[0].error_code, 0);
}
