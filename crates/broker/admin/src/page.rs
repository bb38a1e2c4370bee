//! The status page: the whole cluster as this broker sees it, trouble first. The URL's query chooses a tab, or
//! one broker, topic or group.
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
mod brokers;
mod cells;
mod charts;
mod configs;
mod deleted;
mod frame;
mod group;
mod losses;
mod query;
mod rows;
mod tables;
mod top;
mod topic;
mod traffic;
mod transactions;
mod troubles;
pub(super) mod units;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::quorum::Unanswered;
use config::Config;
use config::deleting::Disagreement;
use config::running::Running;
use extensions::trouble::Trouble;
use futures_util::future::join_all;
use maud::{Html, html};
use metadata::image::Image;
use model::BrokerId;
use runtime::Rt;

use super::report::{Question, Report};
use super::timeline::Timeline;
use super::{ANSWER_MAX, Shared, lock};
use query::{PageQuery, Tab};
use rows::Rows;

/// How many of a report's samples may not have been collected yet.
const NEWEST_SAMPLES: usize = 5;

struct View<'a> {
    me: BrokerId,
    config: &'a Config,
    image: &'a Image,
    query: &'a PageQuery,
    rows: Rows<'a>,
    disagreements: Vec<Disagreement>,
    /// Of this broker, and of the others that are not known to be down.
    reports: BTreeMap<BrokerId, Result<Report, Unanswered>>,
    wall_ms: i64,
    /// When each broker was last known to be up.
    up_at_ms: BTreeMap<BrokerId, i64>,
}

impl<'a> View<'a> {
    /// Without reports.
    fn new(shared: &'a Shared, image: &'a Image, query: &'a PageQuery) -> View<'a> {
        let me = shared.config.process.node_id;
        let running = Running::of(&shared.config, image, me);
        let (rows, disagreements) = (Rows::choose(image, &running.broker(), query), running.disagreements().collect());
        let (config, wall_ms, up_at_ms) = (&shared.config, Rt::Ring.wall_ms(), lock(&shared.timeline).up_at_ms());
        View { me, config, image, query, rows, disagreements, reports: BTreeMap::new(), wall_ms, up_at_ms }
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

    /// How long ago a wall time was.
    fn time_since(&self, at_ms: i64) -> String {
        ::units::time(self.wall_ms.saturating_sub(at_ms).try_into().unwrap_or(0))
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
    let mut timeline = lock(&shared.timeline);
    // The newest samples may not have been collected yet.
    for (broker, Report { history, .. }) in view.answers() {
        timeline.fill(broker, history[..history.len().min(NEWEST_SAMPLES)].into());
    }
    frame::around(&view, &content(&view, &timeline)).into_string()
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
    shared.ask(broker, question, if is_fenced { ANSWER_MAX / 6 } else { ANSWER_MAX }).await
}

fn content(view: &View<'_>, timeline: &Timeline) -> Html {
    match view.query {
        PageQuery { topic: Some(_), .. } => topic::sections(view),
        PageQuery { group: Some(label), .. } => group::sections(view, label),
        PageQuery { broker: Some(id), .. } => brokers::one(view, *id, timeline),
        PageQuery { tab: Tab::Overview, filter, .. } => html! {
            @if filter.is_empty() { (traffic::section(view, timeline)) (brokers::list(view)) }
            (tables::partitions_in_trouble(view))
            (tables::moves(view))
            (tables::groups(view))
            (tables::topics(view))
        },
        PageQuery { tab: Tab::Brokers, .. } => {
            html! { (brokers::list(view)) (brokers::disks(view)) (losses::section(view)) (tables::moves(view)) }
        }
        PageQuery { tab: Tab::Top, .. } => top::sections(view),
        PageQuery { tab: Tab::Topics, .. } => tables::topics(view),
        PageQuery { tab: Tab::Groups, .. } => html! { (tables::groups(view)) (tables::queues(view)) },
        PageQuery { tab: Tab::Transactions, .. } => transactions::sections(view),
        PageQuery { tab: Tab::Deleted, .. } => deleted::section(view),
        PageQuery { tab: Tab::Acls, .. } => acls::section(view),
    }
}
