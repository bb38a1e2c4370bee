//! Brokers in common environments: as a service of an ordinary user, on a separate file system, with IPv6 addresses.

use kafka_protocol::messages::MetadataRequest;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::Cluster;
use crate::support::image::Image;
use crate::support::load::{LIMIT, Record, create_topic, produce, read_all};
use crate::support::wire::Wire;

const MIB: u64 = 1 << 20;
/// User id of the account `nobody`: the same on every distribution.
const USER: u32 = 65_534;
/// How much memory a service may lock by default, in KiB.
const LOCKED_KIB: u64 = 8192;

/// Imitates what systemd does for a unit with `User=nobody`, `ProtectSystem=strict`, `NoNewPrivileges=yes` and default
/// limits: the root file system is read-only, except for the state directory. The shell replaces itself with the
/// server, so that signals reach the server.
const AS_A_SERVICE: &str = r#"
set -e
state=$1 locked_kib=$2 program=$3; shift 3
mount --bind "$(dirname "$program")" /opt
mount --bind "$state" /mnt
mount -o remount,bind,ro /
ulimit -Sn 1024
ulimit -l "$locked_kib"
exec setpriv --pdeathsig keep --no-new-privs --reuid 65534 --regid 65534 --clear-groups \
    "/opt/$(basename "$program")" "$@"
"#;

#[test]
#[ignore = "needs mounts, 8 MiB of locked memory"]
fn an_unprivileged_service_keeps_its_records_on_its_own_file_system() {
    let image = Image::mounted(256 * MIB);
    // mkfs has created a `lost+found` that only root may read, in the folder that becomes the data directory.
    assert!(image.path().join("lost+found").exists());
    std::os::unix::fs::chown(image.path(), Some(USER), Some(USER)).expect("mounting was allowed, too");
    let (state, locked_kib) = (image.path().display().to_string(), LOCKED_KIB.to_string());
    let launcher =
        ["unshare", "--mount", "--propagation", "private", "sh", "-c", AS_A_SERVICE, "sh", &state, &locked_kib];
    let mut broker = Broker::start_with(Options::default().launcher(&launcher).data_dir("/mnt"));
    let owner = std::fs::metadata(format!("/proc/{}", broker.pid().expect("it runs"))).expect("it runs");
    assert_eq!(std::os::unix::fs::MetadataExt::uid(&owner), USER);
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    produce(&broker.bootstrap(), "t", 0, &[], &[Record::of("kept")]);
    assert!(broker.stop(LIMIT).success());
    broker.launch();
    let kept: Vec<Option<Vec<u8>>> = read_all(&broker.bootstrap(), "t", 0).into_iter().map(|read| read.value).collect();
    assert_eq!(kept, [Some(b"kept".to_vec())]);
    broker.stop(LIMIT);
}

#[test]
#[ignore = "needs IPv6"]
fn a_listener_on_all_addresses_serves_ipv4_and_ipv6() {
    let arguments = ["--bind-addr", "[::]", "--admin-bind-addr", "[::]", "--advertised-addr", "[::1]"];
    let broker = Broker::start_with(Options::default().arguments(&arguments));
    let by_ipv6 = format!("[::1]:{}", broker.port());
    create_topic(&by_ipv6, "t", 1, &[]);
    produce(&by_ipv6, "t", 0, &[], &[Record::of("x")]);
    for bootstrap in [by_ipv6, broker.bootstrap()] {
        let told = &Wire::connect(&bootstrap).ask(&MetadataRequest::default(), 9).brokers[0];
        assert_eq!((told.host.as_str(), told.port), ("::1", i32::from(broker.port())));
    }
}

#[test]
fn clients_are_sent_to_the_port_that_is_advertised() {
    let arguments = ["--advertised-addr", "127.0.0.1:1234"];
    let broker = Broker::start_with(Options::default().arguments(&arguments));
    let told = &broker.connect().ask(&MetadataRequest::default(), 9).brokers[0];
    assert_eq!((told.host.as_str(), told.port), ("127.0.0.1", 1234));
}

/// When a former leader becomes a follower, it removes its last leader epoch if that epoch has no records. It must not
/// log this as a truncation.
#[test]
fn brokers_that_restart_without_data_loss_log_no_truncation() {
    let mut cluster = Cluster::start();
    create_topic(&cluster.bootstrap(), "t", 6, &[]);
    (0..6).for_each(|partition| drop(produce(&cluster.bootstrap(), "t", partition, &[], &[Record::of("x")])));
    for node in [1, 2, 3, 1] {
        cluster.await_in_sync(&[1, 2, 3]);
        cluster[node].stop(LIMIT);
        cluster[node].launch();
    }
    cluster.await_in_sync(&[1, 2, 3]);
    let topic_id = cluster.metadata(1).topics[0].topic_id.to_string();
    for node in [1, 2, 3] {
        let log = cluster[node].log();
        let lines: Vec<&str> =
            log.lines().filter(|line| line.contains("truncated") || line.contains(&topic_id)).collect();
        assert_eq!(lines, Vec::<&str>::new(), "broker {node}");
    }
}

#[test]
fn run_refuses_a_clusters_directory_without_its_settings_and_loses_nothing() {
    let mut cluster = Cluster::new(2, &Options::default());
    for node in [1, 2] {
        cluster[node]
            .options
            .command
            .iter_mut()
            .filter(|word| *word == "raft-cluster")
            .for_each(|it| *it = "run".into());
    }
    let mut cluster = cluster.started();
    create_topic(&cluster.bootstrap(), "t", 1, &[]);
    produce(&cluster.bootstrap(), "t", 0, &[], &[Record::of("kept")]);
    cluster.kill(&[1]);
    let data_dir = cluster[1].data_dir().display().to_string();
    let (status, said) = Broker::run_to_end(&["run", "--kafka-port", "0", "--data-dir", &data_dir], LIMIT);
    assert!(!status.success() && said.contains("belongs to a cluster"), "{said}");
    cluster.launch(&[1]);
    cluster.await_in_sync(&[1, 2]);
    assert_eq!(read_all(&cluster[1].bootstrap(), "t", 0).len(), 1);
}

#[test]
fn a_standalone_brokers_directory_bootstraps_no_cluster_and_loses_nothing() {
    let mut cluster = Cluster::new(2, &Options::default());
    let broker = &mut cluster[1];
    let in_cluster = std::mem::take(&mut broker.options);
    broker.launch();
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    produce(&broker.bootstrap(), "t", 0, &[], &[Record::of("kept")]);
    broker.stop(LIMIT);
    broker.options = in_cluster;
    broker.launch_only();
    assert!(!broker.wait(LIMIT).success() && broker.log().contains("is from a standalone broker"));
    broker.options = Options::with(&["min.insync.replicas=2"]);
    broker.launch();
    broker.await_logged("keep it at or below default.replication.factor");
    assert_eq!(read_all(&broker.bootstrap(), "t", 0).len(), 1);
}

#[test]
fn log_lines_for_the_journal_begin_with_their_priority() {
    let script = r#"JOURNAL_STREAM=$(stat -Lc %d:%i /proc/$$/fd/2) exec "$@""#;
    let broker =
        Broker::start_with(Options::with(&["default.replication.factor=3"]).launcher(&["sh", "-c", script, "sh"]));
    broker.await_logged("default.replication.factor");
    for (level, priority) in [(" INFO ", "<6>"), (" WARN ", "<4>")] {
        assert!(broker.log().lines().find(|line| line.contains(level)).is_some_and(|line| line.starts_with(priority)));
    }
}
