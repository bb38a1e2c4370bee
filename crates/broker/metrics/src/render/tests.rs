//! Parses the rendered text with a strict reader of Prometheus' format.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::BrokerId;
use runtime::Rt;

use super::*;
use crate::PartitionMetrics;
use crate::tables;

/// Maps a name and its labels, as written, to the value.
type Samples = BTreeMap<String, BTreeMap<String, f64>>;

/// Parses a page and checks its format: each family has one help line and one type line, followed by all its samples;
/// names and labels are valid; no series occurs twice.
fn parse(text: &str) -> (BTreeMap<String, String>, Samples) {
    let mut types = BTreeMap::new();
    let mut samples = Samples::new();
    let mut helped = BTreeSet::new();
    let mut family = String::new();
    assert!(text.ends_with('\n'));
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').expect("a help text");
            assert!(!help.trim().is_empty() && helped.insert(name.to_owned()), "{line}");
            family = name.into();
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').expect("a type");
            assert_eq!(name, family);
            assert!(types.insert(name.to_owned(), kind.to_owned()).is_none(), "{line}");
        } else {
            let (series, value) = line.rsplit_once(' ').expect("a value");
            let (name, labels) = series
                .split_once('{')
                .map_or((series, ""), |(name, rest)| (name, rest.strip_suffix('}').expect("labels end with a brace")));
            check_name(name);
            check_labels(labels);
            let base = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix));
            let is_histogram = types[&family] == "histogram";
            assert_eq!(base.filter(|_| is_histogram).unwrap_or(name), family, "{line}");
            let value = value.parse().expect("a number");
            assert!(samples.entry(name.into()).or_default().insert(labels.into(), value).is_none(), "twice: {line}");
        }
    }
    (types, samples)
}

fn check_name(name: &str) {
    assert!(name.starts_with("chronik_"), "{name}");
    assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'), "{name}");
}

fn check_labels(labels: &str) {
    let mut rest = labels;
    while !rest.is_empty() {
        let (name, after) = rest.split_once("=\"").expect("a label has a value");
        assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'), "{labels}");
        let mut end = 0;
        while !after[end..].starts_with('"') {
            end += if after[end..].starts_with('\\') { 2 } else { 1 };
        }
        rest = &after[end + 1..];
        rest = rest.strip_prefix(',').unwrap_or(rest);
    }
}

fn busy() -> Arc<Metrics> {
    let metrics = Arc::new(Metrics::new(2));
    for (number, shard) in metrics.shards.iter().enumerate() {
        shard.requests(0);
        shard.requests(18);
        shard.error(3);
        shard.request_time.observe(3, Duration::from_micros(40 + 30 * number as u64));
        shard.cycle(Duration::from_micros(300), 2, 70_000, number == 0);
        shard.stage_queue(Duration::from_micros(5));
        shard.connection_opened();
        let partition = PartitionMetrics::new("odd\"topic\\".into(), i32::try_from(number).expect("small"));
        partition.counters.records_in.add(10);
        partition.counters.log_end_offset.set(7);
        partition.counters.high_watermark.set(7);
        partition.import.update(true, 0);
        partition.tier.is_tiered.set(1);
        partition.tier.backlog.set(30);
        partition.leader.set_isr(2 - number, 3, true, number == 1);
        partition.leader.set_failover_loss(4, Some(Rt::Ring.now()));
        partition.leader.set_follower(0, BrokerId(2), 5, None);
        partition.leader.set_follower(1, BrokerId(3), 40, Some(Rt::Ring.now()));
        shard.partitions.put(vec![Arc::new(partition)]);
        shard.queues.put(vec![queue("q", 0)]);
    }
    metrics.metadata.raft_leader_count.set([(1, 2)]);
    metrics.metadata.raft_commit_latency.observe(Duration::from_millis(2));
    metrics.process.set_state(State::Ready);
    metrics
}

#[test]
fn the_text_is_prometheus_own_format() {
    for with_partitions in [false, true] {
        let mut renderer = Renderer::new(busy(), with_partitions, usize::MAX);
        let (types, samples) = parse(&renderer.render());
        assert_eq!(types["chronik_raft_commit_latency_ms"], "histogram");
        assert_eq!(types["chronik_requests_total"], "counter");
        assert_eq!(samples["chronik_ready"][""], 1.0);
        assert_eq!(samples["chronik_raft_leader_count"]["node_id=\"1\""], 2.0);
        let again = parse(&renderer.render()).1;
        assert_eq!(again["chronik_topic_in_records_total"], samples["chronik_topic_in_records_total"]);
    }
}

#[test]
fn counters_are_added_up_and_gauges_are_shown_by_shard() {
    let (_, samples) = parse(&Renderer::new(busy(), false, usize::MAX).render());
    assert_eq!(samples["chronik_requests_total"]["api=\"Produce\""], 2.0);
    assert_eq!(samples["chronik_errors_total"]["code=\"3\",error=\"UNKNOWN_TOPIC_OR_PARTITION\""], 2.0);
    assert_eq!(samples["chronik_flush_turns_total"]["by=\"files\""], 1.0);
    assert_eq!(samples["chronik_connections_open"].len(), 2);
    assert_eq!(samples["chronik_connections_open"]["shard=\"1\""], 1.0);
}

