//! Judges described machines.

use std::time::Duration;

use config::process::Machine;
use config::{Config, Sources};
use runtime::NoIoUring;

use super::facts::*;
use super::judge;
use super::report::Level::{self, Failure, Ok as Fine, Warning};

const GIB: u64 = 1 << 30;
const SETTINGS: &str = "advertised-addr = 'a'\nraft-addr = '0.0.0.0:9192'\npeers = '2@b:9192'\n";

fn config(more: &str) -> Config {
    let sources = Sources { file: Some(("c.toml".into(), format!("{SETTINGS}{more}"))), ..Sources::default() };
    Config::load(&sources, &Machine::with_processors(4)).unwrap()
}

fn good_machine() -> Facts {
    let user = User { id: 900, name: "chronik".into() };
    let host = Host {
        kernel: "6.12.9-amd64".into(),
        user: user.clone(),
        io_uring: IoUring::Works,
        task_limit_shortfall: 0,
        open_files: 524_288,
        memlock_bytes: 8 << 20,
        memory_bytes: 64 * GIB,
        governors: vec!["performance".into()],
        is_clock_synchronised: Some(true),
        clock_source: Some("tsc".into()),
        devices: vec![card(|queue| queue)],
    };
    let file_system = FileSystem {
        kind: "xfs".into(),
        source: "/dev/nvme0n1".into(),
        mount_point: "/data".into(),
        options: "noatime".into(),
        risk: None,
        sync_writes: true,
        total_bytes: 1000 * GIB,
        free_bytes: 300 * GIB,
        drive: Some(Drive { has_volatile_cache: false, has_fua: false, is_rotational: false }),
    };
    let directory = Directory {
        path: "/data".into(),
        existing: "/data".into(),
        owner: user,
        obstacle: None,
        entry_of_root: None,
        broker_pid: None,
        file_system: Ok(file_system),
        direct_io: Some(Ok(())),
        disk_test: measured(2e9, 40),
    };
    let network = Network {
        ports: vec![Port { listener: Listener::Kafka, address: ([0; 4], 9092).into(), state: PortState::Free }],
        advertised: vec![Ok(Resolved { addresses: vec![[192, 0, 2, 1].into()], is_local: true })],
        peers: vec![Peer { id: Some(2), address: "b:9192".into(), reach: Reach::Connected(Duration::ZERO) }],
    };
    Facts { host, layout_error: None, directories: vec![directory], network, keys: Keys::default(), remote: None }
}

/// A network card with 16 queues, near 8 processors.
fn card(processor_of: fn(usize) -> usize) -> Device {
    let interrupts = (0..16).map(|queue| (100 + queue, vec![8 + processor_of(queue) % 8])).collect();
    Device { name: "eth0".into(), cpus_by_irq: interrupts, numa_local_cpus: (8..16).collect() }
}

fn measured(bytes_per_second: f64, latency_us: u64) -> Option<DiskTest> {
    let median = Duration::from_micros(latency_us);
    Some(DiskTest::Measured(Speed {
        bytes_per_second,
        small_writes_per_second: 3_000.0,
        median,
        p99: median * 2,
        needs_worker: false,
    }))
}

fn dir(facts: &mut Facts) -> &mut Directory {
    &mut facts.directories[0]
}

fn disk(facts: &mut Facts) -> &mut FileSystem {
    dir(facts).file_system.as_mut().unwrap()
}

/// Asserts the level of the last finding about `subject` on the changed machine, and a part of its text or remedy.
#[track_caller]
fn finds_with(settings: &str, (subject, level, says): (&str, Level, &str), change: impl FnOnce(&mut Facts)) {
    let mut facts = good_machine();
    change(&mut facts);
    let report = judge::all(&config(settings), &facts);
    let finding = report.sections.iter().flat_map(|it| &it.findings).rfind(|it| it.subject == subject).unwrap();
    let text = format!("{} {}", finding.found, finding.remedy.as_deref().unwrap_or_default());
    assert!(finding.level == level && text.contains(says), "{finding:?}");
}

