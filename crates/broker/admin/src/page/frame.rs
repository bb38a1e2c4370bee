//! What every page has around its content: the tabs, the search, the verdict and the footer.

use maud::{DOCTYPE, Html, html};

use super::cells::ids;
use super::query::Tab;
use super::{View, troubles};

pub(super) fn around(view: &View<'_>, content: &Html) -> Html {
    let (query, troubles) = (view.query, troubles::find(view));
    let silent = Vec::from_iter(view.image.live_brokers().map(|it| it.id).filter(|id| view.report(*id).is_none()));
    let (searched, hint) = match query.tab {
        Tab::Topics => (query.tab, "Find topics"),
        Tab::Groups => (query.tab, "Find groups"),
        Tab::Deleted => (query.tab, "Find deleted topics"),
        Tab::Acls => (query.tab, "Find ACLs"),
        Tab::Overview | Tab::Top | Tab::Brokers | Tab::Transactions => (Tab::Overview, "Find topics and groups"),
    };
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (troubles::headline(&troubles)) " · " (query.subject().as_deref().unwrap_or(query.tab.title())) " · Chronik" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="page.css";
                script src="page.js" defer {}
            }
            body {
                header {
                    a href="." { h1 { "Chronik" } }
                    nav #tabs {
                        @for tab in Tab::ALL { a href=(tab.link()) aria-current=[(tab == query.tab).then_some("page")] { (tab.title()) } }
                    }
                    form {
                        input type="search" name="filter" value=(query.filter) placeholder=(hint) aria-label=(hint) autocomplete="off";
                        input type="hidden" name="view" value=(searched.name());
                    }
                }
                p #silence .trouble.critical role="alert" hidden {}
                main {
                    (troubles::section(view, &troubles))
                    p .note hidden[silent.is_empty()] { @if !silent.is_empty() { "This page lacks the figures of broker " (ids(&silent)) "." } }
                    @if let Some(name) = query.subject() { nav { a href=(query.tab.link()) { (query.tab.title()) } " › " bdi { (name) } } }
                    (content)
                }
                footer {
                    span { "Cluster " code { (view.image.cluster_id()) } ", as broker " (view.me.0) " sees it · version " (program::version::text()) }
                    @for route in ["metrics", "live", "ready", "stoppable"] { a href=(route) { "/" (route) } " " }
                }
            }
        }
    }
}
