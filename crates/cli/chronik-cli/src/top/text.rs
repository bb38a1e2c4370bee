//! Formats the tables of `chronik top`, in full or fitted to a screen. This module does no I/O.

use extensions::load::{Busiest, ClientRates, Order, Selection, ShardRates, TopicRates, Usage};
use operator::table::{or_dash, printable};
use units::{count, size, thousands};

use super::gather::ClusterLoad;
use crate::terminal::table;

/// The shortest length to which a name is abbreviated. A table that is still too wide loses its last columns.
const SHORTENED_NAME_CHARS_MIN: usize = 16;
/// The screen shows at most one warning about the brokers' load per this many lines of its height, so that the warnings
/// leave room for the tables.
const SCREEN_LINES_PER_WARNING: usize = 20;

pub(super) fn full_tables(load: &ClusterLoad) -> String {
    format_tables(load, usize::MAX)
}

/// Formats the tables for a screen. The least busy rows are dropped until the text fits and leaves a line for the
/// cursor.
pub(super) fn fitted_to_screen(mut load: ClusterLoad, order: Order, width: usize, height: usize) -> String {
    let mut text = String::new();
    load.busiest.troubles.truncate(height / SCREEN_LINES_PER_WARNING);
    for rows in (1..=height).rev() {
        load.busiest = load.busiest.select(Selection { order, rows });
        text = format_tables(&load, width - 1);
        if text.lines().map(|line| line.chars().count() / width + 1).sum::<usize>() < height {
            break;
        }
    }
    text
}

fn format_tables(ClusterLoad { brokers, missing, busiest }: &ClusterLoad, width: usize) -> String {
    let mut head =
        format!("{}, rates per second over the last {:.0} s\n", count(brokers.len(), "broker"), busiest.period_seconds);
    head.extend(missing.iter().map(|broker| printable(&broker.describe()) + "\n"));
    head.extend(busiest.troubles.iter().map(|it| wrapped("", &it.what, width) + &wrapped("  ", &it.remedy, width)));
    let clients = table_within_width(width, |name_chars_max| clients_table(busiest, name_chars_max));
    let topics = table_within_width(width, |name_chars_max| topics_table(&busiest.topics, name_chars_max));
    [head, clients, topics, table_within_width(width, |_| shards_table(&busiest.shards))].join("\n")
}

/// Breaks a sentence into lines between its words.
fn wrapped(indent: &str, sentence: &str, width: usize) -> String {
    let mut lines = Vec::<String>::new();
    for word in printable(sentence).split(' ') {
        match lines.last_mut().filter(|line| line.chars().count() + word.chars().count() < width) {
            Some(line) => line.extend([" ", word]),
            None => lines.push([indent, word].concat()),
        }
    }
    lines.join("\n") + "\n"
}

/// Formats a table with ever shorter names until it fits into `width`. The argument of `format_table` is the most
/// characters that a name may have.
fn table_within_width(width: usize, format_table: impl Fn(usize) -> String) -> String {
    let mut attempts = (SHORTENED_NAME_CHARS_MIN..=width).rev().step_by(4).map(&format_table);
    let fitting = attempts.find(|text| text.lines().all(|line| line.chars().count() <= width));
    fitting.unwrap_or_else(|| without_last_columns(&format_table(SHORTENED_NAME_CHARS_MIN), width))
}

/// Drops the columns that do not fit into `width`. No column is cut in the middle, because a part of a number would be
/// misread.
fn without_last_columns(table: &str, width: usize) -> String {
    let head = table.lines().next().unwrap_or_default().as_bytes();
    let end = head.windows(2).take(width + 1).rposition(|pair| pair[0] == b' ' && pair[1] != b' ');
    table.lines().flat_map(|line| line.chars().take(end.unwrap_or(width)).chain(['\n'])).collect()
}

/// Abbreviates a name by replacing its middle with `…`. The end stays, because the client ids of one application often
/// differ only there.
fn shortened(name: &str, chars_max: usize) -> String {
    let mut chars = Vec::from_iter(printable(name).chars());
    if chars.len() > chars_max {
        chars.splice(chars_max / 2..=chars.len() - chars_max.div_ceil(2), ['…']);
    }
    String::from_iter(chars)
}

