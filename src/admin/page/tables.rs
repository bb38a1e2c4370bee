//! The page's tables: brokers, disks, partitions, moves, groups and topics.
//!
//! *Invariants*: a figure that a silent broker would have to supply is a dash, never a zero.

use cluster::quorum::Unanswered;
use maud::{Markup, html};
use metadata::image::{Broker, DRAINING};
use model::BrokerId;

use super::View;
use super::rows::{Excerpt, PAGE_ROWS, PartitionRow, State, TopicRow, Wish};
use super::units::{self, bytes, number, rate};
use crate::admin::history::Sample;
use crate::admin::report::{FULL_SHARE, GROUPS_MAX, READY, Replica, Shard};

const DASH: &str = "–";

/// A column whose name begins with `>` holds numbers.
fn table(id: &str, title: &str, note: &Markup, columns: &[&str], rows: impl IntoIterator<Item = Markup>) -> Markup {
    html! {
        section id=(id) {
            h2 { (title) small { (note) } }
            div { table {
                thead { tr { @for name in columns { th .number[name.starts_with('>')] { (name.trim_start_matches('>')) } } } }
                tbody { @for row in rows { tr { (row) } } }
            } }
        }
    }
}

fn figure(text: Option<String>) -> Markup {
    html! { td .number { (text.as_deref().unwrap_or(DASH)) } }
}

fn badge(class: &str, text: &str) -> Markup {
    html! { span .badge.(class) { (text) } }
}

fn bar(share: f64, is_alarming: bool) -> Markup {
    html! {
        svg .bar viewBox="0 0 100 8" preserveAspectRatio="none" {
            rect width="100" height="8" {}
            rect .filled.alarming[is_alarming] width=(format!("{:.1}", share.clamp(0.0, 1.0) * 100.0)) height="8" {}
        }
        (units::percent(share))
    }
}

fn ids(brokers: &[BrokerId]) -> String {
    let ids: Vec<String> = brokers.iter().map(|broker| broker.0.to_string()).collect();
    if ids.is_empty() { DASH.to_owned() } else { ids.join(", ") }
}

/// Says which rows are shown, and links to the other pages if `wish` is given.
fn extent<T>(Excerpt { rows, skipped, total }: &Excerpt<T>, wish: Option<&Wish>) -> Markup {
    let (end, page) = (skipped + rows.len(), skipped / PAGE_ROWS);
    html! {
        @if rows.len() < *total { (number(skipped + 1)) " to " (number(end)) " of " }
        (number(total))
        @if let Some(wish) = wish {
            @if page > 0 { a href=(wish.link(page - 1)) { "previous" } }
            @if end < *total { a href=(wish.link(page + 1)) { "next" } }
        }
    }
}

pub(super) fn brokers(view: &View<'_>) -> Markup {
    let (image, columns) = (
        view.image,
        [
            "Broker",
            "State",
            "Address",
            "Role",
            ">Leads",
            ">Produced",
            ">Consumed",
            ">Flush",
            ">Clients",
            ">Up",
            "Load of each shard",
            "Version",
        ],
    );
    let row = |broker: &Broker| {
        let report = view.report(broker.id);
        let last = report.map(|report| report.history.first().copied().unwrap_or_default());
        let is_voter = image.voters().values().any(|voter| voter.node_id == broker.id);
        let is_draining =
            image.broker_configs(Some(broker.id)).and_then(|it| it.get(DRAINING)).is_some_and(|it| it == "true");
        html! {
            td { b { (broker.id.0) } }
            td { (broker_state(view, broker)) @if is_draining { " " (badge("notice", "draining")) } }
            td {
                @if let Some(endpoint) = broker.endpoints.first() { (endpoint.host) ":" (endpoint.port) }
                @if let Some(rack) = &broker.rack { small { (rack) } }
            }
            td { @if image.controller() == Some(broker.id) { b { "controller" } } @else if is_voter { "voter" } @else { "observer" } }
            (figure(Some(number(image.leader_counts().get(&broker.id).unwrap_or(&0)))))
            (figure(last.map(|it| rate(it.produced))))
            (figure(last.map(|it| rate(it.consumed))))
            (figure(last.and_then(|it: Sample| it.flush.mean_ms()).map(units::millis)))
            (figure(report.map(|it| number(it.connections))))
            (figure(report.map(|it| units::duration(it.up_seconds))))
            td { @if let Some(report) = report { (shards(&report.shards)) } @else { (DASH) } }
            td { (report.map_or(DASH, |it| &it.build)) }
        }
    };
    table(
        "brokers",
        "Brokers",
        &html! { "metadata level " (image.level()) },
        &columns,
        image.brokers().values().map(|it| row(it)),
    )
}

