//! The table of deleted topics that can still be brought back, the latest first.

use config::running::Running;
use maud::{Html, html};
use model::kafka_id;
use units::{shown_value, time};

use super::View;
use super::cells::{figure, pages, table};
use super::units::{moment, number};
use crate::excerpt::{Excerpt, PAGE_ROWS};

const UNDO: &str = "delete.topic.undo.ms";

pub(super) fn section(view: &View<'_>) -> Html {
    let undo_ms = Running::of(view.config, view.image, view.me).broker().delete_topic_undo_ms;
    let mut found = Vec::from_iter(view.image.hidden_topics().filter(|topic| view.query.finds(&topic.name)));
    found.reverse();
    let topics = Excerpt::page(found, view.query.page, PAGE_ROWS);
    let rows = topics.rows.iter().map(|topic| {
        let at_ms = topic.deleted_at_ms.unwrap_or(view.wall_ms);
        let left_ms = at_ms.saturating_add(undo_ms).saturating_sub(view.wall_ms);
        html! {
            td .name { (topic.name) @if view.image.topic_by_name(&topic.name).is_some() { small { "a new topic has this name" } } }
            (figure(Some(number(topic.partitions.len()))))
            td { (view.time_since(at_ms)) " ago " small { (moment(at_ms, view.wall_ms)) } }
            (figure(Some(time(left_ms.try_into().unwrap_or(0)))))
            td { code { (kafka_id::to_text(topic.public_id().0)) } }
        }
    });
    let note = pages(&topics, |page| view.query.link(page));
    html! {
        (table("deleted", "Deleted topics", &note, &["Topic", ">Partitions", "Deleted", ">Time left", "Id"], rows))
        p .note {
            code { "chronik topic undelete TOPIC" } " brings a topic back with its records, and "
            code { "chronik topic purge TOPIC" } " frees its space at once. "
            "A deleted topic stays for " (shown_value(UNDO, &undo_ms.to_string())) " (" code { (UNDO) } "), unless a disk fills up."
        }
    }
}
