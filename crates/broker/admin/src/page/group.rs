//! The page of one consumer group: its members, and its lag by partition.
//!
//! *Invariants*: a coordinator that is silent, or runs an earlier build, is never taken for a missing group.

use cluster::quorum::Unanswered;
use maud::{Markup, html};
use model::BrokerId;

use super::cells::{DASH, figure, pages, table, topic_link};
use super::query::PageQuery;
use super::units::number;
use super::{View, tables};
use crate::excerpt::{Excerpt, PAGE_ROWS, is_shortened};
use crate::report::group::{Member, Opened, Partition, coordinator};

pub(super) fn sections(view: &View<'_>, label: &str) -> Markup {
    let summary = view.answers().find_map(|(id, report)| Some((id, report.groups.iter().find(|it| it.id == label)?)));
    let detail = view.answers().find_map(|(_, report)| match report.group.as_ref()? {
        Opened::Found(detail) => Some(detail),
        Opened::Absent | Opened::Pending => None,
    });
    html! {
        @if let Some(summary) = summary { (tables::some_groups(view, "Consumer group", &html! {}, &[summary])) }
        @if let Some(detail) = detail {
            (members(view.query, &detail.members))
            (partitions(view.query, &detail.partitions))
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
        Ok(Some(Opened::Pending)) => "is busy or still loading it. Try again in a moment",
        Ok(None) | Err(Unanswered::EarlierBuild) => {
            "runs an earlier build that does not report members or lag by partition. Use “chronik group describe”"
        }
        Err(Unanswered::Silent) => "does not answer",
    };
    Some(format!("Broker {} {role} this group, but {why}.", broker.0))
}

fn members(query: &PageQuery, members: &Excerpt<Member>) -> Markup {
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

fn partitions(query: &PageQuery, partitions: &Excerpt<Partition>) -> Markup {
    let row = |partition: &Partition| {
        html! {
            (topic_link(&partition.topic, &format!("{}-{}", partition.topic, partition.index)))
            @for value in [partition.committed, partition.end_offset, partition.lag] { (figure(value.map(number))) }
            td .name { bdi { (partition.member_id.as_deref().unwrap_or(DASH)) } }
        }
    };
    let note =
        html! { @if partitions.total > PAGE_ROWS { "largest first, " } (pages(partitions, |page| query.link(page))) };
    let columns = ["Partition", ">Committed offset", ">End offset", ">Lag", "Member"];
    table("lag", "Lag by partition", &note, &columns, partitions.rows.iter().map(row))
}