fn broker_state(view: &View<'_>, broker: &Broker) -> Markup {
    match &view.reports[&broker.id] {
        Ok(report) if report.state != READY => badge("warning", &report.state),
        Ok(_) if broker.is_live() => badge("healthy", READY),
        Ok(_) => badge("warning", "fenced"),
        Err(Unanswered::EarlierBuild) if broker.is_live() => badge("healthy", "live"),
        Err(_) if broker.leaving.is_some() => badge("warning", "stopped"),
        Err(_) if broker.fenced => badge("critical", "down"),
        Err(_) => badge("critical", "silent"),
    }
}

/// One column for each shard, as high as its share of a processor.
fn shards(shards: &[Shard]) -> Markup {
    let width = (192 / shards.len().max(1)).clamp(2, 10);
    let busiest = shards.iter().map(|shard| shard.busy).fold(0.0, f64::max);
    html! {
        svg .shards width=(width * shards.len()) height="20" {
            @for (index, shard) in shards.iter().enumerate() {
                @let height = (shard.busy.min(1.0) * 20.0).ceil();
                g {
                    title { "shard " (index) ": " (units::percent(shard.busy)) " busy, " (units::count(shard.replicas, "replica")) ", " (rate(shard.produced)) " produced" }
                    rect x=(index * width) width=(width - 1) height="20" {}
                    rect .filled.alarming[shard.busy >= FULL_SHARE] x=(index * width) y=(20.0 - height) width=(width - 1) height=(height) {}
                }
            }
        }
        @if shards.len() > 1 { "up to " } (units::percent(busiest))
    }
}

pub(super) fn disks(view: &View<'_>) -> Markup {
    let all = view.answers().flat_map(|(broker, report)| report.disks.iter().map(move |disk| (broker, disk)));
    let rows = all.map(|(broker, disk)| {
        let known = |amount: i64| (!disk.has_failed).then(|| bytes(amount as f64));
        let is_full = disk.used_share() >= FULL_SHARE;
        html! {
            td { b { (broker.0) } }
            td {
                @if disk.has_failed { (badge("critical", "failed")) }
                @else if disk.refuses { (badge("critical", "refuses producers")) }
                @else if is_full { (badge("warning", "nearly full")) }
                @else { (badge("healthy", "ok")) }
            }
            td .name { (disk.path) }
            td { @if disk.has_failed { (DASH) } @else { (bar(disk.used_share(), is_full || disk.refuses)) } }
            (figure(known(disk.free)))
            (figure(known(disk.size)))
        }
    });
    table("disks", "Disks", &html! {}, &["Broker", "State", "Directory", "Used", ">Free", ">Size"], rows)
}

fn state(state: State) -> (&'static str, &'static str) {
    match state {
        State::NoLeader => ("critical", "no leader"),
        State::UnderMinIsr => ("critical", "under min ISR"),
        State::UnderReplicated => ("warning", "under-replicated"),
        State::Ok => ("healthy", "ok"),
    }
}

fn topic_link(name: &str, text: &str) -> Markup {
    html! { td .name { a href=(Wish { topic: Some(name.to_owned()), ..Wish::default() }.link(0)) { (text) } } }
}

fn replica<'a>(view: &'a View<'_>, row: &PartitionRow<'_>, broker: Option<BrokerId>) -> Option<&'a Replica> {
    view.report(broker?)?.replicas.get(&row.name())
}

fn partitions(view: &View<'_>, title: &str, rows: &Excerpt<PartitionRow<'_>>, wish: Option<&Wish>) -> Markup {
    let row = |row: &PartitionRow<'_>| {
        let (partition, (class, text)) = (row.partition, state(row.state));
        let (led, behind) =
            (replica(view, row, partition.leader), partition.replicas.iter().filter(|it| partition.is_behind_on(**it)));
        html! {
            (topic_link(&row.topic.name, &row.name()))
            td { (badge(class, text)) }
            td { (ids(partition.leader.as_slice())) }
            td { (ids(&partition.isr)) @if !partition.elr.is_empty() { small { "eligible: " (ids(&partition.elr)) } } }
            td { (ids(&Vec::from_iter(behind.copied()))) @if !partition.offline.is_empty() { small { "failed: " (ids(&partition.offline)) } } }
            td { (ids(&partition.replicas)) @if !partition.asynchronous.is_empty() { small { "asynchronous: " (ids(&partition.asynchronous)) } } }
            (figure(led.map(|it| number(it.log_start))))
            (figure(led.map(|it| number(it.high_watermark))))
            (figure(led.map(|it| bytes(it.size as f64))))
        }
    };
    let columns =
        ["Partition", "State", "Leader", "In sync", "Behind", "Replicas", ">First offset", ">High watermark", ">Size"];
    table("partitions", title, &extent(rows, wish), &columns, rows.rows.iter().map(row))
}

