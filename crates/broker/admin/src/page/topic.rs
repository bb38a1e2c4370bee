//! The page of one topic: its consumer groups, partitions, configs and ACLs.
//!
//! *Invariants*: it shows no record, and no config that DescribeConfigs withholds.

use config::running::Running;
use config::topic::describe;
use maud::{Html, html};

use super::cells::pages;
use super::query::{PageQuery, Tab};
use super::{View, acls, configs, tables};
use crate::report::broker::Setting;

pub(super) fn sections(view: &View<'_>) -> Html {
    let Some(row) = view.rows.topics.rows.first() else {
        return missing(view);
    };
    let described = describe::topic(&row.topic.configs, &Running::of(view.config, view.image, view.me));
    let partitions = &view.rows.of_topic;
    html! {
        (tables::topics(view))
        (tables::groups(view))
        (tables::queues(view))
        (tables::moves(view))
        (tables::partitions(view, "Partitions", partitions, &pages(partitions, |page| view.query.link(page))))
        (configs::section("Configs", "", &Setting::list(described)))
        (acls::of_topic(view, &row.topic.name))
    }
}

fn missing(view: &View<'_>) -> Html {
    let Some(deleted) = view.image.hidden_topics().find(|it| view.query.topic.as_deref() == Some(&it.name)) else {
        return html! { p #missing .note { "There is no such topic." } };
    };
    let query = PageQuery { tab: Tab::Deleted, filter: deleted.name.to_lowercase(), ..PageQuery::default() };
    html! { p #missing .note { "This topic is deleted, but it " a href=(query.link(0)) { "can be brought back" } "." } }
}
