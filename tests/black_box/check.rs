//! `chronik-server check` finds troubles that the tests provoke, and leaves nothing behind.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::support::broker::{Broker, Options, free_port};
use crate::support::load::{LIMIT, Record, create_topic, produce, read_all};
use crate::support::store::Store;
use crate::support::{clients, eventually, temporary_folder};

const NO_DISK_TEST: &str = "--no-disk-test";

struct Checked(Value);

impl Checked {
    fn run(options: Options, port: u16, data_dir: &Path) -> Checked {
        let output = clients::run(&mut command(options, port, data_dir), b"", LIMIT);
        let report: Value = serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{}", output.stderr));
        assert_eq!(output.status.code(), Some(if report["failures"] == 0 { 0 } else { 3 }), "{report:#}");
        Checked(report)
    }

    /// A check without the disk test, after a shell script whose `$0` is the data directory.
    fn after(launcher: &[&str], script: &str) -> Checked {
        let folder = temporary_folder("check-");
        let (script, path) = (format!("set -e; {script}; exec \"$@\""), folder.path().display().to_string());
        let options = Options::default().launcher(&[launcher, &["sh", "-c", &script, &path]].concat());
        Checked::run(options.shards(1).arguments(&[NO_DISK_TEST]), 0, folder.path())
    }

    fn finding(&self, subject: &str) -> &Value {
        let sections = self.0["sections"].as_array().expect("a list");
        let mut findings = sections.iter().flat_map(|section| section["findings"].as_array().expect("a list"));
        findings.find(|finding| finding["subject"] == subject).unwrap_or_else(|| panic!("{subject}: {:#}", self.0))
    }

    #[track_caller]
    fn has(&self, subject: &str, level: &str, says: &str) {
        let finding = self.finding(subject);
        assert!(finding["level"] == level && finding.to_string().contains(says), "{finding:#}");
        assert_eq!(finding["remedy"].is_null(), level == "ok", "{finding:#}");
    }
}

fn command(options: Options, port: u16, data_dir: &Path) -> Command {
    let server = std::env::var("CHRONIK_TEST_SERVER").unwrap_or_else(|_| env!("CARGO_BIN_EXE_chronik-server").into());
    let options = Options { command: vec!["check".into(), "--json".into()], ..options };
    let mut command = options.to_command(Path::new(&server), port, data_dir);
    command.env_remove("CHRONIK_TEST_KEEP");
    command
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("it exists").map(|entry| entry.expect("readable").file_name());
    entries.map(|name| name.to_string_lossy().into_owned()).collect()
}

fn listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    (listener, port)
}

#[test]
fn a_check_tries_the_store() {
    let (mut store, folder) = (Store::directory(), temporary_folder("check-"));
    let options = store.attach(Options::default()).arguments(&[NO_DISK_TEST]);
    Checked::run(options.clone(), 0, folder.path()).has("store", "ok", "deleted an object");
    assert!(store.objects().is_empty());
    store.stop();
    Checked::run(options, 0, folder.path()).has("store", "failure", "mount it");
}

#[test]
fn a_check_beside_a_broker_passes_and_measures_the_disk() {
    let broker = Broker::start();
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    produce(&broker.bootstrap(), "t", 0, &[], &[Record::of("kept")]);
    let checked = Checked::run(Options::default(), broker.port(), &broker.data_dir());
    assert_eq!(checked.0["failures"], 0, "{:#}", checked.0);
    checked.has("directory", "ok", &format!("process {}", broker.pid().expect("it runs")));
    checked.has("Kafka port", "ok", "held by the running broker");
    assert!(checked.finding("flushed rate").to_string().contains("MB/s in large writes, beside the broker"));
    assert_eq!(read_all(&broker.bootstrap(), "t", 0).len(), 1);

    let as_another = Options::default().arguments(&["--node-id", "2", NO_DISK_TEST]);
    Checked::run(as_another, 0, &broker.data_dir()).has("directory", "failure", "belongs to broker 1");
    for (nested, says) in [("..", "contains the data directory"), ("node-1", "inside the data directory")] {
        let path = broker.data_dir().join(nested);
        let path = path.canonicalize().unwrap_or(path);
        Checked::run(Options::default(), 0, &path).has("directory", "failure", says);
    }
}

#[test]
fn the_disk_test_creates_no_name_that_a_kill_could_leave_behind() {
    let folder = temporary_folder("check-");
    let mut command = command(Options::default(), 0, &folder.path().join("not/yet"));
    let mut check = harness::process::spawn(command.stdout(Stdio::null())).expect("the server binary runs");
    let is_test_file = |path: &Path| {
        fs::read_link(path).is_ok_and(|target| target.starts_with(folder.path()))
            && fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0)
    };
    // A fast disk may finish between two looks.
    eventually(LIMIT, "the disk test writes, or has ended", || {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", check.id())).into_iter().flatten().flatten();
        let is_writing = descriptors.into_iter().any(|descriptor| is_test_file(&descriptor.path()));
        (is_writing || check.try_wait().expect("our child").is_some()).then_some(())
    });
    check.kill().and_then(|()| check.wait()).expect("our child");
    assert_eq!(names_in(folder.path()), [""; 0]);
}

