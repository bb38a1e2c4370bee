//! The status page: the whole cluster as this broker sees it, trouble first.
//!
//! *Which core*: the admin thread.
//! *Invariants*: it changes nothing, and loads nothing from elsewhere. Every table has a bounded number of rows. All
//! text goes through `html!`, which escapes it.
//! *Why* the broker writes the HTML: the page works without scripts, and with `curl`. Its script only fetches it again.
//!
//! ```text
//! image -> rows (what to show) -> question -> a report from each broker -> troubles, charts, tables
//! ```

mod charts;
mod rows;
mod tables;
mod troubles;
pub(super) mod units;

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::quorum::Unanswered;
use config::running::Running;
use futures_util::future::join_all;
use maud::{DOCTYPE, Markup, html};
use metadata::image::Image;
use model::BrokerId;

use super::history::Sample;
use super::report::{Question, Report};
use super::{Shared, ToPeer, lock, now};
use rows::{Rows, Wish};

/// How long the page waits for the reports of other brokers.
const ANSWER_MAX: Duration = Duration::from_millis(1500);

/// All that one page shows.
struct View<'a> {
    me: BrokerId,
    image: &'a Image,
    wish: &'a Wish,
    rows: Rows<'a>,
    /// Of this broker, and of the others that are not known to be down.
    reports: BTreeMap<BrokerId, Result<Report, Unanswered>>,
}

impl View<'_> {
    fn report(&self, broker: BrokerId) -> Option<&Report> {
        self.reports.get(&broker)?.as_ref().ok()
    }

    fn answers(&self) -> impl Iterator<Item = (BrokerId, &Report)> {
        self.reports.iter().filter_map(|(broker, report)| Some((*broker, report.as_ref().ok()?)))
    }
}

pub(super) async fn status(shared: &Shared, query: &str) -> String {
    let (me, wish) = (shared.config.process.node_id, Wish::parse(query));
    let image = shared.image().unwrap_or_else(|| Image::empty("not known yet", []).into());
    let rows = Rows::choose(&image, &Running::of(&shared.config, &image, me).broker(), &wish);
    let question = rows.question(&wish);
    let others = image.brokers().values().filter(|broker| broker.id != me);
    let asked = others.map(async |broker| (broker.id, ask(shared, broker.id, broker.fenced, &question).await));
    let mut reports = BTreeMap::from_iter(join_all(asked).await);
    reports.insert(me, Ok(shared.report(&question)));
    let view = View { me, image: &image, wish: &wish, rows, reports };
    let history = lock(&shared.histories).merge(view.answers().map(|(id, report)| (id, &report.history[..])), now());
    page(&view, &history).into_string()
}

/// A fenced broker may be starting, and can then say so. But it is usually down, and the page does not wait long for it.
async fn ask(shared: &Shared, broker: BrokerId, is_fenced: bool, question: &Question) -> Result<Report, Unanswered> {
    let question = serde_json::to_string(question).expect("plain data can be written");
    let limit = if is_fenced { ANSWER_MAX / 6 } else { ANSWER_MAX };
    let answer = tokio::time::timeout(limit, shared.link.to_peers.ask(ToPeer { broker, question })).await;
    serde_json::from_str(&answer.ok().flatten().ok_or(Unanswered::Silent)??).map_err(|_| Unanswered::EarlierBuild)
}

fn page(view: &View<'_>, history: &[Sample]) -> Markup {
    let troubles = troubles::find(view);
    let silent = view.image.live_brokers().filter(|broker| view.report(broker.id).is_none());
    let silent: Vec<String> = silent.map(|broker| broker.id.0.to_string()).collect();
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (troubles::headline(&troubles)) " · Chronik" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="page.css";
                script src="page.js" defer {}
            }
            body {
                header {
                    a href="." { h1 { "Chronik" } }
                    form { input type="search" name="filter" value=(view.wish.filter) placeholder="Find topics and groups" aria-label="Find topics and groups"; }
                }
                p #silence .trouble.critical role="alert" hidden {}
                main {
                    p .about {
                        "Cluster " code { (view.image.cluster_id()) } ", as broker " (view.me.0) " sees it · version " (program::BUILD)
                    }
                    (troubles::section(view, &troubles))
                    @if !silent.is_empty() { p .note { "Rates, disks and groups lack the figures of broker " (silent.join(", ")) "." } }
                    @if view.wish.topic.is_some() {
                        (tables::topic(view))
                    } @else {
                        @if view.wish.filter.is_empty() {
                            (charts::section(history))
                            (tables::brokers(view))
                            (tables::disks(view))
                        }
                        (tables::partitions_in_trouble(view))
                        (tables::moves(view))
                        (tables::groups(view))
                        (tables::topics(view))
                    }
                }
                footer {
                    @for route in ["metrics", "live", "ready", "stoppable"] { a href=(route) { "/" (route) } " " }
                }
            }
        }
    }
}
