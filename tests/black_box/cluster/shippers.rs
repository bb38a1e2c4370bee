//! Log shippers deliver every line during a rolling restart of the brokers.
//!
//! By default, each program ships a few hundred lines; `CHRONIK_SHIPPED_LINES=300000` keeps all of them busy.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::support::clients::{program, succeed};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::load::{create_topic, read_all};
use crate::support::temporary_folder;
use crate::support::{eventually, number_from_environment};

const PARTITIONS: i32 = 3;
/// The pause between two bursts of lines.
const PAUSE: Duration = Duration::from_millis(100);

/// A running program, which ships the lines that are written to `sink` to the topic `name`.
struct Shipper {
    name: &'static str,
    sink: Box<dyn Write + Send>,
    process: Child,
}

/// Starts a shipper. The arguments are the bootstrap servers and a folder for the shipper's files.
type Start = fn(&str, &Path) -> Shipper;

#[test]
#[ignore = "needs cargo xtask tools"]
fn every_line_that_kcat_and_rsyslog_send_arrives_though_all_brokers_restart() {
    every_line_arrives(&[("kcat", kcat), ("rsyslog", rsyslog)]);
}

#[test]
#[ignore = "Debian has no Telegraf; with it in PATH: cargo test --test black_box telegraf -- --ignored"]
fn every_line_that_telegraf_sends_arrives_though_all_brokers_restart() {
    every_line_arrives(&[("telegraf", telegraf)]);
}

fn every_line_arrives(programs: &[(&str, Start)]) {
    let (lines, bursts) = number_from_environment("CHRONIK_SHIPPED_LINES").map_or((800, 40), |lines| (lines, 200));
    let mut cluster = Cluster::start();
    let bootstrap = cluster.bootstrap();
    let home = temporary_folder("test-");
    let start = |(topic, start): &(&str, Start)| {
        create_topic(&bootstrap, topic, PARTITIONS, &[]);
        start(&bootstrap, home.path())
    };
    let mut shippers: Vec<Shipper> = programs.iter().map(start).collect();
    let have_restarted = AtomicBool::new(false);
    let shipped = std::thread::scope(|scope| {
        let feeder = scope.spawn(|| feed(&mut shippers, lines, lines.div_ceil(bursts), &have_restarted));
        cluster.restart_each();
        have_restarted.store(true, Ordering::SeqCst);
        feeder.join().expect("every program takes its lines")
    });
    for Shipper { name, sink, mut process } in shippers {
        drop(sink);
        let records = eventually(LIMIT * 10, "every line arrives", || {
            let (records, missing) = arrived(&bootstrap, name, shipped);
            (missing == 0).then_some(records)
        });
        println!("{name}: all of {shipped} lines, {} of them twice", records - shipped as usize);
        // kcat may have exited already. The other shippers tail their files until they are killed.
        let _ended = process.kill();
        process.wait().expect("our own child");
    }
}

/// Writes bursts of lines until there are at least `lines` and all brokers have restarted. Returns the number of lines.
fn feed(shippers: &mut [Shipper], lines: u32, burst: u32, is_over: &AtomicBool) -> u32 {
    let mut next = 0;
    while next < lines || !is_over.load(Ordering::SeqCst) {
        let text: String = (next..next + burst).map(|number| format!("line #{number}# of a log\n")).collect();
        for shipper in &mut *shippers {
            shipper.sink.write_all(text.as_bytes()).unwrap_or_else(|error| panic!("{}: {error}", shipper.name));
        }
        next += burst;
        std::thread::sleep(PAUSE);
    }
    next
}

/// Returns the number of records in the topic and the number of lines that are missing from it.
fn arrived(bootstrap: &str, topic: &str, lines: u32) -> (usize, usize) {
    let mut is_missing = vec![true; lines as usize];
    let mut records = 0;
    for record in (0..PARTITIONS).flat_map(|partition| read_all(bootstrap, topic, partition)) {
        let value = String::from_utf8(record.value.expect("a line")).expect("text");
        let number: usize = value.split('#').nth(1).and_then(|number| number.parse().ok()).expect("a line of ours");
        is_missing[number] = false;
        records += 1;
    }
    (records, is_missing.into_iter().filter(|is_missing| *is_missing).count())
}

fn kcat(bootstrap: &str, _home: &Path) -> Shipper {
    let mut command = program("kcat");
    command.args(["-P", "-t", "kcat", "-b", bootstrap]).stdin(Stdio::piped());
    let mut process = start(command);
    let sink = process.stdin.take().expect("asked for");
    Shipper { name: "kcat", sink: Box::new(sink), process }
}

fn rsyslog(bootstrap: &str, home: &Path) -> Shipper {
    let (lines, config) = (home.join("rsyslog.lines"), home.join("rsyslog.conf"));
    let sink = File::create(&lines).expect("a file");
    let brokers: Vec<String> = bootstrap.split(',').map(|address| format!("{address:?}")).collect();
    let text = format!(
        r#"global(workDirectory="{home}")
module(load="imfile")
module(load="omkafka")
template(name="line" type="string" string="%msg%")
input(type="imfile" file="{lines}" tag="lines" ruleset="ship")
ruleset(name="ship" queue.type="LinkedList") {{
  action(type="omkafka" broker=[{brokers}] topic="rsyslog" template="line" partitions.auto="on"
         resubmitOnFailure="on" keepFailedMessages="on" failedMsgFile="{home}/failed" action.resumeRetryCount="-1")
}}
"#,
        home = home.display(),
        lines = lines.display(),
        brokers = brokers.join(","),
    );
    std::fs::write(&config, text).expect("a file");
    // This check names a missing module, such as omkafka.
    succeed(program("rsyslogd").arg("-N1").arg("-f").arg(&config));
    let mut command = program("rsyslogd");
    command.arg("-n").arg("-f").arg(&config).arg("-i").arg(home.join("rsyslog.pid"));
    Shipper { name: "rsyslog", sink: Box::new(sink), process: start(command) }
}

fn telegraf(bootstrap: &str, home: &Path) -> Shipper {
    let (lines, config) = (home.join("telegraf.lines"), home.join("telegraf.conf"));
    let sink = File::create(&lines).expect("a file");
    let brokers: Vec<String> = bootstrap.split(',').map(|address| format!("{address:?}")).collect();
    let text = format!(
        r#"[agent]
flush_interval = "200ms"
metric_batch_size = 5000
metric_buffer_limit = 100000
omit_hostname = true
[[inputs.tail]]
files = ["{lines}"]
from_beginning = true
max_undelivered_lines = 20000
data_format = "value"
data_type = "string"
[[outputs.kafka]]
brokers = [{brokers}]
topic = "telegraf"
data_format = "influx"
"#,
        lines = lines.display(),
        brokers = brokers.join(","),
    );
    std::fs::write(&config, text).expect("a file");
    let mut command = program("telegraf");
    command.arg("--config").arg(&config);
    Shipper { name: "telegraf", sink: Box::new(sink), process: start(command) }
}

fn start(mut command: Command) -> Child {
    harness::process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null())).expect("it is installed")
}
