//! A running broker takes up new certificates and users, however their files are replaced.
//!
//! Why one test: the broker looks at its files every few seconds, so all changes share those waits.

use std::os::unix::fs::symlink;

use super::rig::{Files, Link, Secured, password};
use crate::support::access::LOGIN_FAILED;
use crate::support::cluster::LIMIT;
use crate::support::eventually;

/// Each of these listeners has a file of its name, with the extension `.pem`.
const RENEWED: [&str; 4] = ["RENAMED", "LINKED", "HALF", "EARLY"];

#[test]
#[ignore = "needs cargo xtask tools"]
fn certificates_and_users_are_reloaded_and_unusable_files_are_not() {
    let broker = start();
    let files = &broker.files;
    let link = |listener, identity| Link::tls(&broker.address(listener), files, identity);
    let shows = |listener, name| link(listener, None).is_served_with(files, name);
    let login = |user, password: &str| broker.connect().try_login(user, password);
    assert!(RENEWED.iter().all(|listener| shows(listener, "old")));
    assert!(!link("MUTUAL", Some("newcomer")).is_served());
    let (mut open, mut bob) = (link("RENAMED", None), broker.login("bob"));
    assert!(open.is_served());
    broker.login("alice");

    let new = both(files, "new");
    files.write("RENAMED.pem", &new);
    mount(files, "new");
    std::fs::write(files.path("HALF.pem"), &new[..new.len() - 200]).expect("our own folder");
    files.write("EARLY.pem", &files.read("new.pem"));
    files.write("trusted.pem", &(files.read("ca.pem") + &files.read("second-ca.pem")));
    files.write(
        "users",
        &format!("\u{feff}# Saved on Windows\r\nalice:with:colons\r\n\r\ncarol:{}\r\n", password("carol")),
    );
    eventually(LIMIT, "whole files are in use", || {
        let has_certificates = shows("RENAMED", "new") && shows("LINKED", "new");
        let has_clients = link("MUTUAL", Some("newcomer")).is_served() && login("carol", &password("carol")) == Some(0);
        (has_certificates && has_clients).then_some(())
    });
    assert_eq!(login("alice", "with:colons"), Some(0));
    assert_eq!(["alice", "bob"].map(|user| login(user, &password(user))), [Some(LOGIN_FAILED); 2]);
    await_warning(&broker, "HALF.pem");
    await_warning(&broker, "EARLY.");
    assert!(shows("HALF", "old") && shows("EARLY", "old"));
    await_failed(&broker, &["listener EARLY", "listener HALF"]);

    std::fs::write(files.path("HALF.pem"), &new).expect("our own folder");
    files.write("EARLY.key", &files.read("new.key"));
    files.write("users", "a line without a colon\n");
    eventually(LIMIT, "completed files are in use", || (shows("HALF", "new") && shows("EARLY", "new")).then_some(()));
    await_warning(&broker, &files.path("users").display().to_string());
    await_failed(&broker, &["users of SASL"]);
    assert_eq!(login("alice", "with:colons"), Some(0));
    assert!(broker.metric("chronik_certificate_expiry_seconds{store=\"listener HALF\"}") > Some(0.0));

    assert!(open.is_served_with(files, "old"), "an open connection stays");
    assert!(bob.is_closed(), "that of a removed user does not");
}

fn start() -> Secured {
    let with_tls = RENEWED.iter().chain(&["MUTUAL"]).map(|name| (*name, "SSL"));
    let mut broker = Secured::new(&[("SASL", "SASL_PLAINTEXT")].into_iter().chain(with_tls).collect::<Vec<_>>());
    broker.options.settings.retain(|setting| !setting.starts_with("ssl."));
    let files = &broker.files;
    ["old", "new"].iter().for_each(|name| files.issue(name, "ca", &format!("/CN={name}")));
    files.create_authority("second-ca");
    files.issue("newcomer", "second-ca", "/CN=newcomer");
    ["RENAMED.pem", "HALF.pem", "MUTUAL.pem"].iter().for_each(|name| files.write(name, &both(files, "old")));
    mount(files, "old");
    symlink("..data/tls.pem", files.path("LINKED.pem")).expect("our own folder");
    files.write("EARLY.pem", &files.read("old.pem"));
    files.write("EARLY.key", &files.read("old.key"));
    files.write("trusted.pem", &files.read("ca.pem"));
    for name in RENEWED.iter().chain(&["MUTUAL"]) {
        let setting = format!("listener.name.{}.ssl.keystore.location={{files}}/{name}.pem", name.to_lowercase());
        broker = broker.with(&[&setting]);
    }
    let settings = [
        "listener.name.early.ssl.key.location={files}/EARLY.key",
        "listener.name.mutual.ssl.client.auth=required",
        "listener.name.mutual.ssl.truststore.location={files}/trusted.pem",
    ];
    broker.with(&settings).started()
}

/// A key and its certificate in one file.
fn both(files: &Files, name: &str) -> String {
    files.read(&format!("{name}.key")) + &files.read(&format!("{name}.pem"))
}

/// Points the link `..data` at a new folder, as Kubernetes does when a secret changes.
fn mount(files: &Files, name: &str) {
    std::fs::create_dir(files.path(name)).expect("our own folder");
    files.write(&format!("{name}/tls.pem"), &both(files, name));
    symlink(name, files.path("..data_tmp")).expect("our own folder");
    std::fs::rename(files.path("..data_tmp"), files.path("..data")).expect("our own folder");
}

fn await_warning(broker: &Secured, file: &str) {
    eventually(LIMIT, &format!("the broker warns of {file}"), || {
        broker.log().lines().any(|line| line.contains("WARN") && line.contains(file)).then_some(())
    });
}

/// Waits until the metrics say that exactly these stores could not be reloaded.
fn await_failed(broker: &Secured, stores: &[&str]) {
    let expected: Vec<_> = stores.iter().map(|store| format!("chronik_reload_failed{{store=\"{store}\"}}")).collect();
    eventually(LIMIT, &format!("only {stores:?} have failed"), || {
        let failed =
            broker.scrape().into_iter().filter(|(series, value)| series.contains("reload_failed") && *value > 0.0);
        failed.map(|(series, _)| series).eq(expected.iter().cloned()).then_some(())
    });
}
