//! What the command line accepts and refuses.

use anyhow::Result;

use super::help::SUMMARY;
use super::*;

pub(crate) fn parse(arguments: &str) -> Result<Options> {
    let all = ["chronik-bench", "-b", "localhost:9092"].into_iter().chain(arguments.split_whitespace());
    let options = Options::from_arguments(&Vec::from_iter(all.map(str::to_owned)))?;
    options.check()?;
    Ok(options)
}

fn parse_file(content: impl AsRef<[u8]>) -> Result<Options> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    parse(&format!("--workload {}", file.path().display()))
}

#[test]
fn the_documented_command_line_works_as_written() {
    let options = parse("--duration 30s --concurrency 128 --message-size 256").unwrap();
    assert_eq!((options.mode, options.client, options.acks), (Mode::Produce, ClientKind::Librdkafka, Acks::All));
    assert_eq!((options.concurrency(), options.rate, options.linger_ms), (128, None, 0.0));
    assert_eq!((options.duration, options.warm_up()), (Duration::from_secs(30), Duration::from_secs(2)));
}

#[test]
fn a_sweep_that_writes_and_then_reads_takes_the_flags_of_producers() {
    parse("--sweep mode=produce,consume --compression lz4 --concurrency 9 --mode=consume").unwrap();
}

#[test]
fn a_duration_overrides_the_records_of_a_workload() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "records = 5").unwrap();
    assert_eq!(parse(&format!("--workload {} --duration 30s", file.path().display())).unwrap().records, None);
}