#[test]
#[ignore = "needs io_uring"]
fn io_uring_is_found_unless_too_little_memory_may_be_locked() {
    Checked::after(&[], "true").has("io_uring", "ok", "executors start");
    Checked::after(&[], "ulimit -l 64").has("io_uring", "warning", "may lock 64 KiB");
}

#[test]
fn low_limits_are_found() {
    Checked::after(&[], "ulimit -n 1024").has("open files", "warning", "LimitNOFILE");
    Checked::after(&[], "ulimit -n 100").has("open files", "failure", "the shards alone");
    let checked = Checked::after(&[], "ulimit -l 64");
    assert!(checked.finding("locked memory")["remedy"].to_string().contains("LimitMEMLOCK"));
}

#[test]
#[ignore = "needs mounts"]
fn unfit_file_systems_are_found() {
    let mounted =
        |options| Checked::after(&["unshare", "--mount"], &format!("mount -t tmpfs -o {options} none \"$0\""));
    let small = mounted("size=1m");
    small.has("file system", "warning", "is memory");
    small.has("space", "failure", "1.0 MiB");
    mounted("ro").has("directory", "failure", "read-only");
}

#[test]
fn a_held_port_and_a_file_in_place_of_the_directory_are_found() {
    let ((_held, port), folder) = (listener(), temporary_folder("check-"));
    fs::write(folder.path().join("file"), "").expect("written");
    let checked =
        Checked::run(Options::default().arguments(&["--admin-port", "0"]), port, &folder.path().join("file/a"));
    checked.has("Kafka port", "failure", &format!("(process {})", std::process::id()));
    checked.has("directory", "failure", "is not a directory");
}

#[test]
fn the_ways_in_which_a_peer_is_not_reached_are_told_apart() {
    let ((_open, open), (deaf_listener, deaf), closed) = (listener(), listener(), free_port());
    // The kernel drops further connection requests to a full queue, as a firewall does.
    rustix::net::listen(&deaf_listener, 0).expect("it listens already");
    let _queued = TcpStream::connect((Ipv4Addr::LOCALHOST, deaf)).expect("the queue has one place");
    let silent_dns = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let line = format!(
        "{NO_DISK_TEST} --advertised-addr 127.0.0.1 --raft-addr 0.0.0.0:{} --dns-server {} \
         --peers 2@127.0.0.1:{open},3@127.0.0.1:{closed},4@127.0.0.1:{deaf},5@kafka5.chronik.test:1",
        free_port(),
        silent_dns.local_addr().expect("bound")
    );
    let options = Options::default().arguments(&Vec::from_iter(line.split(' ')));
    let checked = Checked::run(options, 0, temporary_folder("check-").path());
    checked.has("peer 2", "ok", "answers");
    checked.has("peer 3", "warning", "not started yet");
    checked.has("peer 4", "failure", "firewall");
    checked.has("peer 5", "failure", "does not resolve");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn keys_users_and_the_ports_of_all_listeners_are_examined() {
    let (folder, (_held, port)) = (temporary_folder("check-"), listener());
    let shell = |script: &str| clients::succeed(clients::program("sh").args(["-ec", script]).current_dir(&folder));
    shell(
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=a -addext subjectAltName=DNS:a -days 10 -keyout key -out ca
         cat ca key > both; echo a:hush > users; chmod 600 key both; chmod 644 users",
    );
    let settings = format!(
        "listeners = 'SASL_SSL://localhost:0,SSL://localhost:{port}'\nssl.keystore.location = 'both'\n\
         sasl.users.file = 'users'\ndata-dir = '{}/data'\n",
        folder.path().display()
    );
    let check = |more: &str| {
        let file = folder.path().join("chronik.toml");
        fs::write(&file, format!("{settings}{more}")).unwrap();
        let (_, said) =
            Broker::run_to_end(&["check", "--json", NO_DISK_TEST, "--config", file.to_str().unwrap()], LIMIT);
        assert!(!said.contains("hush"), "{said}");
        Checked(serde_json::from_str(&said).unwrap_or_else(|_| panic!("{said}")))
    };
    let checked = check("");
    checked.has("port SASL_SSL", "ok", "is free");
    checked.has("port SSL", "failure", "its port in listeners");
    checked.has("certificate", "warning", "expires in 9 days");
    checked.has("users", "ok", "/users");
    checked.has("secret", "warning", "/users");

    let peers = "raft-addr = '127.0.0.1:PORT'\npeers = '1@localhost:PORT'\nbootstrap = true\npeer.tls = 'require'\n\
                 peer.ssl.keystore.location = 'both'\npeer.ssl.truststore.location = 'ca'\n\
                 ssl.client.auth = 'required'\nssl.truststore.location = 'ca'\n";
    check(&peers.replace("PORT", &free_port().to_string())).has("peers' CA", "failure", "listener SSL trusts it too");

    shell("cp ca both; echo hush > users; chmod 600 users; chmod 644 chronik.toml");
    let checked = check("ssl.key.password = 'hush'");
    checked.has("certificate", "failure", "holds no private key");
    checked.has("users", "failure", "line 1");
    checked.has("secret", "warning", "chronik.toml");
}