#[track_caller]
fn finds(subject: &str, level: Level, says: &str, change: impl FnOnce(&mut Facts)) {
    finds_with("", (subject, level, says), change);
}

#[test]
fn a_good_machine_is_ready() {
    let text = judge::all(&config(""), &good_machine()).to_string();
    assert!(text.ends_with("\nThis machine is ready for the broker.\n"), "{text}");
}

#[test]
fn a_missing_io_uring_fails_only_where_it_is_required() {
    let missing = |others_hold_locked_memory, broker_pid| {
        move |facts: &mut Facts| {
            facts.host.io_uring =
                IoUring::Missing(NoIoUring { cause: "why".into(), remedy: "how", others_hold_locked_memory });
            dir(facts).broker_pid = broker_pid;
        }
    };
    finds("io_uring", Warning, "slower mode without io_uring, because why how", missing(false, None));
    let required = "io-uring = 'required'";
    finds_with(required, ("io_uring", Failure, "why how"), missing(false, Some(7)));
    finds_with(required, ("io_uring", Failure, "why how"), missing(true, None));
    finds_with(required, ("io_uring", Fine, "in use"), missing(true, Some(7)));
}

#[test]
fn interrupts_on_few_processors_are_warned_of() {
    finds("interrupts", Fine, "on 3 processors", |it| it.host.devices = vec![card(|queue| queue % 3)]);
    finds("interrupts", Warning, "on 2 processors", |it| it.host.devices = vec![card(|queue| queue % 2)]);
    finds("interrupts", Fine, "3 interrupts on 1 processor", |it| {
        it.host.devices = vec![card(|_| 0)];
        it.host.devices[0].cpus_by_irq.truncate(3);
    });
}

#[test]
fn xfs_is_advised_lazytime_only_while_that_may_save_a_thread() {
    let with_worker = |options: &'static str| {
        move |facts: &mut Facts| {
            let Some(DiskTest::Measured(speed)) = &mut dir(facts).disk_test else { unreachable!() };
            speed.needs_worker = true;
            disk(facts).options = options.into();
        }
    };
    finds("file times", Fine, "need no thread", |_| {});
    finds("file times", Warning, "mount -o remount,lazytime /data", with_worker("noatime"));
    finds("file times", Fine, "does not help", with_worker("lazytime,noatime"));
}

#[test]
fn the_script_runs_only_our_own_commands() {
    let mut facts = good_machine();
    facts.host.devices = vec![Device { name: "eth0\nreboot".into(), ..card(|_| 0) }];
    dir(&mut facts).entry_of_root = Some("/data/\nreboot".into());
    let script = judge::all(&config(""), &facts).fix_script();
    let commands = script.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let spread = (0..16).map(|queue| format!("echo {} > /proc/irq/{}/smp_affinity_list", 8 + queue % 8, 100 + queue));
    assert!(commands.eq(spread) && script.contains("# By hand: chown"), "{script}");
}

#[test]
fn limits_are_measured_against_the_shards() {
    finds("tasks", Level::Warning, "too low by about 61", |it| it.host.task_limit_shortfall = 61);
    finds("open files", Warning, "LimitNOFILE=65536", |it| it.host.open_files = 1024);
    finds_with("shards = 8", ("open files", Failure, "shards alone"), |it| it.host.open_files = 1024);
    finds("locked memory", Warning, "LimitMEMLOCK", |it| it.host.memlock_bytes = 65_536);
    finds("memory", Warning, "requests above 16.0 MiB", |it| it.host.memory_bytes = 3 * (128 << 20));
}

#[test]
fn slow_processors_and_clocks_are_warned_of() {
    finds("CPU governor", Warning, "cpupower", |it| it.host.governors.push("powersave".into()));
    finds("CPU governor", Fine, "none", |it| it.host.governors.clear());
    finds("clock", Warning, "set-ntp", |it| it.host.is_clock_synchronised = Some(false));
    finds("clock source", Warning, "hpet", |it| it.host.clock_source = Some("hpet".into()));
}

