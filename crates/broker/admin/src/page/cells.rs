//! The building blocks of the status page: tables, tiles, figures, badges, and links.

use maud::{Html, html};
use model::BrokerId;

use super::query::{PageQuery, Tab};
use super::units::{self, number};
use crate::excerpt::{Excerpt, PAGE_ROWS};

pub(super) const DASH: &str = "–";

pub(super) fn card(id: &str, title: &str, note: &Html, content: &Html) -> Html {
    html! { section .card id=(id) { h2 { (title) small { (note) } } (content) } }
}

/// A column whose name begins with `>` holds numbers.
pub(super) fn grid(columns: &[&str], rows: impl IntoIterator<Item = Html>) -> Html {
    let mut rows = rows.into_iter().peekable();
    if rows.peek().is_none() {
        return html! { p .note { "None." } };
    }
    html! {
        div .scrolls { table {
            thead { tr { @for name in columns { th .number[name.starts_with('>')] { (name.trim_start_matches('>')) } } } }
            tbody { @for row in rows { tr { (row) } } }
        } }
    }
}

/// A [`grid`] on a card of its own.
pub(super) fn table(
    id: &str,
    title: &str,
    note: &Html,
    columns: &[&str],
    rows: impl IntoIterator<Item = Html>,
) -> Html {
    card(id, title, note, &grid(columns, rows))
}

/// A row of large figures with their names.
pub(super) fn tiles(figures: &[(&str, String)]) -> Html {
    html! { dl #tiles { @for (name, value) in figures { div .card { dt { (name) } dd { (value) } } } } }
}

pub(super) fn figure(text: Option<String>) -> Html {
    html! { td .number { (text.as_deref().unwrap_or(DASH)) } }
}

/// The table cell for a 99th percentile. It shows "≤", because a histogram gives only an upper bound.
pub(super) fn p99_cell(ms: Option<f64>) -> Html {
    figure(ms.map(|ms| format!("≤ {}", units::millis(ms))))
}

/// The table cell for the fraction of the time in which a shard has waited for a processor.
pub(super) fn cpu_wait_cell(share: Option<f64>) -> Html {
    match share {
        Some(share @ 0.1..) => html! { td .number { (badge("warning", &units::percent(share))) } },
        _ => figure(share.map(units::percent)),
    }
}

pub(super) fn badge(class: &str, text: &str) -> Html {
    html! { span .badge.(class) { (text) } }
}

pub(super) fn bar(share: f64, is_alarming: bool) -> Html {
    html! {
        svg .bar viewBox="0 0 100 8" preserveAspectRatio="none" {
            rect width="100" height="8" {}
            rect .filled.alarming[is_alarming] width=(format!("{:.1}", share.clamp(0.0, 1.0) * 100.0)) height="8" {}
        }
        (units::percent(share))
    }
}

pub(super) fn ids(brokers: &[BrokerId]) -> String {
    let ids: Vec<String> = brokers.iter().map(|broker| broker.0.to_string()).collect();
    if ids.is_empty() { DASH.to_owned() } else { ids.join(", ") }
}

/// Says which rows are shown.
pub(super) fn extent<T>(Excerpt { rows, skipped, total }: &Excerpt<T>) -> Html {
    html! {
        @if rows.len() < *total { (number(skipped + 1)) " to " (number(skipped + rows.len())) " of " }
        (number(total))
    }
}

/// Says which rows are shown, and links to the pages before and after them.
pub(super) fn pages<T>(excerpt: &Excerpt<T>, link: impl Fn(usize) -> String) -> Html {
    let page = excerpt.skipped / PAGE_ROWS;
    html! {
        (extent(excerpt))
        @if page > 0 { a href=(link(page - 1)) { "previous" } }
        @if excerpt.skipped + excerpt.rows.len() < excerpt.total { a href=(link(page + 1)) { "next" } }
    }
}

/// Says which rows the overview shows, and links to the tab that has the rest.
pub(super) fn first_of<T>(excerpt: &Excerpt<T>, query: &PageQuery, tab: Tab) -> Html {
    html! {
        (extent(excerpt))
        @if excerpt.rows.len() < excerpt.total { a href=(PageQuery { tab, ..query.clone() }.link(0)) { "all" } }
    }
}

pub(super) fn broker_link(broker: BrokerId) -> Html {
    html! { td { a href=(PageQuery { broker: Some(broker), ..PageQuery::default() }.link(0)) { "Broker " (broker.0) } } }
}

pub(super) fn topic_url(name: &str) -> String {
    PageQuery { topic: Some(name.to_owned()), ..PageQuery::default() }.link(0)
}

pub(super) fn topic_link(name: &str, text: &str) -> Html {
    html! { td .name { a href=(topic_url(name)) { (text) } } }
}

pub(super) fn group_link(label: &str) -> Html {
    html! { td .name { a href=(PageQuery { group: Some(label.to_owned()), ..PageQuery::default() }.link(0)) { bdi { (label) } } } }
}
