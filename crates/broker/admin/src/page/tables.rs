//! The page's tables of partitions, moves, groups and topics.
//!
//! *Invariants*: a figure that a silent broker would have to supply is a dash, never a zero.

use config::running::Running;
use config::topic::is_importing;
use maud::{Html, html};
use metadata::image::{Topic, is_tiered};
use metrics::QueueCounts;
use model::{BrokerId, PartitionId};

use super::View;
use super::cells::{
    DASH, badge, bar, broker_link, extent, figure, first_of, group_link, ids, pages, table, topic_link,
};
use super::configs::retention;
use super::query::Tab;
use super::rows::{PartitionRow, State, TopicRow, groups_wanted, page_of_groups};
use super::units::{bytes, duration, number, rate};
use crate::excerpt::{Excerpt, PAGE_ROWS};
use crate::report::{GROUPS_MAX, Group, Replica};

fn state(state: State) -> (&'static str, &'static str) {
    match state {
        State::NoLeader => ("critical", "no leader"),
        State::UnderMinIsr => ("critical", "under min ISR"),
        State::UnderReplicated => ("warning", "under-replicated"),
        State::Ok => ("healthy", "ok"),
    }
}

fn replica<'a>(view: &'a View<'_>, row: &PartitionRow<'_>, broker: Option<BrokerId>) -> Option<&'a Replica> {
    view.report(broker?)?.replicas.get(&row.name())
}

/// The size of these partitions in the store. `None` if the topic is not tiered.
fn remote_size(view: &View<'_>, topic: &Topic, indexes: impl IntoIterator<Item = i32>) -> Option<String> {
    let size = |partition| Some(view.image.tier(PartitionId { topic_id: topic.id, partition })?.stored.as_ref()?.bytes);
    is_tiered(&topic.configs).then(|| bytes(indexes.into_iter().filter_map(size).sum::<u64>() as f64))
}

pub(super) fn partitions(view: &View<'_>, title: &str, rows: &Excerpt<PartitionRow<'_>>, note: &Html) -> Html {
    let has_tiers = rows.rows.iter().any(|row| is_tiered(&row.topic.configs));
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
            @if has_tiers {
                (figure(remote_size(view, row.topic, [row.index])))
                (figure(led.map(|it| bytes(it.backlog as f64))))
            }
        }
    };
    let columns = ["Partition", "State", "Leader", "In sync", "Behind", "Replicas", ">First offset", ">High watermark"];
    let sizes: &[&str] = if has_tiers { &[">Local size", ">Remote size", ">To upload"] } else { &[">Size"] };
    table("partitions", title, note, &[&columns, sizes].concat(), rows.rows.iter().map(row))
}

pub(super) fn partitions_in_trouble(view: &View<'_>) -> Html {
    let rows = &view.rows.in_trouble;
    html! { @if rows.total > 0 { (partitions(view, "Partitions in trouble", rows, &extent(rows))) } }
}

pub(super) fn moves(view: &View<'_>) -> Html {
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
    html! { @if moves.total > 0 { (table("moves", "Moves", &extent(moves), &columns, moves.rows.iter().map(row))) } }
}

/// The worst groups of the cluster, or of the topic that the page is about.
pub(super) fn groups(view: &View<'_>) -> Html {
    let reports = || view.answers();
    let all = reports().flat_map(|(broker, report)| report.groups.iter().map(move |group| (broker, group)));
    let mut rows: Vec<_> = all.collect();
    rows.sort_by_key(|(_, group)| group.rank());
    rows.truncate(GROUPS_MAX);
    let (query, count) = (view.query, reports().map(|(_, report)| report.group_count).sum::<usize>());
    let total = if rows.len() < groups_wanted(query) { rows.len() } else { count };
    let (page, length) = page_of_groups(query);
    let groups = Excerpt { total, ..Excerpt::page(rows, page, length) };
    let note = html! {
        @match query.tab {
            Tab::Overview => (first_of(&groups, query, Tab::Groups)),
            Tab::Groups => (pages(&groups, |page| query.link(page))),
            _ => (extent(&groups)),
        }
        @if total < count { " · the search finds " (number(count - total)) " more" }
    };
    some_groups(view, "Groups", &note, &groups.rows)
}