#[test]
fn a_remedy_can_be_pasted_into_a_shell() {
    finds("directory", Failure, r"install -d -o chronik '/data/it'\''s mine'", |it| {
        (dir(it).path, dir(it).obstacle) = ("/data/it's mine".into(), Some(Obstacle::Denied("/data".into())));
    });
    finds("directory", Warning, "chown -R chronik: /data", |it| dir(it).entry_of_root = Some("/data/.lock".into()));
}

#[test]
fn space_counts_up_to_the_limit_at_which_producers_are_refused() {
    finds("space", Warning, "50.0 GiB of", |it| disk(it).free_bytes = 50 * GIB);
    finds("space", Failure, "1.0 MiB of", |it| disk(it).free_bytes = 1 << 20);
    let limit = "log.dir.usage.max.percent = 60\n";
    finds_with(limit, ("space", Failure, "0 B below"), |_| {});
    finds_with(&format!("{limit}log.dir.usage.policy = 'delete-oldest'"), ("space", Fine, ""), |_| {});
}

#[test]
fn a_drive_is_judged_by_its_speed_if_that_is_known() {
    let spin = |facts: &mut Facts| disk(facts).drive.as_mut().unwrap().is_rotational = true;
    finds("drive", Fine, "rotational or virtual", spin);
    finds("drive", Warning, "use an SSD", |it| {
        spin(it);
        dir(it).disk_test = None;
    });
    finds("flush latency", Warning, "8.00 ms", |it| dir(it).disk_test = measured(2e9, 8_000));
    finds_with("shards = 32", ("operations", Warning, "16000 IOPS, or --shards 6"), |_| {});
    finds("flushed rate", Warning, "60 MB/s", |it| dir(it).disk_test = measured(6e7, 40));
    finds("file system", Warning, "ext4 or XFS", |it| disk(it).kind = "btrfs".into());
}

#[test]
fn only_the_broker_of_the_data_directory_may_hold_its_ports() {
    for (holders, broker, level) in [
        (&[7][..], Some(7), Fine),
        (&[], Some(7), Fine),
        (&[8], Some(7), Failure),
        (&[7, 8], Some(7), Failure),
        (&[], None, Failure),
    ] {
        finds("Kafka port", level, "is held", |it| {
            it.network.ports[0].state = PortState::Held(holders.iter().map(|pid| (*pid, "name".into())).collect());
            dir(it).broker_pid = broker;
        });
    }
}

#[test]
fn the_advertised_host_and_the_settings_are_only_warned_of() {
    finds("advertised", Warning, "DNS", |it| it.network.advertised[0] = Err("unknown".into()));
    finds("advertised", Warning, "NAT", |it| it.network.advertised[0].as_mut().unwrap().is_local = false);
    finds_with("max.connections = 0", ("setting", Warning, "max.connections"), |_| {});
}

#[test]
fn a_certificate_is_warned_of_for_its_last_30_days() {
    for (hours, level, says) in [
        (721, Fine, "30 days"),
        (719, Warning, "29 days"),
        (1, Warning, "less than a day"),
        (-25, Failure, "1 day ago"),
    ] {
        let certificate =
            Certificate { owner: "listener SSL".into(), left_ms: Ok(hours * 3_600_000), flaws: Vec::new() };
        finds("certificate", level, says, |it| it.keys.certificates.push(certificate));
    }
}

#[test]
fn a_path_cannot_steer_the_terminal() {
    let mut facts = good_machine();
    dir(&mut facts).path = "/data/\x1b[2J\n".into();
    let text = judge::all(&config(""), &facts).to_string();
    assert!(text.contains(r"/data/\u{1b}[2J\n") && !text.contains('\x1b'), "{text}");
}

#[test]
fn a_versioned_bucket_gets_a_warning() {
    for (is_versioned, level, says) in [(true, Warning, "noncurrent versions"), (false, Fine, "deleted an object")] {
        finds_with("remote-storage = 's3://history/chronik'", ("store", level, says), |it| {
            it.remote = Some(Ok(StoreTrial { time: Duration::ZERO, is_versioned }));
        });
    }
}
