//! Describes the settings that were in effect, for the text of a run and for the subtitles of plot and page.
//!
//! Invariants: a setting is named only if it applies to the run.

use units::thousands;

use crate::options::{ClientKind, Compression, Mode, Options, Partitioner};

/// Returns descriptions of the run's settings, grouped under subjects such as "load" and "topic". The first subject is
/// always the load.
pub(crate) fn describe_by_subject(options: &Options) -> Vec<(&'static str, Vec<String>)> {
    let mut subjects = vec![("load", describe_load(options)), ("topic", describe_topic(options))];
    if options.produces() {
        subjects.extend([("records", describe_records(options)), ("producers", describe_producers(options))]);
    }
    subjects.extend(options.consumes().then(|| ("consumers", describe_consumers(options))));
    subjects.push(("properties", options.property.iter().map(ToString::to_string).collect()));
    subjects.retain(|(_, settings)| !settings.is_empty());
    subjects
}

fn describe_load(options: &Options) -> Vec<String> {
    let outstanding = thousands(options.concurrency());
    let pace = match options.rate() {
        Some(rate) => ["open loop".to_owned(), format!("{} records/s", (rate * 1e3).round() / 1e3)],
        None => ["closed loop".to_owned(), format!("{outstanding} outstanding")],
    };
    let mut all =
        Vec::from_iter(options.workload.as_ref().map(|name| match options.dropped_workload_settings.join(", ") {
            left_out if left_out.is_empty() => format!("workload {name}"),
            left_out => format!("workload {name} (without its {left_out})"),
        }));
    all.extend(match options.mode {
        Mode::Produce => [&["produce".to_owned()][..], &pace].concat(),
        Mode::EndToEnd => [&["end-to-end".to_owned()][..], &pace].concat(),
        Mode::Consume => vec!["consume".to_owned()],
        Mode::Commit => [&["commit".to_owned()][..], &pace, &[count_with_noun(options.groups(), "group")]].concat(),
        Mode::Rebalance => vec!["rebalance".to_owned(), format!("{outstanding} members")],
    });
    all.push(format!("client {}", options.client.name()));
    all.extend(options.command_config.as_ref().map(ToString::to_string));
    all.extend((options.threads > 1).then(|| count_with_noun(options.threads, "thread")));
    all.push(match options.records {
        Some(records) => format!("{} a run", count_with_noun(records, "record")),
        None if options.mode == Mode::Consume => format!("at most {} s a run", options.duration.as_secs_f64()),
        None => format!("{} s a run", options.duration.as_secs_f64()),
    });
    all
}

fn describe_topic(options: &Options) -> Vec<String> {
    let layout = [
        (options.topics > 1).then(|| count_with_noun(options.topics, "topic")),
        options.partitions.map(|partitions| count_with_noun(partitions.unsigned_abs(), "partition")),
        (options.replication_factor > 0).then(|| format!("replication factor {}", options.replication_factor)),
    ];
    layout.into_iter().flatten().chain(options.topic_config.iter().map(ToString::to_string)).collect()
}

fn describe_records(options: &Options) -> Vec<String> {
    let all = [
        Some(format!("{} B", options.message_size)),
        options.compressibility.map(|ratio| format!("compressibility {ratio}")),
        options
            .payload_file
            .as_ref()
            .map(|file| format!("{} from {file:?}", count_with_noun(file.value_count(), "value"))),
        options.keys.map(|keys| count_with_noun(keys, "key")),
        (options.key_skew > 0.0).then(|| format!("key skew {}", options.key_skew)),
        (options.partitioner == Partitioner::Sticky).then(|| "sticky partitioner".to_owned()),
    ];
    all.into_iter().flatten().collect()
}

fn describe_producers(options: &Options) -> Vec<String> {
    let is_raw = options.client == ClientKind::Raw;
    let all = [
        (options.producers() > 1 && !is_raw).then(|| count_with_noun(options.producers(), "producer")),
        Some(format!("acks {}", options.acks)),
        options.idempotence.then(|| "idempotent".to_owned()),
        (!is_raw).then(|| format!("linger {} ms", options.linger_ms)),
        options.batch_bytes.map(|bytes| format!("batches up to {} B", thousands(bytes))),
        (options.compression != Compression::None).then(|| options.compression.name().to_owned()),
        is_raw.then(|| format!("{} a batch", count_with_noun(options.batch_records, "record"))),
        is_raw.then(|| format!("up to {} a request", count_with_noun(options.partitions_per_request, "batch"))),
        is_raw.then(|| format!("{} a broker", count_with_noun(options.connections, "connection"))),
        options.in_flight.map(|requests| format!("{} in flight", count_with_noun(requests, "request"))),
    ];
    all.into_iter().flatten().collect()
}

fn describe_consumers(options: &Options) -> Vec<String> {
    let consumers = count_with_noun(options.consumers, "consumer");
    let all = [
        (options.mode == Mode::EndToEnd).then(|| match options.groups {
            Some(groups) => format!("{} of {consumers}", count_with_noun(groups, "group")),
            None => format!("{consumers} without a group"),
        }),
        options.has_consuming_groups().then(|| match options.commit_interval() {
            interval if interval.is_zero() => "commits after every poll".to_owned(),
            interval => format!("commits every {} s", interval.as_secs_f64()),
        }),
        options.backlog.map(|bytes| format!("a backlog of {} for {consumers}", units::size(bytes))),
        Some(if options.fetch_sessions() { "fetch sessions" } else { "no fetch sessions" }.to_owned()),
    ];
    all.into_iter().flatten().collect()
}

fn count_with_noun(number: impl Into<u64>, noun: &str) -> String {
    units::count(thousands(number.into()), noun)
}
