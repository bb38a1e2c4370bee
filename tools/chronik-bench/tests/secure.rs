//! chronik-bench against our broker with TLS and SASL. librdkafka's mock cluster, which the other tests use, has neither.
//!
//! The broker is the one that cargo has built beside chronik-bench, unless `CHRONIK_TEST_SERVER` names another.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use harness::broker::{ADMIN_OFFSET, Options};
use harness::cluster::Cluster;
use harness::secrets::{AUTHORIZER, Secrets, USER};
use serde_json::Value;

const BENCH: &str = env!("CARGO_BIN_EXE_chronik-bench");

/// Sessions expire after 1.5 s. The user `guest` has no rights.
fn start(folder: &Path, secrets: &Secrets) -> Result<Cluster> {
    // These lie below the ports that the system hands out, and apart from those of the black-box tests.
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let port = (28_000..28_500).find(|port| is_free(*port) && is_free(port + ADMIN_OFFSET)).context("no free port")?;
    let own = vec![format!("listeners=SASL_SSL://127.0.0.1:{port}"), "connections.max.reauth.ms=1500".to_owned()];
    let acls = vec![AUTHORIZER.to_owned(), format!("super.users=User:{USER}")];
    secrets.write("users", &format!("{USER}:{0}\nguest:{0}\n", secrets.password))?;
    let options = Options::with(&[own, acls, secrets.tls_settings(), secrets.sasl_settings()].concat()).shards(1);
    let beside = || Path::new(BENCH).with_file_name("chronik-server");
    let server = std::env::var_os("CHRONIK_TEST_SERVER").map_or_else(beside, Into::into);
    Cluster::chronik(&server, folder, port, 1, |_| options.clone())
}

#[test]
fn both_clients_log_in_outlast_their_sessions_and_explain_refusals() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let secrets = Secrets::create(folder.path()).unwrap();
    let cluster = start(folder.path(), &secrets).unwrap();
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
