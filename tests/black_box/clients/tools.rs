//! Kafka's admin tools: topics, configs, offsets, deletion of records, and information about the broker.

use crate::support::clients::{Output, kafka_tool, run, run_tool, succeed};
use crate::support::load::{LIMIT, Record, offsets, produce};
use crate::support::{fresh_name, shared};

const CONFIGS: &str = "ConfigCommand";

fn refusal(class: &str, bootstrap: &str, arguments: &str) -> Output {
    let output = run(&mut kafka_tool(class, &format!("--bootstrap-server {bootstrap} {arguments}")), b"", 3 * LIMIT);
    assert!(!output.status.success(), "{}", output.stdout);
    output
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_topics_creates_describes_grows_and_deletes() {
    let (bootstrap, topic) = (shared::bootstrap(), fresh_name("topics"));
    let run = |arguments: &str| run_tool("TopicCommand", &bootstrap, arguments);
    run(&format!("--create --topic {topic} --partitions 3 --config retention.ms=3600000"));
    let described = run(&format!("--describe --topic {topic}"));
    assert!(described.contains("PartitionCount: 3") && described.contains("retention.ms=3600000"), "{described}");
    let rows: Vec<&str> = described.lines().filter(|line| line.contains("Partition: ")).collect();
    assert_eq!(rows.len(), 3);
    for row in rows {
        let fields: Vec<&str> = row.split('\t').map(str::trim).collect();
        let after = |name: &str| fields.iter().find_map(|field| field.strip_prefix(name)).map(str::trim);
        assert_eq!(after("Leader:"), after("Isr:"), "{row}");
        assert_eq!(after("Replicas:"), after("Isr:"), "{row}");
    }
    run(&format!("--alter --topic {topic} --partitions 5"));
    assert!(run(&format!("--describe --topic {topic}")).contains("PartitionCount: 5"));
    run(&format!("--delete --topic {topic}"));
    assert!(!run("--list").lines().any(|name| name == topic));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_topics_shows_why_a_request_was_refused() {
    let (bootstrap, topic) = shared::new_topic("wrong", 1, &[]);
    let refused = |arguments: &str| {
        let Output { stdout, stderr, .. } = refusal("TopicCommand", &bootstrap, arguments);
        stdout + &stderr
    };
    assert!(refused(&format!("--create --topic {topic}")).contains("already exists"));
    assert!(refused("--create --topic b --replication-factor 7").contains("InvalidReplicationFactor"));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_configs_alters_and_describes_a_topic() {
    let (bootstrap, topic) = shared::new_topic("configs", 1, &[]);
    let entity = format!("--entity-type topics --entity-name {topic}");
    let run = |arguments: &str| run_tool(CONFIGS, &bootstrap, &format!("{entity} {arguments}"));
    run("--alter --add-config retention.ms=7200000,max.message.bytes=2097152");
    let described = run("--describe");
    assert!(
        described.contains("retention.ms=7200000") && described.contains("max.message.bytes=2097152"),
        "{described}"
    );
    run("--alter --delete-config retention.ms");
    let described = run("--describe");
    assert!(
        !described.contains("retention.ms=7200000") && described.contains("max.message.bytes=2097152"),
        "{described}"
    );
    let refused = refusal(CONFIGS, &bootstrap, &format!("{entity} --alter --add-config retention.ms=soon"));
    assert!(refused.stderr.contains("retention.ms"), "{}{}", refused.stdout, refused.stderr);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_configs_describes_the_broker() {
    let bootstrap = shared::bootstrap();
    let described = run_tool(CONFIGS, &bootstrap, "--entity-type brokers --entity-name 1 --describe --all");
    assert!(described.contains("auto.create.topics.enable=true"), "{described}");
    assert!(described.contains("log.segment.bytes=1073741824"), "{described}");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_get_offsets_and_kafka_delete_records_agree() {
    let (bootstrap, topic) = shared::new_topic("offsets", 2, &[]);
    let record = |timestamp_ms| Record { timestamp_ms: Some(timestamp_ms), ..Record::of("x") };
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970").as_millis();
    let now = i64::try_from(now).expect("before the year 292 million");
    let records: Vec<Record> = [3000, 1000, 2000].map(|ago| record(now - ago)).to_vec();
    produce(&bootstrap, &topic, 0, &[("linger.ms", "0")], &records);
    let run = |time: &str| {
        let found = run_tool("GetOffsetShell", &bootstrap, &format!("--topic {topic} --time {time}"));
        let mut lines: Vec<String> = found.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(run("latest"), [format!("{topic}:0:3"), format!("{topic}:1:0")]);
    // The newest timestamp is in the middle; the empty partition has none.
    assert_eq!(run("max-timestamp")[0], format!("{topic}:0:1"));
    let plan = tempfile::NamedTempFile::new().expect("a file");
    let wanted = format!(r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":0,"offset":2}}]}}"#);
    std::fs::write(plan.path(), wanted).expect("written");
    let arguments = format!("--bootstrap-server {bootstrap} --offset-json-file");
    succeed(kafka_tool("DeleteRecordsCommand", &arguments).arg(plan.path()));
    assert_eq!(run("earliest"), [format!("{topic}:0:2"), format!("{topic}:1:0")]);
    assert_eq!(offsets(&bootstrap, &topic, 0), (2, 3));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_tools_show_api_versions_cluster_id_and_endpoints() {
    let bootstrap = shared::bootstrap();
    let versions = run_tool("BrokerApiVersionsCommand", &bootstrap, "");
    for api in
        ["Produce(0):", "Fetch(1):", "ListOffsets(2):", "Metadata(3):", "ApiVersions(18):", "InitProducerId(22):"]
    {
        let line = versions
            .lines()
            .find(|line| line.trim_start().starts_with(api))
            .unwrap_or_else(|| panic!("{api}\n{versions}"));
        assert!(!line.contains("UNSUPPORTED") && line.contains("usable"), "{line}");
    }
    let id = succeed(kafka_tool("ClusterTool", "cluster-id").args(["--bootstrap-server", &bootstrap]));
    assert!(id.contains("Cluster ID: "), "{id}");
    let endpoints = succeed(kafka_tool("ClusterTool", "list-endpoints").args(["--bootstrap-server", &bootstrap]));
    assert!(endpoints.contains("127.0.0.1") || endpoints.contains("localhost"), "{endpoints}");
}