#[test]
fn a_flag_that_would_do_nothing_is_refused() {
    for wrong in [
        "--probe",
        "--connections 4",
        "--batch-records 10",
        "--client raw --compression zstd",
        "--client raw --linger-ms 5",
        "--client raw --idempotence",
        "--client raw --property a=b",
        "--client raw --mode consume",
        "--client raw --mode end-to-end",
        "--client raw --probe --concurrency 2",
        "--mode consume --rate 5",
        "--mode consume --audit",
        "--mode commit",
        "--mode commit --client raw --rate 5",
        "--mode commit --client raw --connections 4",
        "--mode rebalance --client raw --concurrency 1",
        "--mode rebalance --client raw --groups 5",
        "--groups 5",
        "--audit --acks 0",
        "--audit --message-size 8",
        "--idempotence --acks 1",
        "--concurrency 0",
        "--rate 5 --concurrency 5",
        "--svg a.svg",
        "--topic a --topic b",
        "--topic a,b",
        "--records 5 --sweep duration=5s,9s --duration=5s",
        "--threads 4 --concurrency 2",
        "--threads 2 --producers 3",
        "--mode consume --compression zstd",
        "--mode consume --property retries=1",
        "--mode consume --property acks=1",
        "--property fetch.min.bytes=5",
        "--property transactional.id=a",
        "--property no.such=1",
        "--property linger.ms=100 --linger-ms 5",
        "--client java-like --property client.id=a",
        "--client raw --keys 5",
        "--key-skew 1",
        "--keys 5 --partitioner sticky",
        "--consumers 2",
        "--mode end-to-end --commit-interval 1s",
        "--mode end-to-end --fetch-sessions",
        "--mode end-to-end --consumers 3 --partitions 2",
        "--rate 10k",
        "--rate NaN",
        "--broker-hardware fast",
        "--target a=localhost:9092",
    ] {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_later_flag_overrides_an_earlier_one() {
    assert_eq!(parse("--concurrency 8 --concurrency=64").unwrap().concurrency(), 64);
    assert!(!parse("--idempotence --idempotence=false").unwrap().idempotence);
    assert!(parse("--idempotence").unwrap().idempotence);
    assert_eq!(parse("--duration 5s --records 7").unwrap().records, Some(7));
}

#[test]
fn in_flight_requests_set_the_concurrency_of_the_raw_client() {
    let options = parse("--client raw --connections 4 --in-flight 5 --batch-records 100").unwrap();
    assert_eq!(options.concurrency(), 2000);
    assert_eq!(parse("--client raw").unwrap().concurrency(), CONCURRENCY_DEFAULT);
    assert_eq!(parse("--acks -1").unwrap().acks, Acks::All);
}

#[test]
fn the_summary_fits_a_screen_and_names_only_real_flags() {
    assert!(SUMMARY.lines().count() < 24 && SUMMARY.lines().all(|line| line.len() <= 80));
    let command = <Options as clap::CommandFactory>::command();
    for flag in SUMMARY.split_whitespace().filter_map(|word| word.strip_prefix("--")) {
        assert!(command.get_arguments().any(|known| known.get_long() == Some(flag)), "{flag}");
    }
}

#[test]
fn a_property_that_stands_for_a_flag_is_reported_as_that_flag() {
    let options = parse("--property acks=1 --property queue.buffering.max.ms=100 --acks 1").unwrap();
    assert_eq!((options.acks, options.linger_ms), (Acks::Leader, 100.0));
    assert_eq!(parse("--property message.timeout.ms=1500").unwrap().timeout, Duration::from_millis(1500));
    assert!(parse("--property message.timeout.ms=0").unwrap().timeout > Duration::from_secs(86_400));
}

#[test]
fn units_are_those_of_the_command() {
    let options = parse("--rate 10MB/s --message-size 1kB --batch-bytes 16k --topic-config retention.ms=1h").unwrap();
    assert_eq!((options.rate(), options.batch_bytes), (Some(10_000.0), Some(16_384)));
    assert_eq!(options.topic_config[0].value, "3600000");
    assert_eq!(serde_json::to_value(&options).unwrap()["rate"], 10_000.0);
}

#[test]
fn every_workload_of_the_folder_is_built_in_and_valid() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../benches")).unwrap();
    let files = Vec::from_iter(folder.map(|file| file.unwrap().file_name().into_string().unwrap()));
    let names = Vec::from_iter(files.iter().filter_map(|file| file.strip_suffix(".toml")));
    assert_eq!(names.len(), workload::BUILT_IN.len());
    for name in names {
        assert!(parse(&format!("--workload {name}")).unwrap().dropped_workload_settings.is_empty(), "{name}");
    }
}

#[test]
fn flags_override_a_workload_and_the_result_names_what_they_left_out() {
    let options = parse("--workload latency --concurrency 5 --mode produce --partitions 3").unwrap();
    assert_eq!((options.rate(), options.groups, options.partitions), (None, None, Some(3)));
    assert_eq!(options.dropped_workload_settings, ["rate", "commit-interval", "groups"]);
    assert_eq!(parse("--workload keyed --client librdkafka --property linger.ms=7").unwrap().linger_ms, 7.0);
}

#[test]
fn a_topic_is_temporary_only_if_no_later_run_can_want_it() {
    let is_temporary = |arguments| parse(arguments).unwrap().temporary_topic;
    assert!(is_temporary("--workload keyed") && is_temporary("--topic a --sweep replication-factor=1,3"));
    assert!(!is_temporary("") && !is_temporary("--workload keyed --topic a") && !is_temporary("--sweep rate=1,2"));
}

#[test]
fn a_workload_is_read_as_people_save_it() {
    let text = "\u{feff}message_size = '1 KiB'\r\naudit = true\r\n[topic-config]\r\nmin.insync.replicas = 2\r\n\
                [property]\r\n\"linger.ms\" = 7";
    for bytes in [text.into(), Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))] {
        let options = parse_file(bytes).unwrap();
        assert_eq!((options.message_size.min, options.audit, options.linger_ms), (1024, true, 7.0));
        assert_eq!(options.topic_config[0].to_string(), "min.insync.replicas=2");
    }
}

#[test]
fn a_bad_workload_gets_an_error_with_its_line() {
    for (rest, expected) in [
        ("rate = 10MB/s", "line 3: "),
        (
            "partitons = 3",
            "line 3: there is no setting \"partitons\"; the keys are the flags of --help, such as --partitions",
        ),
        ("compression = 'brotli'", "line 3: compression: invalid value"),
        ("keys = [1, 2]", "line 3: give one number"),
        ("key-skew = 1", "line 3: --key-skew would have no effect"),
        ("rate = 1\nconcurrency = 1", "line 4: the argument '--concurrency"),
        ("linger-ms = 1\nlinger_ms = 2", "line 4: line 3 sets linger-ms too"),
        ("[property]\nretries = 1\nzzz = 1", "line 5: --property zzz is refused"),
        ("bootstrap-server = 'a:1'", "line 3: bootstrap-server is no part of a load"),
        ("profile = 'production'", "line 3: profile is no part of a load"),
        ("delete-topic = true", "line 3: delete-topic is no part of a load"),
        ("[property]\nplugin.library.paths = 'a.so'", "line 4: plugin.library.paths is no part of a load"),
        ("property = ['security.protocol=plaintext']", "line 3: security.protocol is no part of a load"),
        ("json = 'a'", "line 3: json is no part of a load"),
    ] {
        let error = parse_file(format!("# A comment\nseed = 2\n{rest}")).unwrap_err().to_string();
        assert!(error.contains(expected), "{rest}: {error}");
    }
}
