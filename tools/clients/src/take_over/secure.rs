//! Takes over a Kafka on SASL_SSL, with its ACLs, quotas and SCRAM users.
//!
//! Invariants: in Kafka, the copier has only [`COPIER_RIGHTS`]. No password of Kafka's users is given to Chronik,
//!   unless ZooKeeper has the credentials.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use harness::broker;
use harness::cluster::Cluster;
use harness::secrets::{AUTHORIZER, MECHANISM, USER};
use project::build::{COMMAND, SERVER};
use project::command::{capture, command};
use project::install::kafka;

use super::clusters::{Clusters, KAFKA_PORT, QUICK, finish};
use super::release::Release;
use super::{NAME, python_script, topics};
use crate::security::secrets;
use crate::{PORT, java, run_folder};

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
const SASL_SSL: &str = "SASL_SSL";
const OTHER_MECHANISM: &str = "SCRAM-SHA-256";

/// The least with which every subcommand works.
const COPIER_RIGHTS: [&str; 3] = [
    "--operation Read --operation DescribeConfigs --topic *",
    "--operation Describe --group *",
    "--operation Describe --operation DescribeConfigs --cluster",
];
const OTHER_RIGHTS: [&str; 3] = [
    "--allow-principal User:shop --operation Write --topic ord --resource-pattern-type prefixed",
    "--allow-principal User:billing --operation Read --topic * --group billing",
    "--deny-principal User:billing --operation Read --topic salaries",
];
const QUOTAS: [&str; 2] = [
    "producer_byte_rate=1000000 --entity-type users --entity-name shop",
    "consumer_byte_rate=2000000 --entity-type users --entity-default",
];
const FORBIDDEN: [(&str, &str); 4] = [
    ("shop", "salaries write more"),
    ("billing", "orders write free"),
    ("billing", "salaries read billing 1"),
    ("billing", "orders read other 1"),
];
const USERS: [(&str, &str); 3] = [("copier", MECHANISM), ("shop", MECHANISM), ("billing", OTHER_MECHANISM)];

pub(super) fn run(release: Release<'_>) -> Result<()> {
    let (_zookeeper, kafka) = start_kafka(release)?;
    let mut clusters = Clusters::new("secure", kafka, start_chronik()?)?;
    let [kafka, chronik] = &clusters.addresses();
    let admin_file = secrets().write("admin.properties", &secrets().for_java(SASL_SSL))?;
    let copier_file = secrets().write("copier.properties", &as_user("copier", &secrets().for_java(SASL_SSL)))?;
    let in_kafka = format!("--bootstrap-server {}", plain_listener());
    let in_chronik = format!("--bootstrap-server {chronik} --command-config {admin_file}");
    prepare(&in_kafka)?;
    log_in(&clusters, kafka, "shop", "orders write first second third")?;
    log_in(&clusters, kafka, "billing", "orders read billing 1")?;

    clusters.arguments = ["--from-config", &copier_file, "--command-config", &admin_file].map(str::to_owned).to_vec();
    clusters.take_over("copy --yes --until-end")?;
    ensure_refused(log_in(&clusters, chronik, "shop", "orders write early"), "_AUTHENTICATION")?;
    if release.has_zookeeper() {
        set_passwords(&in_chronik)?;
    } else {
        let mut users =
            command(COMMAND.path(), [NAME, "users", "--yes", "-b", chronik, "--command-config", &admin_file]);
        capture(users.arg(clusters.kafka.folder().join("data-1/__cluster_metadata-0")))?;
    }
    clusters.take_over("group --all")?;
    clusters.take_over("status")?;
    clusters.promote(clusters.start_subcommand("copy --yes")?)?;

    for (class, arguments) in [(ACLS, "--list"), (CONFIGS, "--describe --entity-type users")] {
        let list = |cluster| {
            let listed = tool(class, &format!("{cluster} {arguments}"))?;
            anyhow::Ok(by_heading(&listed))
        };
        let (original, copy) = (list(&in_kafka)?, list(&in_chronik)?);
        ensure!(original.len() > USERS.len() && original == copy, "Kafka has {original:#?}, and Chronik {copy:#?}");
    }
    println!("Kafka's tools list the same ACLs, quotas and SCRAM users in both clusters");
    log_in(&clusters, chronik, "shop", "orders write fourth")?;
    let read = log_in(&clusters, chronik, "billing", "orders read billing 3")?;
    ensure!(read == "1 second\n2 third\n3 fourth\n", "billing has read {read:?}");
    for (user, action) in FORBIDDEN {
        ensure_refused(log_in(&clusters, chronik, user, action), "_AUTHORIZATION_FAILED")?;
    }
    println!("clients log in with their old passwords, and have their old rights and no others");
    Ok(())
}