/// Each group comes with its coordinator.
pub(super) fn some_groups(view: &View<'_>, title: &str, note: &Html, groups: &[(BrokerId, &Group)]) -> Html {
    let rows = groups.iter().map(|(broker, group)| {
        html! {
            (group_link(&group.id))
            td {
                (group.state) @if group.is_share { " share group" }
                @if group.is_stalled() { " " (badge("warning", "stalled")) }
            }
            td .name { (group.topics) }
            (figure(Some(number(group.members))))
            (figure(group.records().text(number)))
            (figure(group.seconds.text(duration)))
            (broker_link(*broker))
        }
    });
    let lag = if view.query.topic.is_some() { ">Lag in this topic" } else { ">Lag" };
    table("groups", title, note, &["Group", "State", "Topics", ">Members", lag, ">Behind", "Coordinator"], rows)
}

/// It is absent until a share group has got records.
pub(super) fn queues(view: &View<'_>) -> Html {
    let all = view.answers().flat_map(|(broker, report)| report.queues.rows.iter().map(move |it| (broker, it)));
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|&(_, it)| (it.counts.rank(), &it.group, &it.topic));
    let total = view.answers().map(|(_, report)| report.queues.total).sum();
    let worst = Excerpt { total, ..Excerpt::page(all, 0, PAGE_ROWS) };
    let rows = worst.rows.iter().map(|(broker, it)| {
        let QueueCounts { locked, accepted, rejected, expired, given_up } = it.counts;
        html! {
            (group_link(&it.group))
            (topic_link(&it.topic, &it.topic))
            (broker_link(*broker))
            @for count in [locked, accepted, rejected, expired, given_up] { (figure(Some(number(count)))) }
        }
    });
    let columns = ["Group", "Topic", "Leader", ">Locked now", ">Accepted", ">Rejected", ">Locks expired", ">Given up"];
    let note = html! { (extent(&worst)) " · since the leader’s start, or the last idle day" };
    html! { @if total > 0 { (table("queues", "Records of share groups", &note, &columns, rows)) } }
}

pub(super) fn topics(view: &View<'_>) -> Html {
    let has_tiers = view.rows.topics.rows.iter().any(|row| is_tiered(&row.topic.configs));
    let running = Running::of(view.config, view.image, view.me);
    let row = |TopicRow { topic, worst, affected }: &TopicRow<'_>| {
        let is_known =
            topic.partitions.values().all(|it| it.leader.is_some_and(|leader| view.report(leader).is_some()));
        let parts = || view.answers().filter_map(|(_, report)| report.topics.get(&*topic.name));
        let sum = |kind: usize| parts().map(|it| Some(it.rates?[kind])).sum::<Option<f64>>().filter(|_| is_known);
        let (class, text) = state(*worst);
        html! {
            (topic_link(&topic.name, &topic.name))
            td {
                @if *worst != State::Ok { (badge(class, &format!("{text}: {}", number(affected)))) }
                @else if !is_importing(&topic.configs) { (badge(class, text)) }
                @else if parts().any(|it| it.is_copy_stalled) { (badge("warning", "copy stalled")) }
                @else { (badge("notice", "copying")) }
            }
            (figure(Some(number(topic.partitions.len()))))
            (figure(topic.partition(0).map(|it| number(it.holders().len()))))
            (figure(Some(retention(topic, &running))))
            (figure(sum(0).map(rate)))
            (figure(sum(1).map(rate)))
            (figure(is_known.then(|| bytes(parts().map(|it| it.size as f64).sum()))))
            @if has_tiers { (figure(remote_size(view, topic, topic.partitions.iter().map(|(index, _)| *index)))) }
        }
    };
    let (topics, columns) =
        (&view.rows.topics, ["Topic", "State", ">Partitions", ">Replicas", ">Retention", ">Produced", ">Consumed"]);
    let sizes: &[&str] = if has_tiers { &[">Local size", ">Remote size"] } else { &[">Size"] };
    let (title, note) = match view.query.topic {
        Some(_) => ("Summary", html! {}),
        None if view.query.tab == Tab::Overview => ("Topics", first_of(topics, view.query, Tab::Topics)),
        None => ("Topics", pages(topics, |page| view.query.link(page))),
    };
    table("topics", title, &note, &[&columns, sizes].concat(), topics.rows.iter().map(row))
}
