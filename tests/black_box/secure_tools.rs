//! `init-secure`, and the operator's subcommands on a secure cluster.

mod certificates;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use operator::init_secure::PEER_OFFSET;

use crate::support::broker::{Broker, Options, PORTS};
use crate::support::clients::{self, Output, kafka_tool, kcat, program};
use crate::support::load::LIMIT;
use crate::support::{eventually, reserve, temporary_folder};

/// A working directory, in which `init-secure` writes to `keys`.
struct Site {
    folder: tempfile::TempDir,
    brokers: Vec<Broker>,
}

impl Site {
    fn new(brokers: usize) -> Site {
        // `init-secure` derives a broker's peer port from its Kafka port, so no other test may have that one either.
        let candidates = std::iter::repeat_with(|| Broker::new(Options::default()));
        let is_ours = |port| PORTS.contains(&port) && reserve(port);
        let brokers = candidates.filter(|broker| is_ours(broker.port() + PEER_OFFSET)).take(brokers).collect();
        Site { folder: temporary_folder("secure-"), brokers }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join("keys").join(name)
    }

    fn command(&self, words: &str) -> Command {
        let is_of_server = ["init-secure", "run", "check", "--"].iter().any(|first| words.starts_with(first));
        let server = self.brokers[0].command.get_program();
        let mut command = if is_of_server { Command::new(server) } else { Command::new(crate::support::broker::cli()) };
        command.env_clear().current_dir(self.folder.path()).args(words.split_whitespace());
        command
    }

    fn run(&self, words: &str) -> Output {
        clients::run(&mut self.command(words), b"", LIMIT)
    }

    /// Returns the instructions.
    fn init(&self, flags: &str) -> String {
        let Output { status, stdout, stderr } = self.run(&format!("init-secure keys {flags}"));
        assert!(status.success(), "{stderr}");
        assert!(!format!("{stdout}{stderr}").contains(&self.password()), "the password is on the terminal");
        stdout
    }

    fn password(&self) -> String {
        fs::read_to_string(self.path("admin.password")).expect("it was written").trim().to_owned()
    }

    fn address(&self, index: usize) -> String {
        format!("localhost:{}", self.brokers[index].port())
    }

    /// Runs the start command that `instructions` has for this broker.
    fn start(&mut self, index: usize, instructions: &str) {
        let mut commands = instructions.lines().filter_map(|line| line.strip_prefix("  chronik-server --config "));
        let words = commands.nth(index).unwrap_or_else(|| panic!("{instructions}"));
        self.brokers[index].command = self.command(&format!("--config {words} --shards 1"));
        harness::process::Process::start(&mut self.brokers[index]).expect("the server binary runs");
    }

    fn await_healthy(&self, index: usize) {
        let health = format!("health -b {} --command-config keys/client.properties", self.address(index));
        eventually(LIMIT, "the cluster is healthy", || self.run(&health).status.success().then_some(()));
    }

