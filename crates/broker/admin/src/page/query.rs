//! Reads and writes the query of the page's URL. Names are never part of the path, where a browser would resolve `..`.

use extensions::load::Order;
use model::BrokerId;
use url::form_urlencoded;

use crate::excerpt::label;

/// Longer texts in a query are cut; no topic has a longer name.
const QUERY_CHARS_MAX: usize = 250;

pub(super) const SORT_ORDER_NAMES: [(Order, &str); 5] = [
    (Order::Bytes, "bytes"),
    (Order::Produced, "produced"),
    (Order::Consumed, "consumed"),
    (Order::Requests, "requests"),
    (Order::Throttled, "throttled"),
];

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Tab {
    #[default]
    Overview,
    Top,
    Brokers,
    Topics,
    Groups,
    Transactions,
    Deleted,
    Acls,
}

impl Tab {
    pub(super) const ALL: [Tab; 8] =
        [Tab::Overview, Tab::Top, Tab::Brokers, Tab::Topics, Tab::Groups, Tab::Transactions, Tab::Deleted, Tab::Acls];

    pub(super) fn name(self) -> &'static str {
        ["overview", "top", "brokers", "topics", "groups", "transactions", "deleted", "acls"][self as usize]
    }

    pub(super) fn title(self) -> &'static str {
        ["Overview", "Top", "Brokers", "Topics", "Groups", "Transactions", "Deleted topics", "ACLs"][self as usize]
    }

    pub(super) fn link(self) -> String {
        PageQuery { tab: self, ..PageQuery::default() }.link(0)
    }
}

/// At most one of `topic`, `group` and `broker` is set. That *subject* determines the tab.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PageQuery {
    pub(super) tab: Tab,
    /// In lower case.
    pub(super) filter: String,
    pub(super) topic: Option<String>,
    /// The [`label`] of a group's id.
    pub(super) group: Option<String>,
    pub(super) broker: Option<BrokerId>,
    /// The charts show an hour instead of five minutes.
    pub(super) shows_hour: bool,
    /// The figure by which the busiest clients and topics are sorted.
    pub(super) order: Order,
    /// Of the main table, from 0.
    pub(super) page: usize,
    pub(super) member_page: usize,
}

impl PageQuery {
    pub(super) fn parse(query: &str) -> PageQuery {
        let exact = |name: &str| form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name).map(|it| it.1);
        let value = |name: &str| Some(exact(name)?.trim().chars().take(QUERY_CHARS_MAX).collect::<String>());
        let page = |name| value(name).and_then(|page| page.parse::<u32>().ok()).unwrap_or(1).saturating_sub(1) as usize;
        let order = exact("sort").and_then(|sort| SORT_ORDER_NAMES.into_iter().find(|(_, name)| *name == sort));
        let rest = PageQuery {
            filter: value("filter").unwrap_or_default().to_lowercase(),
            shows_hour: exact("last").is_some_and(|time| time == "1h"),
            order: order.unwrap_or_default().0,
            page: page("page"),
            member_page: page("members"),
            ..PageQuery::default()
        };
        if let Some(name) = value("topic") {
            PageQuery { tab: Tab::Topics, topic: Some(name), ..rest }
        } else if let Some(id) = exact("group") {
            PageQuery { tab: Tab::Groups, group: Some(label(&id).into_owned()), ..rest }
        } else if let Some(id) = value("broker") {
            PageQuery { tab: Tab::Brokers, broker: id.parse().ok().map(BrokerId), ..rest }
        } else {
            let named = exact("view").and_then(|name| Tab::ALL.into_iter().find(|tab| tab.name() == name));
            PageQuery { tab: named.unwrap_or(Tab::Overview), ..rest }
        }
    }

    pub(super) fn link(&self, page: usize) -> String {
        let mut query = form_urlencoded::Serializer::for_suffix(String::from("?"), 1);
        query.extend_pairs(self.subject().is_none().then_some(("view", self.tab.name())));
        query.extend_pairs(self.topic.iter().map(|topic| ("topic", topic)));
        query.extend_pairs(self.group.iter().map(|group| ("group", group)));
        query.extend_pairs(self.broker.map(|broker| ("broker", broker.0.to_string())));
        query.extend_pairs((!self.filter.is_empty()).then_some(("filter", &self.filter)));
        query.extend_pairs(self.shows_hour.then_some(("last", "1h")));
        let order = SORT_ORDER_NAMES.into_iter().find(|(order, _)| *order == self.order && *order != Order::default());
        query.extend_pairs(order.map(|(_, name)| ("sort", name)));
        let pages = [("page", page), ("members", self.member_page)].into_iter().filter(|(_, page)| *page > 0);
        query.extend_pairs(pages.map(|(name, page)| (name, (page + 1).to_string()))).finish()
    }

    /// The name of the topic, group or broker that the page is about.
    pub(super) fn subject(&self) -> Option<String> {
        self.topic.as_ref().or(self.group.as_ref()).cloned().or_else(|| Some(format!("Broker {}", self.broker?.0)))
    }

    pub(super) fn finds(&self, name: &str) -> bool {
        self.filter.is_empty() || name.to_lowercase().contains(&self.filter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::excerpt::Excerpt;

    #[test]
    fn links_keep_the_query_and_absurd_pages_are_the_last() {
        for link in
            ["?topic=t&filter=a%26b%3D%22c&page=3", "?broker=2&last=1h&page=3", "?view=top&sort=requests&page=3"]
        {
            assert_eq!(PageQuery::parse(&link[1..]).link(2), link);
        }
        let tabs = ["view=x", "broker=x", "view=acls&group=g"].map(|query| PageQuery::parse(query).tab);
        assert_eq!(tabs, [Tab::Overview, Tab::Brokers, Tab::Groups]);
        assert_eq!(["page=0", "page=-1", "page=x", "%"].map(|query| PageQuery::parse(query).page), [0; 4]);
        assert_eq!(Excerpt::page(Vec::from_iter(0..7), PageQuery::parse("page=4000000000").page, 3).rows, [6]);
    }
}