fn prepare(in_kafka: &str) -> Result<()> {
    ["orders", "salaries"].into_iter().try_for_each(|topic| topics::create(&plain_listener(), topic, 1, &[]))?;
    set_passwords(in_kafka)?;
    for config in QUOTAS {
        tool(CONFIGS, &format!("{in_kafka} --alter --add-config {config}"))?;
    }
    let copier = COPIER_RIGHTS.map(|rights| format!("--allow-principal User:copier {rights}"));
    for rights in copier.iter().map(String::as_str).chain(OTHER_RIGHTS) {
        tool(ACLS, &format!("{in_kafka} --add {rights}"))?;
    }
    Ok(())
}

fn set_passwords(cluster: &str) -> Result<()> {
    USERS.into_iter().try_for_each(|(user, mechanism)| {
        let config = format!("{mechanism}=[password={}] --entity-type users --entity-name {user}", password(user));
        tool(CONFIGS, &format!("{cluster} --alter --add-config {config}")).map(drop)
    })
}

/// Kafka's listener for itself and for this test, whose anonymous user is a super user.
fn plain_listener() -> String {
    format!("127.0.0.1:{}", KAFKA_PORT + 2)
}

fn start_kafka(release: Release<'_>) -> Result<(Option<Cluster>, Cluster)> {
    let (authorizer, controller) = match release.has_zookeeper() {
        true => ("authorizer.class.name=kafka.security.authorizer.AclAuthorizer", String::new()),
        false => (AUTHORIZER, format!(",CONTROLLER://127.0.0.1:{}", KAFKA_PORT + 1)),
    };
    let listeners = format!("{SASL_SSL}://127.0.0.1:{KAFKA_PORT},PLAINTEXT://{}", plain_listener());
    let own = format!(
        "listeners={listeners}{controller}
advertised.listeners={listeners}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,{SASL_SSL}:{SASL_SSL}
sasl.enabled.mechanisms={MECHANISM},{OTHER_MECHANISM}
super.users=User:ANONYMOUS"
    );
    let modules = [MECHANISM, OTHER_MECHANISM].map(|mechanism| {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        format!("listener.name.sasl_ssl.{}.sasl.jaas.config={module} required;", mechanism.to_lowercase())
    });
    release.start(1, &[&own, authorizer, &modules.join("\n"), &secrets().tls_settings().join("\n")])
}

fn start_chronik() -> Result<Cluster> {
    let own = vec![format!("listeners={SASL_SSL}://127.0.0.1:{PORT}"), format!("super.users=User:{USER}")];
    let mut options = broker::Options::with(&[&QUICK[..], &[AUTHORIZER]].concat());
    options.settings.extend([own, secrets().tls_settings(), secrets().sasl_settings()].concat());
    Cluster::chronik(&SERVER.path(), &run_folder("brokers")?, PORT, 1, |_| options.clone())
}

/// Runs one of Kafka's tools with arguments that are separated by spaces.
fn tool(class: &str, arguments: &str) -> Result<String> {
    capture(kafka::java(&java::FLAGS, "")?.arg(class).args(arguments.split(' ')))
}

/// The lines of a tool's output, in an order that does not depend on the broker. An indented line gets its heading.
fn by_heading(listed: &str) -> BTreeSet<String> {
    let mut heading = "";
    let lines = listed.lines().filter(|line| !line.trim().is_empty()).map(|line| {
        if line.starts_with(char::is_whitespace) {
            return format!("{heading} {}", line.trim());
        }
        heading = line;
        line.to_owned()
    });
    lines.collect()
}

fn password(user: &str) -> String {
    format!("{user}-{}", secrets().password)
}

/// Replaces the administrator's login in a client's settings.
fn as_user(user: &str, settings: &str) -> String {
    settings.replace(USER, user).replace(&secrets().password, &password(user))
}

/// Runs `log_in.py` as a user of Kafka. `action` has its last arguments.
fn log_in(clusters: &Clusters, bootstrap: &str, user: &str, action: &str) -> Result<String> {
    let (_, mechanism) = USERS.iter().find(|(name, _)| *name == user).context("no such user")?;
    let settings = as_user(user, &secrets().for_librdkafka(SASL_SSL)).replace(MECHANISM, mechanism);
    let mut client = python_script("log_in.py", &[bootstrap, &secrets().write("user.conf", &settings)?]);
    client.args(action.split(' '));
    finish(clusters.start(user, client)?)
}

fn ensure_refused(outcome: Result<String>, reason: &str) -> Result<()> {
    let is_refused = outcome.as_ref().is_err_and(|error| error.to_string().contains(reason));
    ensure!(is_refused, "expected {reason:?}, got {outcome:?}");
    Ok(())
}
