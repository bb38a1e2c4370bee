//! The tables of brokers and disks, and the page of one broker.
//!
//! *Invariants*: a figure that a silent broker would have to supply is a dash, never a zero.

use maud::{Html, html};
use metadata::image::Broker;
use model::BrokerId;

use super::cells::{DASH, badge, bar, broker_link, cpu_wait_cell, figure, p99_cell, pages, table, topic_link};
use super::query::Tab;
use super::units::{self, bytes, number, rate};
use super::{View, configs, tables, traffic};
use crate::excerpt::Excerpt;
use crate::load::window::p99_ms;
use crate::report::broker::Stored;
use crate::report::{Disk, FULL_SHARE, READY, Shard};
use crate::timeline::Timeline;

pub(super) fn one(view: &View<'_>, id: BrokerId, timeline: &Timeline) -> Html {
    let Some(broker) = view.image.brokers().get(&id) else {
        return html! { p #missing .note { "There is no such broker." } };
    };
    let report = view.report(id);
    html! {
        (list(view))
        (traffic::section(view, timeline))
        (tables::partitions_in_trouble(view))
        (tables::moves(view))
        @if report.is_some() { (disks(view)) }
        div #machine .columns { @if let Some(report) = report { (shards(&report.shards)) } (listeners(broker)) }
        @if let Some(detail) = report.and_then(|it| it.broker.as_ref()) {
            (topics(view, &detail.topics))
            (configs::section("Settings", "those that can be changed while the broker runs", &detail.settings))
        } @else {
            p #missing .note {
                "The broker's topics and settings are missing, because it "
                @if report.is_some() { "is starting." } @else { "does not answer." }
            }
        }
    }
}

pub(super) fn is_shown(view: &View<'_>, broker: BrokerId) -> bool {
    view.query.broker.is_none_or(|opened| opened == broker)
}

/// The overview has no table of disks, so it shows each broker's fullest disk in place of the version.
pub(super) fn list(view: &View<'_>) -> Html {
    let image = view.image;
    let is_overview = view.query.tab == Tab::Overview;
    let row = |broker: &Broker| {
        let report = view.report(broker.id);
        let last = report.and_then(|report| report.history.first());
        let disks = report.into_iter().flat_map(|it| &it.disks).filter(|disk| !disk.has_failed);
        let fullest = disks.map(Disk::used_share).reduce(f64::max);
        html! {
            (broker_link(broker.id))
            td {
                (state(view, broker))
                @if image.is_draining(broker.id) { " " (badge("notice", "draining")) }
                @if image.is_demoted(broker.id) { " " (badge("notice", "demoted")) }
            }
            td {
                @if let Some(endpoint) = broker.endpoints.first() { (endpoint.host) ":" (endpoint.port) }
                @if let Some(rack) = &broker.rack { small { (rack) } }
            }
            td {
                @if image.controller() == Some(broker.id) { b { "controller" } }
                @else if image.voter(broker.id).is_some() { "voter" }
                @else { "observer" }
            }
            (figure(Some(number(image.leader_counts().get(&broker.id).unwrap_or(&0)))))
            (figure(last.map(|it| rate(it.produced))))
            (figure(last.map(|it| rate(it.consumed))))
            (p99_cell(report.and_then(|it| p99_ms(it.produce_times.as_ref()?))))
            (figure(last.and_then(|it| it.flush.mean_ms()).map(units::millis)))
            (figure(report.map(|it| number(it.connections))))
            (cpu_wait_cell(report.and_then(|it| it.shards.iter().filter_map(|shard| shard.waiting).reduce(f64::max))))
            td { @if let Some(report) = report { (load(&report.shards)) } @else { (DASH) } }
            td {
                @if !is_overview { (report.map_or(DASH, |it| &it.build)) }
                @else if let Some(share) = fullest { (bar(share, share >= FULL_SHARE)) }
                @else { (DASH) }
            }
        }
    };
    let last = if is_overview { "Disk" } else { "Version" };
    let columns = [
        "Broker",
        "State",
        "Address",
        "Role",
        ">Leaders",
        ">Produced",
        ">Consumed",
        ">p99",
        ">Flush",
        ">Clients",
        ">CPU wait",
        "Load",
        last,
    ];
    let rows = image.brokers().values().filter(|it| is_shown(view, it.id)).map(|it| row(it));
    let title = if view.query.broker.is_some() { "Summary" } else { "Brokers" };
    table("brokers", title, &html! { "metadata level " (image.level()) }, &columns, rows)
}

fn state(view: &View<'_>, broker: &Broker) -> Html {
    let since = || view.up_at_ms.get(&broker.id).map(|at_ms| format!("since {}", units::moment(*at_ms, view.wall_ms)));
    let (class, state, detail) = match &view.reports[&broker.id] {
        Ok(report) if report.state != READY => ("warning", &*report.state, None),
        Ok(_) if broker.fenced => ("critical", "fenced", since()),
        Ok(report) => ("healthy", "live", Some(format!("up {}", units::duration(report.up_seconds)))),
        Err(_) if broker.leaving.is_some() => ("warning", "stopped", since()),
        Err(_) if broker.fenced => ("critical", "down", since()),
        // While a controller hears the broker, it counts as up.
        Err(_) => ("critical", "silent", since().filter(|_| view.image.controller().is_none())),
    };
    html! { (badge(class, state)) @if let Some(detail) = detail { " " small { (detail) } } }
}

/// One column for each shard, as high as its share of a processor.
fn load(shards: &[Shard]) -> Html {
    let width = (80 / shards.len().max(1)).clamp(2, 10);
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

pub(super) fn disks(view: &View<'_>) -> Html {
    let reports = view.answers().filter(|(broker, _)| is_shown(view, *broker));
    let all = reports.flat_map(|(broker, report)| report.disks.iter().map(move |disk| (broker, disk)));
    let rows = all.map(|(broker, disk)| {
        let known = |amount: i64| (!disk.has_failed).then(|| bytes(amount as f64));
        let is_full = disk.used_share() >= FULL_SHARE;
        html! {
            (broker_link(broker))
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

fn shards(shards: &[Shard]) -> Html {
    let rows = shards.iter().enumerate().map(|(index, shard)| {
        html! {
            td { (index) }
            td { (bar(shard.busy, shard.busy >= FULL_SHARE)) }
            (cpu_wait_cell(shard.waiting))
            (figure(Some(number(shard.replicas))))
            (figure(Some(rate(shard.produced))))
            (p99_cell(shard.p99_ms))
        }
    });
    table("shards", "Shards", &html! {}, &["Shard", "Load", ">CPU wait", ">Replicas", ">Produced", ">p99"], rows)
}

fn listeners(broker: &Broker) -> Html {
    let rows = broker.endpoints.iter().map(|it| html! { td { (it.listener) } td { (it.host) ":" (it.port) } });
    table("listeners", "Listeners", &html! {}, &["Name", "Advertised address"], rows)
}

fn topics(view: &View<'_>, topics: &Excerpt<Stored>) -> Html {
    let rows = topics.rows.iter().map(|topic| {
        html! {
            (topic_link(&topic.name, &topic.name))
            @for count in [topic.replicas, topic.leaders] { (figure(Some(number(count)))) }
            @for per_second in topic.rates { (figure(Some(rate(per_second)))) }
            (figure(Some(bytes(topic.size as f64))))
        }
    });
    let note = pages(topics, |page| view.query.link(page));
    let columns = ["Topic", ">Replicas", ">Leaders", ">Produced", ">Consumed", ">Size"];
    table("topics", "Topics by size on this broker", &note, &columns, rows)
}