fn clients_table(busiest: &Busiest, name_chars_max: usize) -> String {
    let row = |id: &str, user: Option<&str>, address, usage: &Usage| {
        [
            shortened(if id.is_empty() { "(no id)" } else { id }, name_chars_max),
            or_dash(user.map(|user| shortened(user, name_chars_max))),
            or_dash(address),
            format_bytes(usage.produced_bytes),
            format_bytes(usage.consumed_bytes),
            or_dash((usage.throttled_seconds > 0.0).then(|| format_number(usage.throttled_seconds * 1e3) + " ms")),
            or_dash(usage.mean_batch_bytes().map(format_bytes)),
            format_number(usage.produced_records + usage.consumed_records),
            format_number(usage.requests),
        ]
    };
    let rows = busiest.clients.iter().map(|ClientRates { client, usage }| {
        row(client.client_id.as_deref().unwrap_or("(other ids)"), client.user.as_deref(), Some(client.address), usage)
    });
    let others = &busiest.other_clients;
    let others = (*others != Usage::default()).then(|| row("(all others)", None, None, others));
    let head = ["CLIENT", "USER", "ADDRESS", "PRODUCED", "CONSUMED", "THROTTLED", "BATCH", "RECORDS", "REQUESTS"];
    table(head, rows.chain(others))
}

fn topics_table(topics: &[TopicRates], name_chars_max: usize) -> String {
    let rows = topics.iter().map(|it| {
        [
            shortened(&it.topic, name_chars_max),
            format_bytes(it.produced_bytes),
            format_bytes(it.consumed_bytes),
            format_number(it.produced_records),
        ]
    });
    table(["TOPIC", "PRODUCED", "CONSUMED", "NEW-RECORDS"], rows)
}

fn shards_table(shards: &[ShardRates]) -> String {
    let percent = |share: f64| format!("{:.0} %", share * 100.0);
    let rows = shards.iter().map(|it| {
        [
            it.broker.to_string(),
            it.shard.to_string(),
            percent(it.working_fraction),
            or_dash(it.cpu_wait_fraction.map(percent)),
            thousands(it.connections),
            format_bytes(it.produced_bytes),
            format_bytes(it.consumed_bytes),
            or_dash(it.produce_p99_ms.map(|ms| format!("<= {} ms", format_number(ms.max(0.1))))),
        ]
    });
    table(["BROKER", "SHARD", "LOAD", "CPU-WAIT", "CONNECTIONS", "PRODUCED", "CONSUMED", "P99"], rows)
}

fn format_bytes(amount: f64) -> String {
    size(amount.round() as u64)
}

fn format_number(amount: f64) -> String {
    if amount > 0.0 && amount < 10.0 { format!("{amount:.1}") } else { thousands(amount.round() as u64) }
}

#[cfg(test)]
mod tests {
    use extensions::trouble::Kind;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_small_screen_has_all_three_tables_and_names_cannot_steer_it() {
        let client = |n| json!({"client_id": format!("\x1b[2J\n{n:0>150}"), "address": "::1", "requests": n});
        let mut lists = json!({"clients": Vec::from_iter((0..50).map(client)), "shards": vec![json!({}); 128]});
        lists["troubles"] = json!(vec![Kind::ShardSaturated.found("saturated".into()); 30]);
        let load =
            ClusterLoad { brokers: vec![1], missing: Vec::new(), busiest: serde_json::from_value(lists).unwrap() };
        let text = fitted_to_screen(load, Order::Requests, 80, 24);
        assert!(text.lines().count() < 24 && text.lines().all(|line| line.chars().count() < 80), "{text}");
        assert!(
            ["…0000049", "(all others)", "TOPIC", "SHARD", "saturated"].iter().all(|part| text.contains(part)),
            "{text}"
        );
        assert!(!text.contains('\x1b'));
    }
}