    fn files(&self) -> BTreeMap<PathBuf, String> {
        let list = clients::succeed(program("find").arg(self.path("")).args(["-type", "f"]));
        list.lines().map(|path| (path.into(), fs::read_to_string(path).expect("it is text"))).collect()
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("it is text")
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_standalone_broker_admits_the_generated_files_and_nothing_else() {
    let mut site = Site::new(1);
    let instructions = site.init(&format!("--port {}", site.brokers[0].port()));
    site.start(0, &instructions);
    site.await_healthy(0);

    let without_flag = site.run("broker list --command-config keys/client.properties");
    assert!(without_flag.status.success(), "bootstrap.servers is not used: {}", without_flag.stderr);

    let (address, conf, ca) = (site.address(0), site.path("kcat.conf"), site.path("ca.pem"));
    let create = format!("--command-config {} --create --topic t", text(&site.path("client.properties")));
    clients::succeed(&mut kafka_tool("TopicCommand", &format!("--bootstrap-server {address} {create}")));
    kcat(&["-F", text(&conf), "-P", "-t", "t"], b"secret\n");
    assert_eq!(kcat(&["-F", text(&conf), "-C", "-t", "t", "-e", "-q"], b""), "secret\n");

    let without_login = format!("-b {address} -X security.protocol=SSL -X ssl.ca.location={}", text(&ca));
    for arguments in [format!("-b {address}"), without_login] {
        let refused = clients::run(program("kcat").args(arguments.split(' ')).args(["-L", "-m", "1"]), b"", LIMIT);
        assert!(!refused.status.success() && !refused.stdout.contains("topic"), "{arguments}: {}", refused.stdout);
    }
    let refused = site.run(&format!("health -b {address}"));
    assert!(refused.status.code() == Some(1) && refused.stderr.contains("--command-config"), "{}", refused.stderr);
    let wrong = fs::read_to_string(site.path("client.properties")).unwrap().replace(&site.password(), "wrong");
    fs::write(site.path("wrong.properties"), wrong).unwrap();
    let refused = site.run(&format!("health -b {address} --command-config keys/wrong.properties"));
    assert!(refused.status.code() == Some(1) && refused.stderr.contains("refuses the login"), "{}", refused.stderr);

    let metrics = format!("https://localhost:{}/metrics", site.brokers[0].port() + 4000);
    let status = |login: &[&str]| {
        let mut curl = program("curl");
        curl.args(["-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "--cacert", text(&ca), &metrics]);
        clients::succeed(curl.args(login))
    };
    assert_eq!([status(&[]), status(&["-u", &format!("admin:{}", site.password())])], ["401", "200"]);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_second_run_adds_a_broker_that_joins_the_running_cluster() {
    let mut site = Site::new(4);
    let instructions = site.init(&format!("--hosts {}", [0, 1, 2].map(|index| site.address(index)).join(",")));
    (0..3).for_each(|index| site.start(index, &instructions));
    site.await_healthy(0);

    let mut before = site.files();
    before.remove(&site.path("brokers.txt"));
    let instructions = site.init(&format!("--hosts {}", site.address(3)));
    let after = site.files();
    assert!(before.iter().all(|(path, text)| after[path] == *text), "a file was overwritten");
    site.start(3, &instructions);
    site.await_healthy(3);
    assert!(kcat(&["-F", text(&site.path("kcat.conf")), "-L"], b"").contains("4 brokers"));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn secrets_are_private_and_a_lost_ca_is_never_replaced() {
    let site = Site::new(1);
    site.init("--hosts a.example.com,192.0.2.1");
    let files = site.files();
    let secrets: Vec<_> =
        files.iter().filter(|(_, text)| text.contains("PRIVATE KEY") || text.contains(&site.password())).collect();
    assert_eq!(secrets.len(), 11);
    for (path, _) in secrets {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600, "{path:?}");
    }

    fs::remove_file(site.path("node-2/broker.pem")).unwrap();
    assert!(site.init("").starts_with("Added to keys/: node-2/broker.pem\n"));
    let mut verify = program("openssl");
    verify.current_dir(site.path("")).args("verify -x509_strict -CAfile ca.pem -verify_ip 192.0.2.1".split(' '));
    clients::succeed(verify.arg("node-2/broker.pem"));

    fs::remove_file(site.path("ca/peers.pem")).unwrap();
    let (before, refused) = (site.files(), site.run("init-secure keys --hosts c.example.com"));
    assert!(refused.status.code() == Some(1) && refused.stderr.contains("peers.pem is missing"), "{}", refused.stderr);
    assert_eq!(site.files(), before);
}

#[test]
fn another_loopback_address_is_another_broker_and_gets_the_edited_users() {
    let site = Site::new(1);
    site.init("--hosts 127.0.0.11,127.0.0.12,127.0.0.13");
    fs::write(site.path("node-1/users"), "admin:changed\r\nshop:other\r\n").unwrap();
    let instructions = site.init("--hosts 127.0.0.14");
    let ports = "node-4: clients 127.0.0.14:9095, other brokers 127.0.0.14:9195, admin localhost:13095";
    assert!(instructions.contains(ports), "{instructions}");
    assert_eq!(fs::read(site.path("node-4/users")).unwrap(), fs::read(site.path("node-1/users")).unwrap());
    assert!(site.init("--hosts 127.0.0.14,127.0.0.12").contains("nothing was changed"));
}

#[test]
fn a_subcommand_names_the_acl_that_its_user_lacks() {
    let mut site = Site::new(1);
    let instructions = site.init(&format!("--port {}", site.brokers[0].port()));
    fs::write(site.path("node-1/users"), format!("admin:{0}\nshop:{0}\n", site.password())).unwrap();
    let properties = fs::read_to_string(site.path("client.properties")).unwrap();
    fs::write(site.path("shop.properties"), properties.replace("\"admin\"", "\"shop\"")).unwrap();
    site.start(0, &instructions);
    site.await_healthy(0);
    let refused = site.run("balance mode off --command-config keys/shop.properties").stderr;
    assert!(refused.contains("AlterConfigs") && refused.contains("chronik acl add"), "{refused}");
}