#[test]
fn buckets_add_up_to_the_count() {
    let (types, samples) = parse(&Renderer::new(busy(), false, usize::MAX).render());
    let histograms = types.iter().filter(|(_, kind)| *kind == "histogram").map(|(name, _)| name);
    for name in histograms {
        for (labels, count) in &samples[&format!("{name}_count")] {
            let is_of = |series: &&String| series.starts_with(labels.as_str());
            let buckets = &samples[&format!("{name}_bucket")];
            let infinite = buckets.iter().find(|(series, _)| is_of(series) && series.contains("+Inf"));
            assert_eq!(infinite.map(|(_, value)| value), Some(count), "{name}");
        }
    }
    let up_to = |seconds| samples["chronik_request_seconds_bucket"][&format!("api=\"Metadata\",le=\"{seconds}\"")];
    assert_eq!(["0.000032", "0.000064", "0.000128"].map(up_to), [0.0, 1.0, 2.0]);
    let cycles = &samples["chronik_flush_turn_bytes_bucket"];
    assert_eq!((cycles["le=\"65536\""], cycles["le=\"98304\""]), (0.0, 2.0));
    assert_eq!(samples["chronik_flush_turn_bytes_sum"][""], 140_000.0);
    assert!((samples["chronik_flush_turn_ms_sum"][""] - 0.6).abs() < 1e-9);
}

#[test]
fn topics_have_totals_and_partitions_are_shown_if_asked() {
    let (types, samples) = parse(&Renderer::new(busy(), false, usize::MAX).render());
    assert_eq!(samples["chronik_topic_in_records_total"]["topic=\"odd\\\"topic\\\\\""], 20.0);
    assert!(!types.contains_key("chronik_partition_log_end_offset"));
    let (_, samples) = parse(&Renderer::new(busy(), true, usize::MAX).render());
    assert_eq!(samples["chronik_partition_log_end_offset"].len(), 2);
}

#[test]
fn only_tiered_topics_have_the_metrics_of_the_store() {
    let mut renderer = Renderer::new(busy(), false, usize::MAX);
    assert_eq!(Vec::from_iter(parse(&renderer.render()).1["chronik_topic_remote_backlog_bytes"].values()), [&60.0]);
    renderer.lists().partitions().for_each(|partition| partition.tier.is_tiered.set(0));
    assert!(!renderer.render().contains("_remote_"));
}

#[test]
fn replica_metrics_are_shown_by_the_leader_only() {
    let metrics = busy();
    let (types, samples) = parse(&Renderer::new(metrics.clone(), false, usize::MAX).render());
    assert!(!types.contains_key("chronik_raft_isr_size"));
    assert_eq!(samples["chronik_led_partitions"][""], 2.0);
    assert_eq!(samples["chronik_under_replicated_partitions"][""], 2.0);
    assert_eq!(samples["chronik_under_min_isr_partitions"][""], 1.0);
    let metrics = busy();
    let mut renderer = Renderer::new(metrics.clone(), true, usize::MAX);
    let (_, samples) = parse(&renderer.render());
    let topic = r#"topic="odd\"topic\\""#;
    let of = |labels: &str| format!("{topic}{labels}");
    assert_eq!(samples["chronik_topic_follower_lag_entries"][&of("")], 90.0);
    assert_eq!(samples["chronik_topic_under_replicated_partitions"][&of("")], 2.0);
    assert_eq!(samples["chronik_raft_isr_size"][&of(",partition=\"1\"")], 1.0);
    let third = ",partition=\"0\",follower_id=\"3\"";
    assert_eq!(samples["chronik_raft_follower_lag_entries"][&of(third)], 40.0);
    assert_eq!(samples["chronik_raft_follower_lag_ms"].len(), 4);
    let one_label = r#"partition="odd\"topic\\-0",follower_id="3""#;
    assert_eq!(samples["chronik_raft_follower_lag"][one_label], 40.0);
    renderer.lists().partitions().next().expect("there are two").leader.end_leadership();
    let (_, samples) = parse(&renderer.render());
    assert_eq!(samples["chronik_raft_isr_size"].len(), 1);
    assert_eq!(samples["chronik_partition_log_end_offset"].len(), 1, "what is led elsewhere is shown there");
    assert_eq!(samples["chronik_topic_in_records_total"][&of("")], 20.0);
}

#[test]
fn exactly_the_documented_metrics_are_rendered() {
    let (types, _) = parse(&with_groups(Renderer::new(busy(), true, usize::MAX), [group("g", "t", 1, Some((4, 9)))]));
    let documented: BTreeSet<String> =
        tables().iter().flat_map(|(_, _, rows)| rows.iter().map(|metric| metric.family().to_owned())).collect();
    assert_eq!(types.into_keys().collect::<BTreeSet<_>>(), documented);
}