pub(super) fn partitions_in_trouble(view: &View<'_>) -> Markup {
    html! { @if view.rows.in_trouble.total > 0 { (partitions(view, "Partitions in trouble", &view.rows.in_trouble, None)) } }
}

pub(super) fn moves(view: &View<'_>) -> Markup {
    let row = |row: &PartitionRow<'_>| {
        let size_on = |broker| replica(view, row, broker).map(|it| it.size as f64);
        let size = size_on(row.partition.leader);
        let copied = row.partition.adding.iter().map(|to| size_on(Some(*to))).reduce(|a, b| Some(a?.min(b?))).flatten();
        html! {
            (topic_link(&row.topic.name, &row.name()))
            td { (ids(&row.partition.removing)) }
            td { (ids(&row.partition.adding)) }
            td { @if let Some((copied, size)) = copied.zip(size) { (bar((copied / size.max(1.0)).min(1.0), false)) } @else { (DASH) } }
            (figure(size.map(bytes)))
        }
    };
    let (moves, columns) = (&view.rows.moves, ["Partition", "From", "To", "Copied", ">Size"]);
    html! { @if moves.total > 0 { (table("moves", "Moves", &extent(moves, None), &columns, moves.rows.iter().map(row))) } }
}

pub(super) fn groups(view: &View<'_>) -> Markup {
    let all = view.answers().flat_map(|(broker, report)| report.groups.iter().map(move |group| (broker, group)));
    let mut rows: Vec<_> = all.collect();
    rows.sort_by_key(|(_, group)| group.rank());
    rows.truncate(GROUPS_MAX);
    let groups = Excerpt { rows, skipped: 0, total: view.answers().map(|(_, report)| report.group_count).sum() };
    let rows = groups.rows.iter().map(|(broker, group)| {
        html! {
            td .name { bdi { (group.id) } }
            td { (group.state) @if group.stuck_seconds.is_some() { " " (badge("warning", "stuck")) } }
            td .name { (group.topics) }
            (figure(Some(number(group.members))))
            (figure(Some(format!("{}{}", if group.may_lag_more { "at least " } else { "" }, number(group.lag)))))
            (figure(Some(broker.0.to_string())))
        }
    });
    table(
        "groups",
        "Consumer groups",
        &extent(&groups, None),
        &["Group", "State", "Topics", ">Members", ">Lag", ">Coordinator"],
        rows,
    )
}

pub(super) fn topics(view: &View<'_>) -> Markup {
    let row = |TopicRow { topic, worst, affected }: &TopicRow<'_>| {
        let is_known =
            topic.partitions.values().all(|it| it.leader.is_some_and(|leader| view.report(leader).is_some()));
        let parts = || view.answers().filter_map(|(_, report)| report.topics.get(&*topic.name));
        let sum = |kind: usize| parts().map(|it| Some(it.rates?[kind])).sum::<Option<f64>>().filter(|_| is_known);
        let (class, text) = state(*worst);
        html! {
            (topic_link(&topic.name, &topic.name))
            td { @if *worst == State::Ok { (badge(class, text)) } @else { (badge(class, &format!("{text}: {}", number(affected)))) } }
            (figure(Some(number(topic.partitions.len()))))
            (figure(topic.partition(0).map(|it| number(it.holders().len()))))
            (figure(sum(0).map(rate)))
            (figure(sum(1).map(rate)))
            (figure(is_known.then(|| bytes(parts().map(|it| it.size as f64).sum()))))
        }
    };
    let (topics, columns) =
        (&view.rows.topics, ["Topic", "State", ">Partitions", ">Replicas", ">Produced", ">Consumed", ">Size"]);
    let note = if view.wish.topic.is_some() {
        html! { a href="." { "all topics" } }
    } else {
        extent(topics, Some(view.wish))
    };
    table("topics", "Topics", &note, &columns, topics.rows.iter().map(row))
}

/// One topic with its partitions.
pub(super) fn topic(view: &View<'_>) -> Markup {
    html! {
        @if view.rows.topics.total == 0 {
            p .note { "There is no such topic. " a href="." { "All topics" } }
        } @else {
            (topics(view)) (moves(view)) (partitions(view, "Partitions", &view.rows.of_topic, Some(view.wish)))
        }
    }
}
