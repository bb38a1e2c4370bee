//! Describes the load of a sweep, for the subtitles of plot and page.
//!
//! Invariants: a setting is named only if it applies to the mode.

use crate::options::{ClientKind, Compression, Mode, Options};
use units::thousands;

pub(super) fn settings(options: &Options) -> Vec<String> {
    let outstanding = thousands(options.concurrency());
    let load = || match options.rate {
        Some(rate) => ["open loop".to_owned(), format!("{rate} records/s")],
        None => ["closed loop".to_owned(), format!("{outstanding} outstanding")],
    };
    let mut all = match options.mode {
        Mode::Produce => [&["produce".to_owned()][..], &load(), &records(options)].concat(),
        Mode::EndToEnd => [&["end-to-end".to_owned()][..], &load(), &records(options)].concat(),
        Mode::Consume => vec!["consume".to_owned()],
        Mode::Commit => [&["commit".to_owned()][..], &load(), &[count(options.groups(), "group")]].concat(),
        Mode::Rebalance => vec!["rebalance".to_owned(), format!("{outstanding} members")],
    };
    all.push(match options.client {
        ClientKind::Raw => "client raw".to_owned(),
        ClientKind::Librdkafka => "client librdkafka".to_owned(),
    });
    all.extend(options.command_config.as_ref().map(ToString::to_string));
    all.extend((options.threads > 1).then(|| format!("{} threads", options.threads)));
    all.extend(options.partitions.map(|partitions| count(partitions.unsigned_abs().into(), "partition")));
    all.extend((options.replication_factor > 0).then(|| format!("replication factor {}", options.replication_factor)));
    all.push(match options.records {
        Some(records) => format!("{} a run", count(records, "record")),
        None if options.mode == Mode::Consume => format!("at most {} s a run", options.duration.as_secs_f64()),
        None => format!("{} s a run", options.duration.as_secs_f64()),
    });
    all
}

fn records(options: &Options) -> Vec<String> {
    let unusual = [
        (options.batch_records > 1, format!("{} records a batch", options.batch_records)),
        (options.linger_ms > 0.0, format!("linger {} ms", options.linger_ms)),
        (options.compression != Compression::None, options.compression.name().to_owned()),
        (options.idempotence, "idempotent".to_owned()),
    ];
    let unusual = unusual.into_iter().filter_map(|(applies, setting)| applies.then_some(setting));
    [format!("acks {}", options.acks), format!("{} B", options.message_size)].into_iter().chain(unusual).collect()
}

fn count(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", thousands(number), if number == 1 { "" } else { "s" })
}
