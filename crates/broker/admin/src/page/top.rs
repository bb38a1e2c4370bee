//! The page of the busiest clients, topics and shards.
//!
//! *Invariants*: like ACLs, users are shown only behind a password. The page says which brokers' figures it lacks.

use extensions::load::{Busiest, ClientRates, Selection, ShardRates, TopicRates, Usage};
use maud::{Html, html};
use model::BrokerId;

use super::View;
use super::cells::{DASH, badge, bar, broker_link, cpu_wait_cell, figure, ids, p99_cell, table, topic_link};
use super::query::{PageQuery, SORT_ORDER_NAMES};
use super::units::{bytes, millis, number, rate, short};
use crate::report::FULL_SHARE;

const TABLE_ROWS_MAX: usize = 20;

pub(super) fn sections(view: &View<'_>) -> Html {
    let parts = Vec::from_iter(view.answers().filter_map(|(_, report)| report.busiest.clone()));
    let has_figures = !parts.is_empty();
    let busiest = Busiest::sum(parts).select(Selection { order: view.query.order, rows: TABLE_ROWS_MAX });
    let lacking = Vec::from_iter(view.answers().filter(|(_, report)| report.busiest.is_none()).map(|(id, _)| id));
    html! {
        @if !lacking.is_empty() {
            p #missing .note {
                "This page lacks the load of broker " (ids(&lacking)) ": it is starting, or has a blocked shard."
            }
        }
        @if has_figures {
            (clients_table(view, &busiest))
            (topics_table(&busiest.topics))
            (shards_table(&busiest.shards))
        }
        @if view.config.security.admin_asks_password != Some(true) {
            p .note { "The page shows users only if " code { "admin.authentication" } " is set. Run " code { "chronik top" } "." }
        }
    }
}

fn clients_table(view: &View<'_>, busiest: &Busiest) -> Html {
    let shows_users = view.config.security.admin_asks_password == Some(true);
    let rows = busiest.clients.iter().map(|ClientRates { client, usage }| {
        html! {
            td .name { @if let Some(id) = &client.client_id { bdi { (id) } } @else { em { "other ids" } } }
            @if shows_users { td .name { bdi { (client.user.as_deref().unwrap_or(DASH)) } } }
            td { (client.address) }
            (usage_cells(usage))
        }
    });
    let others = (busiest.other_clients != Usage::default()).then(|| {
        html! {
            td colspan=(2 + usize::from(shows_users)) { em { "all other clients" } }
            (usage_cells(&busiest.other_clients))
        }
    });
    let note = html! {
        "in the last " (busiest.period_seconds.round()) " s"
        span .choice { "by " @for (order, name) in SORT_ORDER_NAMES {
            @let link = PageQuery { order, ..view.query.clone() }.link(0);
            a href=(link) aria-current=[(order == view.query.order).then_some("true")] { (name) }
        } }
    };
    let mut columns = vec![
        "Client id",
        "User",
        "Address",
        ">Produced",
        ">Consumed",
        ">Records/s",
        ">Requests/s",
        ">Batch",
        ">Throttled",
    ];
    columns.retain(|name| shows_users || *name != "User");
    table("clients", "Busiest clients", &note, &columns, rows.chain(others))
}

fn usage_cells(usage: &Usage) -> Html {
    html! {
        (figure(Some(rate(usage.produced_bytes))))
        (figure(Some(rate(usage.consumed_bytes))))
        (per_second_cell(usage.produced_records + usage.consumed_records))
        (per_second_cell(usage.requests))
        (figure(usage.mean_batch_bytes().map(bytes)))
        td .number {
            @if usage.throttled_seconds > 0.0 { (badge("warning", &(millis(usage.throttled_seconds * 1e3) + "/s"))) } @else { (DASH) }
        }
    }
}

fn per_second_cell(per_second: f64) -> Html {
    figure(Some(if per_second < 10.0 { short((per_second * 10.0).round() / 10.0) } else { number(per_second.round()) }))
}

fn topics_table(topics: &[TopicRates]) -> Html {
    let rows = topics.iter().map(|it| {
        html! {
            (topic_link(&it.topic, &it.topic))
            (figure(Some(rate(it.produced_bytes))))
            (figure(Some(rate(it.consumed_bytes))))
            (per_second_cell(it.produced_records))
        }
    });
    table("topics", "Busiest topics", &html! {}, &["Topic", ">Produced", ">Consumed", ">New records/s"], rows)
}

fn shards_table(shards: &[ShardRates]) -> Html {
    let rows = shards.iter().map(|it| {
        html! {
            (broker_link(BrokerId(it.broker)))
            td { (it.shard) }
            td { (bar(it.working_fraction, it.working_fraction >= FULL_SHARE)) }
            (cpu_wait_cell(it.cpu_wait_fraction))
            (figure(Some(number(it.connections))))
            (figure(Some(rate(it.produced_bytes))))
            (figure(Some(rate(it.consumed_bytes))))
            (p99_cell(it.produce_p99_ms))
        }
    });
    let columns = ["Broker", "Shard", "Load", ">CPU wait", ">Connections", ">Produced", ">Consumed", ">p99"];
    table("shards", "Busiest shards", &html! {}, &columns, rows)
}
