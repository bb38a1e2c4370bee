//! What `check` and the brokers say of certificates that the other end refuses.

use std::fs;
use std::time::{Duration, SystemTime};

use tls::issue::Authority;

use super::Site;
use crate::support::clients::{program, run, succeed};
use crate::support::load::LIMIT;

impl Site {
    /// Replaces the key store `name`. `days` count from yesterday.
    fn reissue(&self, name: &str, ca: &str, host: &str, days: i64) {
        let ca = fs::read_to_string(self.path(&format!("ca/{ca}.pem"))).expect("it was written");
        let issued = Authority::read(&ca).and_then(|(ca, _)| ca.issue("other", &[host], days)).expect("a good CA");
        fs::write(self.path(name), [&issued.certificate, issued.key.expose()].concat()).expect("our own folder");
    }

    fn shell(&self, script: &str) -> String {
        succeed(program("bash").current_dir(self.path("")).args(["-ec", script]))
    }

    /// The levels of the findings of `check` that contain `text`.
    fn levels(&self, text: &str) -> Vec<String> {
        let report = self.run("check --json --no-disk-test --config keys/node-1/chronik.toml").stdout;
        let report: serde_json::Value = serde_json::from_str(&report).expect("it is JSON");
        let list = |value: &serde_json::Value| value.as_array().expect("a list").clone();
        let findings = list(&report["sections"]).into_iter().flat_map(|section| list(&section["findings"]));
        let found = findings.filter(|it| it["found"].as_str().is_some_and(|found| found.contains(text)));
        found.map(|it| it["level"].as_str().expect("a word").to_owned()).collect()
    }
}

#[test]
fn check_finds_a_wrong_host_and_a_wrong_ca() {
    let site = Site::new(1);
    site.init(&format!("--hosts {}", site.address(0)));
    assert!(site.levels("holds").is_empty());
    site.reissue("node-1/broker.pem", "clients", "elsewhere", 90);
    assert_eq!(site.levels("not for the advertised host localhost"), ["warning"]);
    site.reissue("node-1/peer.pem", "peers", "elsewhere", 90);
    assert_eq!(site.levels("not for the advertised host localhost"), ["failure", "warning"]);
    site.reissue("node-1/peer.pem", "clients", "localhost", 90);
    assert_eq!(site.levels("peer.ssl.truststore.location does not trust"), ["failure"]);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_certificate_outside_its_dates_replaces_no_other() {
    let mut site = Site::new(1);
    let instructions = site.init(&format!("--port {}", site.brokers[0].port()));
    site.reissue("node-1/broker.pem", "clients", "localhost", 0);
    site.start(0, &instructions);
    let broker = &site.brokers[0];
    broker.await_logged("TLS handshakes will fail");
    assert!(broker.log().lines().any(|line| line.contains("ERROR") && line.contains("node-1/broker.pem")));

    // The broker looks at its files every 5 s: it sees this certificate once before its start, and once after.
    let start = SystemTime::now() + Duration::from_secs(9);
    let start = start.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    site.shell(&format!(
        r"printf '[ca]\ndefault_ca=d\n[d]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\npolicy=p\ncopy_extensions=copy\n[p]\nCN=supplied\n' > ca.cnf
          touch index
          openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout early.key -out early.csr \
              -subj /CN=early -addext subjectAltName=DNS:localhost
          openssl ca -batch -notext -config ca.cnf -cert ca/clients.pem -keyfile ca/clients.pem -md sha256 -days 2 \
              -startdate $(date -u -d @{start} +%y%m%d%H%M%SZ) -in early.csr -out early.pem
          cat early.key early.pem > node-1/broker.pem"
    ));
    broker.await_logged("listener SASL_SSL: the changed files are in use");
    site.await_healthy(0);

    site.reissue("node-1/broker.pem", "clients", "localhost", 0);
    crate::support::eventually(LIMIT, "the broker warns", || {
        let warns = |line: &str| line.contains("WARN") && line.contains("SASL_SSL") && line.contains("has expired");
        broker.log().lines().any(warns).then_some(())
    });
    site.await_healthy(0);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn check_and_the_log_tell_why_a_clients_certificate_is_refused() {
    let mut site = Site::new(1);
    let instructions = site.init(&format!("--port {}", site.brokers[0].port()));
    site.shell(
        r#"echo '"ssl.truststore.location" = "../ca.pem"' >> node-1/chronik.toml
           echo '"listener.name.sasl_ssl.ssl.client.auth" = "requested"' >> node-1/chronik.toml
           openssl req -new -newkey rsa:2048 -nodes -keyout own.key -out own.csr -subj /CN=old
           openssl x509 -req -in own.csr -CA ca/clients.pem -out good.pem
           openssl x509 -req -in own.csr -CA ca/clients.pem -out signs.pem -extfile <(echo basicConstraints=CA:TRUE)
           openssl x509 -req -in own.csr -CA ca/clients.pem -out web.pem -extfile <(echo extendedKeyUsage=serverAuth)"#,
    );
    site.start(0, &instructions);
    site.await_healthy(0);
    let words = format!("s_client -connect 127.0.0.1:{} -cert web.pem -key own.key", site.brokers[0].port());
    run(program("openssl").current_dir(site.path("")).args(words.split(' ')), b"", LIMIT);
    site.brokers[0].await_logged("forbids this use; have it issued with extendedKeyUsage=clientAuth");
    let all = ["good", "signs", "web"].map(|name| format!("--client-certificate keys/{name}.pem")).join(" ");
    let report = site.run(&format!("check --no-disk-test --config keys/node-1/chronik.toml {all}")).stdout;
    assert!(report.contains("good.pem is admitted") && report.contains("web.pem is refused: the extended"), "{report}");
    assert!(report.contains("signs.pem has CA:TRUE") && !report.contains("good.pem has CA"), "{report}");
}

#[test]
fn a_broker_that_returns_from_a_planned_stop_with_a_wrong_certificate_is_warned_of() {
    let mut site = Site::new(3);
    let instructions = site.init(&format!("--hosts {}", [0, 1, 2].map(|index| site.address(index)).join(",")));
    (0..3).for_each(|index| site.start(index, &instructions));
    site.await_healthy(0);
    site.brokers[1].stop(LIMIT);
    site.reissue("node-2/peer.pem", "peers", "elsewhere", 90);
    site.start(1, &instructions);
    site.brokers[0].await_logged("cannot reach broker 2, although it listens");
    let log = site.brokers[0].log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("although it listens")));
    assert!(matches!(lines[..], [line] if line.contains("WARN") && line.contains("not valid for name")), "{lines:?}");
}
