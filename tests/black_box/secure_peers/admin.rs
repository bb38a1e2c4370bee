//! The admin port with HTTPS and passwords.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use harness::broker::ADMIN_OFFSET;
use harness::requests;
use kafka_protocol::messages::create_acls_request::AclCreation;

use super::stranger::tls;
use crate::security::rig::{ACLS, SASL, Secured, password};
use crate::support::cluster::LIMIT;
use crate::support::eventually;

const PROTECTED_PATHS: [&str; 10] = [
    "/",
    "/?topic=t",
    "/?group=g",
    "/?view=acls",
    "/metrics",
    "/stoppable",
    "/page.css",
    "/page.js",
    "/live/",
    "/nothing",
];

/// A broker whose admin port shows `admin.pem`, which `ca.pem` has signed and which expires in two days.
fn protected() -> Secured {
    let broker = Secured::new(SASL).with(&ACLS).with(&[
        "admin.authentication=basic",
        "admin.ssl.keystore.location={files}/admin.pem",
        "admin.ssl.key.location={files}/admin.key",
    ]);
    broker.files.create_authority("ca");
    broker.files.issue("admin", "ca", "/CN=admin");
    broker.started()
}

fn connect(broker: &Secured) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", broker.port() + ADMIN_OFFSET)).expect("it listens");
    stream.set_read_timeout(Some(LIMIT)).expect("a socket option");
    stream
}

/// The response to a request with this `Authorization`; empty if the handshake fails.
fn get(mut stream: impl Read + Write, path: &str, authorization: &str) -> String {
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: x\r\nAuthorization: {authorization}\r\nConnection: close\r\n\r\n");
    let mut response = String::new();
    _ = stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_string(&mut response));
    response
}

fn https(broker: &Secured, path: &str, authorization: &str) -> String {
    get(tls(connect(broker), &broker.files, "ca", None), path, authorization)
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

fn status(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or("none")
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn all_routes_but_the_probes_need_https_a_password_and_an_acl() {
    let broker = protected();
    let [admin, alice] = ["admin", "alice"].map(|user| basic(user, &password(user)));
    for path in PROTECTED_PATHS {
        let refusal = https(&broker, path, "");
        assert!(status(&refusal) == "401" && refusal.contains("www-authenticate: Basic"), "{path}: {refusal}");
        assert_eq!(status(&https(&broker, path, &alice)), "403", "{path}");
        assert_eq!(status(&get(connect(&broker), path, &admin)), "400", "{path}");
    }
    for wrong in
        [&basic("admin", "guess"), &basic("nobody", ""), &admin.replace("Basic", "Bearer"), "Basic !", "Basic /w=="]
    {
        assert_eq!(status(&https(&broker, "/metrics", wrong)), "401", "{wrong}");
    }
    assert!(https(&broker, "/metrics", &admin).contains("\nchronik_admin_logins_failed_total 2\n"));
    for probe in ["/live", "/ready"] {
        assert_eq!([status(&https(&broker, probe, "")), status(&get(connect(&broker), probe, ""))], ["200"; 2]);
    }
    assert!(
        https(&broker, "/metrics", &admin.replace("Basic", "basic")).contains("chronik_certificate_expiry_seconds{")
    );

    let describes_cluster = AclCreation::default()
        .with_resource_type(4)
        .with_resource_name("kafka-cluster".into())
        .with_resource_pattern_type(3)
        .with_principal("User:alice".into())
        .with_host("127.0.0.1".into())
        .with_operation(8)
        .with_permission_type(3);
    let created = broker.login("admin").ask(&requests::create_acls([describes_cluster]), 3);
    assert_eq!(created.results[0].error_code, 0);
    eventually(LIMIT, "the ACL admits alice", || {
        (status(&https(&broker, "/stoppable", &alice)) == "200").then_some(())
    });
    assert!(https(&broker, "/?view=acls&filter=ALICE", &alice).contains("User:alice"));
    eventually(LIMIT, "the page names users", || {
        https(&broker, "/?view=top", &alice).contains("<bdi>admin<").then_some(())
    });
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_page_tells_of_certificates_and_the_port_takes_a_new_one() {
    let (broker, admin) = (protected(), basic("admin", &password("admin")));
    let page = || https(&broker, "/", &admin);
    assert!(page().contains("expires in"), "{}", page());
    broker.files.write("admin.key", "no key");
    eventually(LIMIT, "the page tells of the failure", || {
        page().contains("cannot use the changed files").then_some(())
    });

    broker.files.create_authority("ca");
    broker.files.issue("admin", "ca", "/CN=admin");
    eventually(LIMIT, "the new authority's certificate is shown", || {
        Some(page()).filter(|page| status(page) == "200" && !page.contains("cannot use the changed files"))
    });
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn silent_connections_do_not_keep_the_probes_out() {
    let broker = protected();
    // Silence from the start, in a handshake, in a head, and after a response. Together they fill the listener.
    let beginnings = [&b""[..], b"\x16\x03\x01", b"GET /live HT", b"GET /live HTTP/1.1\r\nHost: x\r\n\r\n"];
    let mut silent = Vec::from_iter(beginnings.into_iter().cycle().take(64).map(|bytes| {
        let mut stream = connect(&broker);
        stream.write_all(bytes).expect("it is open");
        stream
    }));
    assert_eq!(status(&https(&broker, "/live", "")), "200");
    for stream in &mut silent {
        stream.read_to_end(&mut Vec::new()).expect("the broker closes it");
    }
}
