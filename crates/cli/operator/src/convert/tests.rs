//! Converts files of each kind of node, and loads the results as a broker does.

mod security;

use config::process::Machine;
use config::{Config, Sources, broker};

use super::*;

const COMBINED: &str = include_str!("testdata/combined.properties");
const SINGLE: &str = "node.id=1\nlisteners=PLAINTEXT://localhost:9092\n";

struct Converted {
    file: String,
    summary: String,
    gaps: Vec<String>,
}

impl Converted {
    fn of(input: impl AsRef<[u8]>) -> Converted {
        let draft = convert(input.as_ref()).expect("it is converted");
        let gaps = draft.gaps().map(|gap| gap.name.clone()).collect();
        let converted = Converted { file: report::file(&draft), summary: report::summary(&draft), gaps };
        match load(&converted.file) {
            Ok(_) => assert!(converted.gaps.is_empty(), "{}", converted.file),
            Err(why) => assert!(!converted.gaps.is_empty() && why.contains("FILL IN"), "{why}\n{}", converted.file),
        }
        converted
    }

    /// A single broker with these further lines.
    fn with(lines: &str) -> Converted {
        Converted::of(format!("{SINGLE}{lines}"))
    }

    /// The lines that are not comments, without their comments.
    fn settings(&self) -> Vec<&str> {
        let lines = self.file.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(|line| line.rsplit_once(" # ").map_or(line, |(setting, _)| setting).trim_end()).collect()
    }

    #[track_caller]
    fn has(&self, settings: &[&str]) -> &Self {
        settings.iter().for_each(|setting| assert!(self.settings().contains(setting), "{setting}:\n{}", self.file));
        self
    }

    #[track_caller]
    fn says(&self, text: &str) -> &Self {
        assert!(self.summary.contains(text) && self.file.contains(text), "{text}:\n{}", self.summary);
        self
    }
}

fn load(text: &str) -> Result<Config, String> {
    let sources = Sources { file: Some(("chronik.toml".into(), text.into())), ..Sources::default() };
    Config::load(&sources, &Machine::with_processors(2)).map_err(|errors| errors.to_string())
}

#[test]
fn a_combined_node_becomes_a_voter() {
    let converted = Converted::of(COMBINED);
    assert_eq!(
        converted.settings(),
        [
            "kafka-port = 9092",
            r#"bind-addr = "0.0.0.0""#,
            r#"advertised-addr = "kafka2.example.com""#,
            "node-id = 2",
            r#"raft-addr = "10.0.0.2:9093""#,
            r#"peers = "1@kafka1.example.com:9093,2@kafka2.example.com:9093,3@kafka3.example.com:9093""#,
            "bootstrap = true",
            r#""log.dirs" = "/disk1/kafka-chronik,/disk2/kafka-chronik""#,
            r#""log.retention.minutes" = 90"#,
            r#""broker.rack" = "zürich/a""#,
            r#""num.partitions" = 12"#,
            r#""compression.type" = "zstd""#,
        ]
    );
    converted.says("num.io.threads (line 19)").says("not on pools of threads").says("num.partitions (line 16)");
    converted.says("log.retention.minutes overrides it");
    assert!(!converted.summary.contains("WARNING"), "a protocol that no listener uses protects nothing");
}

#[test]
fn a_listener_on_loopback_leaves_gaps_with_examples_in_a_cluster() {
    let converted =
        Converted::with("process.roles=broker,controller\ncontroller.quorum.voters=1@a:9192,2@b:9192,3@c:9192");
    assert!(!converted.says("0.0.0.0:9192").file.contains("the default applies"), "{}", converted.file);
}

