//! The page of one group: its members, and its lag over time and by partition.
//!
//! *Invariants*: a coordinator that is silent is never taken for a missing group.

use extensions::lag::Note;
use maud::{Html, html};
use model::BrokerId;

use super::cells::{DASH, badge, figure, pages, table, topic_link};
use super::charts::{self, Chart, Series};
use super::query::PageQuery;
use super::units::{duration, number};
use super::{View, tables};
use crate::excerpt::{Excerpt, PAGE_ROWS, is_shortened};
use crate::history::INTERVAL;
use crate::report::group::{Detail, Member, Opened, Partition, coordinator};

pub(super) fn sections(view: &View<'_>, label: &str) -> Html {
    let summary = view.answers().find_map(|(id, report)| Some((id, report.groups.iter().find(|it| it.id == label)?)));
    let detail = view.answers().find_map(|(_, report)| match report.group.as_ref()? {
        Opened::Found(detail) => Some(detail),
        Opened::Absent | Opened::Pending => None,
    });
    html! {
        @if let Some(summary) = summary { (tables::some_groups(view, "Summary", &html! {}, &[summary])) }
        @if let Some(detail) = detail {
            @if !detail.history.is_empty() { (history(detail)) }
            (members(view.query, &detail.members))
            (partitions(view.query, detail))
            @if detail.is_share { (tables::queues(view)) }
        } @else {
            p #missing .note { (obstacle(view, label).as_deref().unwrap_or("There is no such group.")) }
        }
    }
}

/// Why the group cannot be shown although it may exist.
fn obstacle(view: &View<'_>, label: &str) -> Option<String> {
    if view.image.brokers().is_empty() {
        return Some("This broker does not know the cluster's groups yet.".to_owned());
    }
    match coordinator(view.image, label)?.1 {
        // Only the whole id determines the coordinator.
        _ if is_shortened(label) => view.reports.keys().find_map(|id| of_broker(view, *id, "may coordinate")),
        Some(id) => of_broker(view, id, "coordinates"),
        None => Some("This group has no coordinator: its partition of __consumer_offsets has no leader.".to_owned()),
    }
}

fn of_broker(view: &View<'_>, broker: BrokerId, role: &str) -> Option<String> {
    let why = match view.reports.get(&broker)?.as_ref().map(|report| &report.group) {
        Ok(Some(Opened::Absent | Opened::Found(_))) => return None,
        Ok(Some(Opened::Pending) | None) => "is busy or still loading it. Try again in a moment",
        Err(_) => "does not answer",
    };
    Some(format!("Broker {} {role} this group, but {why}.", broker.0))
}

/// Where the lag was unknown, the line stays level and is shaded.
fn history(Detail { history, trend, .. }: &Detail) -> Html {
    let Some(mut last) = history.iter().rev().find_map(|it| *it) else { return html! {} };
    let level = Vec::from_iter(history.iter().rev().map(|sample| {
        last = sample.unwrap_or(last);
        last
    }));
    let chart = |title, name, value: fn(&(i64, i64)) -> i64| Chart {
        title,
        step: INTERVAL,
        series: vec![Series { name, values: level.iter().rev().map(|it| value(it) as f64).collect() }],
        shaded: (0..history.len()).filter(|age| history[*age].is_none()).collect(),
        shade_name: history.contains(&None).then(|| "unknown".to_owned()),
        ..Chart::default()
    };
    let note = match trend {
        None => html! {},
        Some(0) => html! { "steady" },
        Some(growth) => {
            html! { (if *growth > 0 { "grows" } else { "shrinks" }) " by " (number(growth.unsigned_abs())) " a minute" }
        }
    };
    let records = Chart { note, ..chart("Lag", "records", |it| it.0) };
    let seconds = Chart { scale: charts::SECONDS, ..chart("Behind", "oldest unread record", |it| it.1) };
    html! { section #charts .columns { (records) (seconds) } }
}

fn members(query: &PageQuery, members: &Excerpt<Member>) -> Html {
    let row = |member: &Member| {
        html! {
            td .name { bdi { (member.id) } @if let Some(id) = &member.instance_id { small { "instance " bdi { (id) } } } }
            td .name { bdi { (member.client_id) } }
            td { (member.host) }
            (figure(member.partition_count.map(number)))
            td .name { @for line in &member.assignment { div { (line) } } @if member.assignment.is_empty() { (DASH) } }
        }
    };
    let note = pages(members, |member_page| PageQuery { member_page, ..query.clone() }.link(query.page));
    let columns = ["Member", "Client id", "Host", ">Partitions", "Assignment"];
    table("members", "Members", &note, &columns, members.rows.iter().map(row))
}

fn partitions(query: &PageQuery, Detail { partitions, is_share, .. }: &Detail) -> Html {
    let row = |partition: &Partition| {
        html! {
            (topic_link(&partition.topic, &format!("{}-{}", partition.topic, partition.index)))
            @for value in [partition.committed, partition.end_offset, partition.lag] { (figure(value.map(number))) }
            (figure(partition.seconds.text(duration)))
            (figure(partition.commit_age_seconds.map(|seconds| duration(seconds) + " ago")))
            td {
                @match partition.note {
                    Some(note @ Note::Stalled) => (badge("warning", note.text())),
                    note => (note.map_or("", Note::text)),
                }
            }
            @if *is_share {
                (figure(Some(number(partition.members))))
            } @else {
                td .name { bdi { (partition.member_id.as_deref().unwrap_or(DASH)) } }
            }
        }
    };
    let note =
        html! { @if partitions.total > PAGE_ROWS { "worst first, " } (pages(partitions, |page| query.link(page))) };
    let columns = match is_share {
        true => ["Partition", ">Start offset", ">End offset", ">Lag", ">Behind", ">Last progress", "Note", ">Members"],
        false => ["Partition", ">Committed offset", ">End offset", ">Lag", ">Behind", ">Last commit", "Note", "Member"],
    };
    table("lag", "Lag by partition", &note, &columns, partitions.rows.iter().map(row))
}
