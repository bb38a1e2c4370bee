//! The table of what the loss of one site, rack or broker would stop.

use config::running::Running;
use maud::{Html, html};
use metadata::survival::Loss;

use super::View;
use super::cells::{badge, figure, ids, table};
use super::units::number;
use crate::domains;
use crate::excerpt::PAGE_ROWS;

/// A broker has a row only if its loss would stop anything.
pub(super) fn section(view: &View<'_>) -> Html {
    let losses = domains::losses(view.image, &Running::of(view.config, view.image, view.me).broker());
    let row = |loss: &Loss| {
        html! {
            td { (loss.kind) " " (loss.name) }
            td { (ids(&loss.brokers)) }
            td { @if loss.stops_metadata { (badge("warning", "stops")) } @else { "goes on" } }
            (figure(Some(number(loss.unwritable))))
            (figure(Some(number(loss.unreadable))))
        }
    };
    let shown = losses.iter().filter(|loss| loss.kind != "broker" || loss.stops_anything());
    let columns = ["Lost", "Brokers", "Metadata", ">Partitions without writes", ">Partitions without reads"];
    let note = html! { "the loss of any other broker would stop nothing" };
    let (first, more) = (shown.clone().take(PAGE_ROWS), shown.count().saturating_sub(PAGE_ROWS));
    let note = if more > 0 {
        html! { "chronik health --losses lists " (more) " more" }
    } else {
        note
    };
    table("losses", "What a loss would stop", &note, &columns, first.map(row))
}
