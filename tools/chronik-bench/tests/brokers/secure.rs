//! chronik-bench against our broker with TLS and SASL. librdkafka's mock cluster, which the other tests use, has neither.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use harness::broker::Options;
use harness::cluster::Cluster;
use harness::secrets::{AUTHORIZER, Secrets, USER};
use serde_json::Value;

use crate::BENCH;

/// Starts a broker with TLS, SASL and ACLs. Its SASL sessions expire after 1.5 s, and the user `guest` has no rights.
fn start(folder: &Path, secrets: &Secrets, first_port: u16) -> Result<Cluster> {
    let port = crate::free_ports(first_port, 1);
    let own = vec![format!("listeners=SASL_SSL://127.0.0.1:{port}"), "connections.max.reauth.ms=1500".to_owned()];
    let acls = vec![AUTHORIZER.to_owned(), format!("super.users=User:{USER}")];
    secrets.write("users", &format!("{USER}:{0}\nguest:{0}\n", secrets.password))?;
    let options = Options::with(&[own, acls, secrets.tls_settings(), secrets.sasl_settings()].concat()).shards(1);
    Cluster::chronik(&crate::server(), folder, port, 1, |_| options.clone())
}

#[test]
fn all_clients_log_in_outlast_their_sessions_and_explain_refusals() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let secrets = Secrets::create(folder.path()).unwrap();
    let cluster = start(folder.path(), &secrets, 28_000).unwrap();
    let bench = |properties: &str, arguments: &str| {
        let servers = format!("bootstrap.servers = SASL_SSL://{}, \n", cluster.bootstrap());
        let file = secrets.write("client.properties", &(servers + properties)).unwrap();
        let common = ["--command-config", &file, "--json", "-", "--quiet"];
        let output = Command::new(BENCH).args(common).args(arguments.split_whitespace()).output().unwrap();
        let [json, report] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert!(!json.contains(&secrets.password) && !report.contains(&secrets.password));
        (output.status.code(), json, report)
    };

    // librdkafka reads back what the raw client has written. A batch is larger than what TLS takes in one write.
    let good = secrets.for_java("SASL_SSL");
    let (code, json, report) =
        bench(&good, "--client raw --batch-records 2000 --rate 8000 --duration 2s --warm-up 0s --audit");
    assert_eq!(code, Some(0), "{report}");
    assert_eq!(serde_json::from_str::<Value>(&json).unwrap()["config"]["security"], "SASL_SSL with SCRAM-SHA-512");
    let (code, _, keyed) =
        bench(&good, "--workload keyed --partitions 2 --producers 1 --rate 100 --duration 2s --warm-up 0s");
    assert_eq!(code, Some(0), "{keyed}");
    // The observer logs in too. On a busy machine, one run this short may lack its second reading.
    assert!(report.contains("Shard 0 worked") || keyed.contains("Shard 0 worked"), "{report}{keyed}");

    for (properties, remedy) in [
        (String::new(), "the listener expects TLS"),
        (secrets.for_librdkafka("SASL_PLAINTEXT"), "the listener expects TLS"),
        (secrets.for_librdkafka("SSL"), "the listener expects a login"),
        (good.replace(USER, "guest"), "needs ACLs: Create, Write and Read on the topic chronik-bench"),
        (good.replace("ca.pem", "peer-ca.pem"), "the broker's certificate is not trusted"),
        (good.replace(&secrets.password, "wrong"), "the broker refuses the login"),
        (format!("{good}sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token=a.b.c"), "one of PLAIN, SCRAM-SHA-256"),
    ] {
        let (code, _, report) = bench(&properties, "");
        assert!(code == Some(2) && report.contains(remedy), "{remedy}: {report}");
    }
}

#[test]
fn each_target_can_have_its_own_login() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let secrets = Secrets::create(folder.path()).unwrap();
    let cluster = start(folder.path(), &secrets, 28_050).unwrap();
    let good = secrets.write("good.properties", &secrets.for_java("SASL_SSL")).unwrap();
    let guest = secrets.write("guest.properties", &secrets.for_java("SASL_SSL").replace(USER, "guest")).unwrap();
    let bench = |logins: String| {
        let line = format!(
            "--target a={0} --target b={0} --client raw --records 5 --warm-up 0s {logins}",
            cluster.bootstrap()
        );
        String::from_utf8(Command::new(BENCH).args(line.split(' ')).output().unwrap().stderr).unwrap()
    };
    let report = bench(format!("--command-config {guest} --target-config a={good}"));
    assert!(report.contains("chronik-bench: b: ") && report.contains("needs ACLs"), "{report}");
    assert!(!bench(format!("--target-config a={good} --target-config b={good}")).contains("needs ACLs"));
    assert!(bench(format!("--target-config c={good}")).contains("no --target has that name"));
}
