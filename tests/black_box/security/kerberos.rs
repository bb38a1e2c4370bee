//! Logins with Kerberos, against a real KDC.

mod kdc;
mod names;
mod tokens;

use std::fs;
use std::process::Command;

use harness::requests;
use rustix::fs::{FlockOperation, fcntl_lock};

use self::kdc::{HOST, Kdc};
use super::rig::{ACLS, Listener, SASL, Secured};
use crate::support::access::{Kind, LOGIN_FAILED, Operation, allow};
use crate::support::broker::cli;
use crate::support::clients::{Output, kafka_tool, program, run, succeed_with_input};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::Wire;

fn secured(kdc: &Kdc, listeners: &[Listener]) -> Secured {
    let mut broker = Secured::new(listeners).with(&ACLS).with(&["audit.log.file={files}/audit.log"]);
    kdc.enrol(&mut broker);
    broker
}

fn await_audited(broker: &Secured, text: &str) {
    eventually(LIMIT, text, || broker.files.read("audit.log").contains(text).then_some(()));
}

fn chronik(kdc: &Kdc, broker: &Secured, properties: &str, arguments: &str) -> Output {
    kdc.files.write("ours.properties", &format!("security.protocol=SASL_PLAINTEXT\n{properties}"));
    let mut command = kdc.prepare(Command::new(cli()));
    command.args(arguments.split(' ')).args(["-b", &broker.bootstrap(), "--command-config", "ours.properties"]);
    run(&mut command, b"", LIMIT)
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn java_kcat_and_chronik_log_in_under_acls_through_a_new_key_and_without_the_kdc() {
    let mut kdc = Kdc::start();
    let mut broker = secured(&kdc, &[SASL[0], ("TLS", "SASL_SSL")]).started();
    let created = chronik(&kdc, &broker, "sasl.kerberos.keytab=admin.keytab", "topic create orders");
    assert!(created.status.success(), "{}", created.stderr);
    let rights = [Operation::Read, Operation::Write].map(|operation| allow("alice", operation, Kind::Topic, "orders"));
    broker.login("admin").set_acls("alice", &rights);

    kdc.kinit("alice");
    assert!(chronik(&kdc, &broker, "", "topic list").stdout.contains("orders"));
    let denial = chronik(&kdc, &broker, "", "topic create other").stderr;
    assert!(denial.contains("lacks an ACL") && denial.contains("alice@CHRONIK.TEST"), "{denial}");
    let mut kcat = kdc.prepare(program("kcat"));
    kcat.args(["-P", "-t", "orders", "-b", &broker.address("TLS"), "-Xsecurity.protocol=SASL_SSL"]);
    kcat.arg(format!("-Xssl.ca.location={}", broker.files.path("ca.pem").display()));
    succeed_with_input(kcat.arg("-Xsasl.kerberos.min.time.before.relogin=0"), b"kcat\n");

    // Java's client asks for a ticket for the address's host name, `localhost`, and not for the IP address.
    kdc.add("kafka/localhost");
    kdc.change_key(&format!("kafka/{HOST}"), "kafka");
    kdc.files.write(
        "java.properties",
        "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\nsasl.jaas.config=\
         com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"alice.keytab\" principal=alice;",
    );
    let arguments =
        format!("--bootstrap-server {} --topic orders --command-config java.properties", broker.bootstrap());
    succeed_with_input(&mut kdc.prepare(kafka_tool("ConsoleProducer", &arguments)), b"java\n");
    let consume = "consume orders --until-end";
    assert_eq!(chronik(&kdc, &broker, &kdc.files.read("java.properties"), consume).stdout, "kcat\njava\n");

    // The ticket cache has a ticket for the broker's old key, which must work without the KDC.
    kdc.process.kill_if_running();
    broker.kill();
    broker.launch();
    assert_eq!(chronik(&kdc, &broker, "", consume).stdout, "kcat\njava\n");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn failed_logins_and_the_check_name_their_cause() {
    let kdc = Kdc::start();
    let mut broker = secured(&kdc, SASL).with(&["sasl.kerberos.principal.to.local.rules=RULE:[1:$1](alice)"]).started();
    let is_refused = |properties: &str, cause: &str| {
        let refusal = chronik(&kdc, &broker, properties, "topic list").stderr;
        assert!(refusal.contains("refuses the login with GSSAPI"), "{cause}: {refusal}");
        await_audited(&broker, cause);
    };
    is_refused("sasl.kerberos.keytab=admin.keytab", "no rule of");
    broker.await_logged("no rule of");

    // A keytab may have the keys of a host's other services.
    kdc.kinit("alice");
    kdc.add(&format!("http/{HOST}"));
    kdc.change_key(&format!("http/{HOST}"), "kafka");
    is_refused("sasl.kerberos.service.name=http", "the service or host name is wrong");
    kdc.change_key(&format!("kafka/{HOST}"), "elsewhere");
    is_refused("", "each key version");
    kdc.add("kafka/old");
    fs::remove_file(kdc.files.path("kafka.keytab")).unwrap();
    assert!(chronik(&kdc, &broker, "", "topic list").stderr.contains("no broker answers"));
    await_audited(&broker, "kafka.keytab cannot be read");
    kdc.files.write("kafka.keytab", "");
    assert!(chronik(&kdc, &broker, "", "topic list").stderr.contains("no broker answers"));
    await_audited(&broker, "the keytab is damaged");
    let unknown = chronik(&kdc, &broker, "sasl.kerberos.service.name=bus", "topic list").stderr;
    assert!(unknown.contains(&format!("no ticket for bus/{HOST}")), "{unknown}");
    let stranger =
        chronik(&kdc, &broker, "sasl.kerberos.keytab=alice.keytab\nsasl.kerberos.principal=bob", "topic list");
    assert!(stranger.stderr.contains("has no key for bob"), "{}", stranger.stderr);

    kdc.change_key("kafka/old", "old");
    broker.options.command = vec!["check".into(), "--no-disk-test".into()];
    for (keytab, finding) in
        [("alice", "has no key for kafka/HOST"), ("old", "this advertised host"), ("elsewhere", "ok keytab")]
    {
        fs::copy(kdc.files.path(&format!("{keytab}.keytab")), kdc.files.path("kafka.keytab")).unwrap();
        let report = run(&mut broker.next_command(), b"", LIMIT).stdout;
        assert!(Vec::from_iter(report.split_whitespace()).join(" ").contains(finding), "{report}");
        assert_eq!(report.contains("this advertised host"), keytab == "old", "{report}");
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_locked_keytab_is_named_and_holds_up_no_other_mechanism() {
    let kdc = Kdc::start();
    let broker = secured(&kdc, SASL).started();
    kdc.kinit("alice");
    let keytab = fs::File::options().write(true).open(kdc.files.path("kafka.keytab")).unwrap();
    fcntl_lock(&keytab, FlockOperation::LockExclusive).unwrap();
    // Each of these clients gives up before the broker does.
    eventually(LIMIT, "the audit log names the lock", || {
        assert!(!chronik(&kdc, &broker, "", "topic list").status.success());
        broker.files.read("audit.log").contains("the Kerberos library has not answered").then_some(())
    });
    assert_eq!(broker.login("admin").create_topic("t", 1, 1).error_code, 0);
    drop(keytab);
    eventually(LIMIT, "Kerberos works again", || {
        chronik(&kdc, &broker, "", "topic list").status.success().then_some(())
    });
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn an_outdated_keytab_is_tried_only_once_however_many_addresses_there_are() {
    let kdc = Kdc::start();
    let broker = secured(&kdc, SASL).started();
    kdc.require_preauthentication("alice");
    kdc.change_key("alice", "newer");
    let addresses = [&*broker.bootstrap(); 3].join(",");
    let refusal = chronik(&kdc, &broker, "sasl.kerberos.keytab=alice.keytab", &format!("topic list -b {addresses}"));
    assert!(refusal.stderr.contains("keytab is outdated"), "{}", refusal.stderr);
    // The library itself may ask a second time, at the primary KDC.
    assert!((1..=2).contains(&kdc.failed_logins("alice")));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_client_may_wait_longer_for_its_kdc_than_for_other_logins() {
    let kdc = Kdc::start();
    let broker = secured(&kdc, &[SASL[0], ("TLS", "SSL")]).started();
    let mut waiting = broker.connect().began("GSSAPI", 1);
    assert!(Wire::connect(&broker.address("TLS")).is_closed(), "the usual time for a login is over");
    assert_eq!(waiting.ask(&requests::sasl_authenticate(b"no ticket".to_vec()), 2).error_code, LOGIN_FAILED);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_check_finds_a_key_in_the_realm_that_the_settings_give_the_host() {
    let kdc = Kdc::start();
    kdc.add("kafka/localhost");
    let mut broker = secured(&kdc, SASL).with(&["advertised.listeners=CLIENTS://localhost:9092"]);
    let elsewhere = kdc.files.read("krb5.conf").replace("default_realm = CHRONIK.TEST", "default_realm = USERS.TEST");
    broker.options.command = vec!["check".into(), "--no-disk-test".into()];
    for (mapping, is_missed) in [("", true), ("[domain_realm]\nlocalhost = CHRONIK.TEST\n", false)] {
        kdc.files.write("krb5.conf", &format!("{elsewhere}{mapping}"));
        let report = run(&mut broker.next_command(), b"", LIMIT).stdout;
        assert_eq!(report.contains("has no key for"), is_missed, "{report}");
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_broker_in_the_own_realm_is_found_although_the_settings_give_its_host_another() {
    let kdc = Kdc::start();
    kdc.add("kafka/localhost");
    let broker = secured(&kdc, SASL).started();
    let settings = kdc.files.read("krb5.conf") + "[domain_realm]\nlocalhost = ELSEWHERE.TEST\n";
    kdc.files.write("krb5.conf", &settings);
    kdc.files.write("ours.properties", "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.keytab=admin.keytab");
    let mut list = kdc.prepare(Command::new(cli()));
    list.args(["topic", "list", "--command-config", "ours.properties", "-b"]);
    succeed_with_input(list.arg(broker.bootstrap().replace(HOST, "localhost")), b"");
}
