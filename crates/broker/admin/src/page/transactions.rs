//! The page of transactions: the oldest open ones, and the partitions that one blocks beyond every timeout.
//!
//! *Invariants*: the page says so if a coordinator's transactions are missing.

use std::cmp::Reverse;

use maud::{Html, html};
use metadata::controller::transactions_topic;
use metrics::OpenTransaction;
use model::BrokerId;
use units::time;

use super::View;
use super::cells::{badge, broker_link, extent, figure, table, tiles, topic_link, topic_url};
use super::units::number;
use crate::excerpt::{Excerpt, PAGE_ROWS};
use crate::report::transactions::Listed;

pub(super) fn sections(view: &View<'_>) -> Html {
    let lists = Vec::from_iter(view.answers().filter_map(|(id, report)| Some((id, report.transactions.as_ref()?))));
    let lacks_leader =
        transactions_topic(view.image).is_some_and(|it| it.partitions.values().any(|it| it.leader.is_none()));
    let sum = |of: fn(&Listed) -> u64| number(lists.iter().map(|(_, listed)| of(listed)).sum::<u64>());
    html! {
        (tiles(&[
            ("Open", sum(|it| it.open.total as u64)),
            ("Transactional ids", sum(|it| it.ids.unsigned_abs())),
            ("Committed since the brokers started", sum(|it| it.committed)),
            ("Aborted since the brokers started", sum(|it| it.aborted)),
        ]))
        @if lacks_leader { p .note { "This page may lack transactions: a partition of __transaction_state has no leader." } }
        (late(&lists))
        (open(&lists))
        p .note {
            "Consumers with read_committed wait at the first record of an open transaction. "
            code { "chronik transaction describe ID" } " lists its partitions."
        }
    }
}

fn open(lists: &[(BrokerId, &Listed)]) -> Html {
    let mut all = Vec::from_iter(lists.iter().flat_map(|(id, listed)| listed.open.rows.iter().map(|it| (*id, it))));
    all.sort_by_key(|(_, it)| (Reverse(it.age_ms), &it.id));
    let total = lists.iter().map(|(_, listed)| listed.open.total).sum();
    let open = Excerpt { total, ..Excerpt::page(all, 0, OpenTransaction::LISTED_MAX) };
    let rows = open.rows.iter().map(|(coordinator, it)| {
        html! {
            td .name { bdi { (it.id) } }
            td { (it.state) @if it.age_ms > it.timeout_ms { " " (badge("warning", "overdue")) } }
            @for ms in [it.age_ms, it.timeout_ms] { (figure(Some(time(ms)))) }
            td .name {
                @for (place, name) in it.topics.iter().enumerate() { @if place > 0 { ", " } a href=(topic_url(name)) { (name) } }
                @if it.topic_count > it.topics.len() { ", …" }
            }
            (figure(Some(it.producer_id.to_string())))
            (broker_link(*coordinator))
        }
    });
    let columns = ["Transactional id", "State", ">Open for", ">Timeout", "Topics", ">Producer id", "Coordinator"];
    table("transactions", "Open transactions", &html! { (extent(&open)) ", the oldest first" }, &columns, rows)
}

fn late(lists: &[(BrokerId, &Listed)]) -> Html {
    let mut all = Vec::from_iter(lists.iter().flat_map(|(id, listed)| listed.late.rows.iter().map(|it| (it, *id))));
    all.sort_unstable();
    let total = lists.iter().map(|(_, listed)| listed.late.total).sum();
    let late = Excerpt { total, ..Excerpt::page(all, 0, PAGE_ROWS) };
    let rows = late.rows.iter().map(|((topic, index, offset), leader)| {
        html! { (topic_link(topic, &format!("{topic}-{index}"))) (figure(Some(number(offset)))) (broker_link(*leader)) }
    });
    let note = html! { (extent(&late)) "; see " code { "chronik transaction list --hanging" } };
    let columns = ["Partition", ">Consumers wait at offset", "Leader"];
    html! { @if total > 0 { (table("late", "Blocked beyond every timeout", &note, &columns, rows)) } }
}
