//! The status page: the whole cluster as this broker sees it, trouble first. `?topic=` and `?group=` go one level deeper.
//!
//! *Which core*: the admin thread.
//! *Invariants*: it changes nothing, and loads nothing from elsewhere. Every table has a bounded number of rows. All
//! text goes through `html!`, which escapes it.
//! *Why* the broker writes the HTML: the page works without scripts, and with `curl`. Its script only fetches it again.
//!
//! ```text
//! image -> rows (what to show) -> question -> a report from each broker -> troubles, charts, tables
//! ```

mod acls;
mod cells;
mod charts;
mod group;
mod rows;
mod tables;
mod topic;
mod troubles;
pub(super) mod units;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::quorum::Unanswered;
use config::Config;
use config::deleting::Disagreement;
use config::running::Running;
use extensions::trouble::Trouble;
use futures_util::future::join_all;
use maud::{DOCTYPE, Markup, html};
use mesh::admin_link::ToPeer;
use metadata::image::Image;
use model::BrokerId;

use super::history::Sample;
use super::report::{Question, Report};
use super::{Shared, lock, now};
use rows::{PageQuery, Rows};

/// How long the page waits for the reports of other brokers.
const ANSWER_MAX: Duration = Duration::from_millis(1500);

struct View<'a> {
    me: BrokerId,
    config: &'a Config,
    image: &'a Image,
    query: &'a PageQuery,
    rows: Rows<'a>,
    disagreements: Vec<Disagreement>,
    /// Of this broker, and of the others that are not known to be down.
    reports: BTreeMap<BrokerId, Result<Report, Unanswered>>,
}

impl<'a> View<'a> {
    /// Without reports.
    fn new(shared: &'a Shared, image: &'a Image, query: &'a PageQuery) -> View<'a> {
        let me = shared.config.process.node_id;
        let running = Running::of(&shared.config, image, me);
        let (rows, disagreements) = (Rows::choose(image, &running.broker(), query), running.disagreements().collect());
        View { me, config: &shared.config, image, query, rows, disagreements, reports: BTreeMap::new() }
    }

    /// Gets the reports that are missing.
    async fn ask(&mut self, shared: &Shared, question: &Question) {
        if self.report(self.me).is_none() {
            self.reports.insert(self.me, Ok(shared.answer(question).await));
        }
        let missing = self.image.brokers().values().filter(|broker| self.report(broker.id).is_none());
        let missing: Vec<(BrokerId, bool)> = missing.map(|broker| (broker.id, broker.fenced)).collect();
        let asked =
            missing.into_iter().map(|(id, is_fenced)| async move { (id, ask(shared, id, is_fenced, question).await) });
        self.reports.extend(join_all(asked).await);
    }

    fn report(&self, broker: BrokerId) -> Option<&Report> {
        self.reports.get(&broker)?.as_ref().ok()
    }

    fn answers(&self) -> impl Iterator<Item = (BrokerId, &Report)> {
        self.reports.iter().filter_map(|(broker, report)| Some((*broker, report.as_ref().ok()?)))
    }
}

pub(super) async fn status(shared: &Shared, query: &str) -> String {
    let (image, query) = (known_image(shared), PageQuery::parse(query));
    let mut view = View::new(shared, &image, &query);
    let question = view.rows.question(&query);
    view.ask(shared, &question).await;
    let history = lock(&shared.histories).merge(view.answers().map(|(id, report)| (id, &report.history[..])), now());
    page(&view, &history).into_string()
}

/// The troubles that the page would show, for `chronik health`.
pub(super) async fn cluster_troubles(shared: &Shared) -> Vec<Trouble> {
    let (image, query, question) = (known_image(shared), PageQuery::default(), Question::default());
    let mut view = View::new(shared, &image, &query);
    view.ask(shared, &question).await;
    // A script acts on the answer, so one late report is not enough to call a broker silent.
    view.ask(shared, &question).await;
    troubles::find(&view)
}

/// This broker's share of the troubles, for its metrics: its own, and on the controller also those that the metadata
/// shows. A scrape waits for no other broker.
pub(super) fn local_troubles(shared: &Shared) -> Vec<Trouble> {
    let (image, query) = (known_image(shared), PageQuery::default());
    let (mut view, report) = (View::new(shared, &image, &query), shared.report(&Question::default()));
    if image.controller() != Some(view.me) {
        return troubles::of_controller(&view).into_iter().chain(report.troubles).collect();
    }
    let fenced = image.brokers().values().filter(|broker| broker.fenced);
    view.reports.extend(fenced.map(|broker| (broker.id, Err(Unanswered::Silent))));
    view.reports.insert(view.me, Ok(report));
    troubles::find(&view)
}

fn known_image(shared: &Shared) -> Arc<Image> {
    shared.image().unwrap_or_else(|| Image::empty("not known yet", []).into())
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
                title { (troubles::headline(&troubles)) @if let Some(name) = view.query.subject() { " · " (name) } " · Chronik" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="page.css";
                script src="page.js" defer {}
            }
            body {
                header {
                    a href="." { h1 { "Chronik" } }
                    form { input type="search" name="filter" value=(view.query.filter) placeholder="Find topics and groups" aria-label="Find topics and groups"; }
                }
                p #silence .trouble.critical role="alert" hidden {}
                main {
                    p .about {
                        "Cluster " code { (view.image.cluster_id()) } ", as broker " (view.me.0) " sees it · version " (program::version::text())
                    }
                    (troubles::section(view, &troubles))
                    @if !silent.is_empty() { p .note { "Rates, disks and groups lack the figures of broker " (silent.join(", ")) "." } }
                    @if let Some(name) = view.query.subject() { nav { a href="." { "Cluster" } " › " bdi { (name) } } }
                    @if view.query.topic.is_some() {
                        (topic::sections(view))
                    } @else if let Some(label) = &view.query.group {
                        (group::sections(view, label))
                    } @else {
                        @if view.query.filter.is_empty() {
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