#[test]
fn a_broker_that_has_done_nothing_shows_its_families() {
    let (types, samples) = parse(&Renderer::new(Arc::new(Metrics::new(1)), false, usize::MAX).render());
    assert!(types.contains_key("chronik_errors_total"));
    assert_eq!(samples["chronik_ready"][""], 0.0);
    assert_eq!(samples["chronik_raft_commit_latency_ms_count"][""], 0.0);
}

fn group(id: &str, topic: &str, partitions: i32, lag: crate::LagFigures) -> crate::GroupFigures {
    let offset = |partition| crate::OffsetFigures { topic: topic.into(), partition, committed: Some(5), lag };
    let (topics, offsets) = (vec![(topic.into(), lag)], (0..partitions).map(offset).collect());
    crate::GroupFigures { id: id.into(), commit_age_seconds: Some(1), topics, offsets, ..Default::default() }
}

fn with_groups(mut renderer: Renderer, groups: impl IntoIterator<Item = crate::GroupFigures>) -> String {
    renderer.groups.extend(groups);
    renderer.render()
}

#[test]
fn a_groups_lag_is_shown_where_it_is_known() {
    let groups = || [group("g", "t", 1, Some((4, 9))), group("h", "t", 1, None)];
    let (types, _) = parse(&with_groups(Renderer::new(busy(), false, usize::MAX), groups()));
    assert!(types.contains_key("chronik_group_lag") && !types.contains_key("chronik_group_committed_offset"));
    let (_, samples) = parse(&with_groups(Renderer::new(busy(), true, usize::MAX), groups()));
    assert_eq!(samples["chronik_group_committed_offset"][r#"group="h",topic="t",partition="0""#], 5.0);
    for (name, value) in [("lag", 4.0), ("partition_lag", 4.0), ("lag_seconds", 9.0), ("partition_lag_seconds", 9.0)] {
        assert_eq!(Vec::from_iter(samples[&format!("chronik_group_{name}")].values()), [&value]);
    }
}

#[test]
fn the_groups_with_the_most_lag_are_shown_if_there_are_too_many() {
    let groups =
        (0..10_000).map(|number| group(&format!("{number:06}"), "t", 10, Some((i64::from(number == 9_000), 0))));
    let text = with_groups(Renderer::new(busy(), true, usize::MAX), groups);
    assert!(text.len() < 2 << 20, "{} bytes", text.len());
    let (_, samples) = parse(&text);
    assert_eq!(samples["chronik_groups"]["state=\"Empty\""], 10_000.0);
    assert_eq!(samples["chronik_group_members"].len(), crate::limits::GROUPS_SHOWN_MAX);
    assert_eq!(samples["chronik_group_members"]["group=\"009000\""], 0.0);
}

#[test]
fn a_page_keeps_to_its_size_and_still_shows_the_lag_of_groups_with_long_ids() {
    const PAGE_BYTES: usize = 400_000;
    let metrics = Arc::new(Metrics::new(1));
    let topic = |number| Arc::<str>::from(format!("{number:0>200}"));
    metrics.shards[0]
        .partitions
        .put((0..1_000).map(|number| Arc::new(PartitionMetrics::new(topic(number), 0))).collect());
    let groups = (0..20).map(|number| group(&format!("{number:\">15000}"), &topic(0), 50, Some((1, 1))));
    let text = with_groups(Renderer::new(metrics, true, PAGE_BYTES), groups);
    let (_, samples) = parse(&text);
    let sample_bytes: usize = text.lines().filter(|line| !line.starts_with('#')).map(|line| line.len() + 1).sum();
    assert!((PAGE_BYTES..PAGE_BYTES + 2_000).contains(&sample_bytes), "{sample_bytes}");
    assert_eq!(samples["chronik_group_lag"].len(), 20);
    assert_eq!(samples["chronik_groups"]["state=\"Empty\""], 20.0);
    assert!(samples["chronik_metrics_omitted_series"][""] > 1_000.0);
}

fn queue(group_id: &str, given_up: i64) -> crate::QueueFigures {
    let counts = crate::QueueCounts { given_up, ..Default::default() };
    crate::QueueFigures { group_id: group_id.into(), topic: "t".into(), counts }
}

#[test]
fn a_share_group_that_gives_up_records_is_shown_among_too_many() {
    let (metrics, sound) = (busy(), (0..2_000).map(|number| queue(&format!("{number:0>300}"), 0)));
    metrics.shards[1].queues.put(sound.chain([queue("z\"\n", 3)]).collect());
    let (_, samples) = parse(&Renderer::new(metrics, false, usize::MAX).render());
    let given_up = &samples["chronik_group_records_given_up_total"];
    assert_eq!(given_up.len(), crate::limits::QUEUES_SHOWN_MAX);
    assert_eq!(given_up[r#"group="z\"\n",topic="t",shard="1""#], 3.0);
}