#[test]
fn the_way_a_file_is_saved_changes_nothing() {
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let marked = format!("\u{feff}{COMBINED}");
    for input in [
        marked.clone().into_bytes(),
        utf16(&marked.replace('\n', "\r\n"), u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        COMBINED.replace('\n', "\r").into_bytes(),
        COMBINED.replace('\n', " \t\n").replace("\\ \t", "\\").into_bytes(),
        COMBINED.replace('=', " : ").into_bytes(),
        COMBINED.replace('=', " ").replace('ü', r"\u00fc").replace("://", r"\://").into_bytes(),
        COMBINED.replace("# The", r"! C:\users\ The").into_bytes(),
        format!("{}\\", COMBINED.trim_end()).into_bytes(),
    ] {
        assert_eq!(Converted::of(&input).file, Converted::of(COMBINED).file, "{}", input.escape_ascii());
    }
}

#[test]
fn peers_are_a_gap_unless_the_file_names_this_node_as_a_voter() {
    let node = |roles: &str, lines: &str| {
        let listeners = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\nadvertised.listeners=PLAINTEXT://a:9092";
        Converted::of(format!("node.id=1\nprocess.roles={roles}\n{listeners}\n{lines}"))
    };
    let alone = node("broker,controller", "controller.quorum.bootstrap.servers=a:9093");
    alone.has(&[r#"peers = "1@a:9093""#, "bootstrap = true", r#"raft-addr = "0.0.0.0:9093""#]);
    for (roles, lines, why) in [
        ("broker,controller", "controller.quorum.bootstrap.servers=a:9093,b:9093,c:9093", "lacks the ids"),
        ("broker,controller", "controller.quorum.bootstrap.servers=b:9093", "lacks the ids"),
        ("broker,controller", "controller.quorum.voters=2@b:9093", "does not name this node"),
        ("broker,controller", "controller.quorum.voters=${VOTERS}", "placeholder"),
        ("broker", "controller.quorum.voters=100@b:9093", "separate controllers"),
        ("", "zookeeper.connect=z:2181", "does not name the brokers"),
    ] {
        assert_eq!(node(roles, lines).says(why).gaps, ["peers", "bootstrap"], "{lines}");
    }
    let controller = node("controller", "listeners=CONTROLLER://:9093\ncontroller.quorum.voters=1@a:9093,2@b:9093");
    assert_eq!(controller.says("only a controller").gaps, ["kafka-port", "bind-addr", "advertised-addr"]);
}

#[test]
fn an_id_that_is_missing_or_ambiguous_is_a_gap() {
    for lines in ["node.id=-1", "broker.id=2", "node.id={{ id }}", "node.id=one"] {
        assert_eq!(Converted::with(lines).gaps, ["node-id"], "{lines}");
    }
    Converted::with("node.id=-1\nbroker.id=0").has(&["node-id = 0"]);
}

#[test]
fn listeners_of_every_form_are_converted() {
    Converted::with("listeners=PLAINTEXT://[::1]:9095").has(&[r#"bind-addr = "::1""#, r#"advertised-addr = "::1""#]);
    let two = "listeners=A://10.0.0.1:1,B://10.0.0.2:2\ninter.broker.listener.name=b\n\
               listener.security.protocol.map=A:PLAINTEXT,b:plaintext";
    Converted::with(two).has(&[r#"listeners = "B://10.0.0.2:2,A://10.0.0.1:1""#]);
    let unnamed = Converted::with("listeners=PLAINTEXT://:1\nlistener.name.plaintext.max.connections=5");
    assert_eq!(unnamed.has(&[r#""listener.name.plaintext.max.connections" = 5"#]).gaps, ["advertised.listeners"]);
    let older = Converted::of("broker.id=1\nport=9099\nadvertised.host.name=a");
    older.has(&["kafka-port = 9099", r#"advertised-addr = "a""#]);
    assert_eq!(Converted::of("broker.id=1").gaps, ["advertised-addr"]);
    assert_eq!(Converted::with("listeners=PLAINTEXT://kafka1:9092").gaps, ["bind-addr"]);
    assert_eq!(Converted::with("listeners=9092").gaps, ["kafka-port", "bind-addr", "advertised-addr"]);
    // The broker's own check finds this one.
    assert_eq!(Converted::with("advertised.listeners=PLAINTEXT://a:9092").says("loopback").gaps, ["bind-addr"]);
}

#[test]
fn no_directory_is_kafkas_or_inside_one() {
    Converted::with("log.dir=/a\nlog.dirs=/b/.").has(&[r#"data-dir = "/b-chronik""#]).says("log.dirs overrides it");
    Converted::with("log.dirs=/a\nmetadata.log.dir=/m")
        .has(&[r#"data-dir = "/m-chronik""#, r#""log.dirs" = "/a-chronik""#]);
    for lines in ["log.dirs=/", "log.dirs=data", "log.dirs=/a/b/..", "log.dirs=/a\nmetadata.log.dir=/a/m"] {
        assert_eq!(Converted::with(lines).gaps, ["data-dir"], "{lines}");
    }
    assert_eq!(Converted::with("log.dirs=/a,/a-chronik").gaps, ["log.dirs"]);
}

#[test]
fn values_mean_what_they_mean_in_kafka() {
    let retention = |lines| load(&Converted::with(lines).file).unwrap().broker.retention_ms();
    assert_eq!(retention("log.retention.ms=5\nlog.retention.minutes=1\nlog.retention.hours=${H}"), 5);
    assert_eq!(retention("log.retention.minutes=-7\nlog.retention.hours=1"), -1);
    Converted::with("log.message.timestamp.after.max.ms=1\nlog.message.timestamp.difference.max.ms=2")
        .has(&[r#""log.message.timestamp.after.max.ms" = 1"#, r#""log.message.timestamp.before.max.ms" = 2"#]);
    Converted::with("log.cleanup.policy=compact, delete").says("config set 'log.cleanup.policy=compact,delete'");
    Converted::with("unclean.leader.election.enable=TRUE").says("'unclean.leader.election.enable=true'");
    for lines in ["num.partitions=0", "num.partitions=3 # three", "num.partitions=${N}", "num.partitions='3'"] {
        assert_eq!(Converted::with(lines).gaps, ["num.partitions"], "{lines}");
    }
}

#[test]
fn every_known_setting_is_carried_over_or_listed() {
    for name in broker::names().filter(|name| {
        !name.contains("listener") && !["process.roles", "security.inter.broker.protocol"].contains(name)
    }) {
        let value = broker::setting(name).and_then(|setting| setting.default).unwrap_or("1");
        let converted = Converted::with(&format!("{name}={value}"));
        assert!(converted.file.contains(&format!("{name} (line 3)")), "{name}: {}", converted.file);
    }
}

#[test]
fn other_files_are_refused() {
    let why = |input: &[u8]| convert(input).expect_err("it is refused");
    assert!(why(b"").contains("no setting of a Kafka broker"));
    assert!(why(b"bootstrap.servers=a:1\nacks=all").contains("no setting of a Kafka broker"));
    assert!(why(b"\x7fELF\0\0\0a").contains("not text"));
    assert!(why(b"node.id=1\nlog.dirs=C:\\users").starts_with("line 2: "));
}

#[test]
fn only_socket_buffers_that_were_chosen_are_carried_over() {
    let converted = Converted::with("socket.send.buffer.bytes=102400\nsocket.receive.buffer.bytes=4194304");
    converted.has(&["\"socket.receive.buffer.bytes\" = 4194304"]).says("the kernel adapts the buffer");
}

#[test]
fn tiered_storage_keeps_its_retention_and_asks_for_a_store() {
    let converted = Converted::with("remote.log.storage.system.enable=true\nlog.local.retention.ms=-2\n");
    assert_eq!(converted.has(&["\"log.local.retention.ms\" = -2"]).gaps, ["remote-storage"]);
    assert!(Converted::with("remote.log.storage.system.enable=false\n").gaps.is_empty());
}

#[test]
fn share_groups_keep_their_settings_but_need_no_coordinator_of_their_own() {
    let converted = Converted::with("group.share.delivery.count.limit=3\nshare.coordinator.state.topic.min.isr=1\n");
    assert!(converted.settings().iter().any(|it| it.contains("group.share.delivery.count.limit") && it.contains('3')));
    converted.says("share.coordinator.state.topic.min.isr");
}

#[test]
fn listeners_on_loopback_are_judged_against_real_peers_and_not_against_the_example() {
    let two = "node.id=1\nlisteners=A://localhost:9092,B://localhost:9094\nlistener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT\n";
    assert_eq!(Converted::of(format!("{two}zookeeper.connect=z:2181\n")).gaps, ["peers", "bootstrap"]);
    let remote = "process.roles=broker,controller\ncontroller.quorum.voters=1@a:9192,2@b:9192,3@c:9192\n";
    let converted = Converted::of(format!("{two}{remote}"));
    assert!(converted.gaps.contains(&"advertised.listeners".to_owned()), "{}", converted.file);
    assert!(!converted.file.contains("advertised-addr") && !converted.file.contains("the default applies"));
}

#[test]
fn the_settings_that_kafka_4_4_has_added_are_dropped_with_their_reasons() {
    Converted::with("log.remote.copy.lag.ms=5\n").says("uploaded without a delay");
    Converted::with("errors.deadletterqueue.topic.name.prefix=x\n").says("no dead-letter topics");
    Converted::with("max.decompressed.message.bytes=1000\n").says("a record has no limit of its own");
    Converted::with("sasl.oauthbearer.allow.unverified.issuer=true\n").says("are always checked");
}

#[test]
fn a_dropped_setting_that_the_broker_would_refuse_gets_a_note() {
    Converted::with("cordoned.log.dirs=/l2\n").says("Check whether you depend on cordoned.log.dirs");
    let harmless = Converted::with("num.io.threads=4\nlog.segment.delete.delay.ms=60000\n");
    assert!(!harmless.file.contains("Check whether you depend"), "{}", harmless.file);
}
