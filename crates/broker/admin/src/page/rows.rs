//! Chooses the topics, partitions and moves that a page shows, in one pass over the image. Pure.

use config::broker::BrokerConfig;
use extensions::load::Selection;
use metadata::image::{Image, Partition, Topic};

use super::query::{PageQuery, Tab};
use crate::excerpt::{Excerpt, PAGE_ROWS};
use crate::report::{Question, broker, group};

/// Number of rows of the tables that show only the worst or the first.
const SHORT_ROWS: usize = 10;

/// The worst comes first. The names are those of `chronik partition list`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    NoLeader,
    UnderMinIsr,
    UnderReplicated,
    Ok,
}

impl State {
    fn of(partition: &Partition, min_insync_replicas: impl FnOnce() -> usize) -> State {
        let established = partition.established();
        if partition.leader.is_none() {
            State::NoLeader
        } else if established.iter().all(|broker| partition.isr.contains(broker)) {
            State::Ok
        } else if partition.isr.len() < min_insync_replicas().min(established.len()) {
            State::UnderMinIsr
        } else {
            State::UnderReplicated
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct PartitionRow<'a> {
    pub(super) topic: &'a Topic,
    pub(super) index: i32,
    pub(super) partition: &'a Partition,
    pub(super) state: State,
}

impl PartitionRow<'_> {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic.name, self.index)
    }
}

pub(super) struct TopicRow<'a> {
    pub(super) topic: &'a Topic,
    pub(super) worst: State,
    /// The number of partitions in that state.
    pub(super) affected: usize,
}

pub(super) struct Rows<'a> {
    /// The number of the cluster's partitions in each state, whatever the filter.
    pub(super) counts: [usize; 4],
    pub(super) in_trouble: Excerpt<PartitionRow<'a>>,
    pub(super) moves: Excerpt<PartitionRow<'a>>,
    pub(super) topics: Excerpt<TopicRow<'a>>,
    /// The partitions of [`PageQuery::topic`].
    pub(super) of_topic: Excerpt<PartitionRow<'a>>,
}

impl<'a> Rows<'a> {
    pub(super) fn choose(image: &'a Image, config: &BrokerConfig, query: &PageQuery) -> Rows<'a> {
        let (mut counts, mut topics) = ([0; 4], Vec::new());
        let (mut in_trouble, mut moves, mut of_topic) = (Vec::new(), Vec::new(), Vec::new());
        for topic in image.listed_topics() {
            let is_opened = query.topic.as_deref() == Some(&topic.name);
            let is_shown = is_opened || (query.topic.is_none() && query.group.is_none() && query.finds(&topic.name));
            let minimum =
                std::cell::LazyCell::new(|| config::topic::effective(&topic.configs, config).min_insync_replicas);
            let mut row = TopicRow { topic, worst: State::Ok, affected: 0 };
            for (index, partition) in topic.partitions.iter() {
                let state = State::of(partition, || *minimum);
                counts[state as usize] += 1;
                if state < row.worst {
                    (row.worst, row.affected) = (state, 0);
                }
                row.affected += usize::from(state == row.worst);
                let row = PartitionRow { topic, index: *index, partition, state };
                let is_shown = is_shown && query.broker.is_none_or(|broker| partition.replicas.contains(&broker));
                in_trouble.extend((is_shown && state != State::Ok).then_some(row));
                moves.extend((is_shown && partition.is_moving()).then_some(row));
                of_topic.extend(is_opened.then_some(row));
            }
            topics.extend(is_shown.then_some(row));
        }
        in_trouble.sort_by_key(|row| (row.state, row.topic.name.starts_with("__")));
        topics.sort_by_key(|row| (row.worst, row.topic.name.starts_with("__")));
        of_topic.sort_by_key(|row| row.state);
        Rows {
            counts,
            in_trouble: Excerpt::page(in_trouble, 0, SHORT_ROWS),
            moves: Excerpt::page(moves, 0, SHORT_ROWS),
            topics: match query.tab {
                Tab::Topics => Excerpt::page(topics, query.page, PAGE_ROWS),
                _ => Excerpt::page(topics, 0, SHORT_ROWS),
            },
            of_topic: Excerpt::page(of_topic, query.page, PAGE_ROWS),
        }
    }

    pub(super) fn question(&self, query: &PageQuery) -> Question {
        let partitions = [&self.in_trouble, &self.moves, &self.of_topic].into_iter().flat_map(|some| &some.rows);
        Question {
            logs: None,
            topics: self.topics.rows.iter().map(|row| row.topic.name.to_string()).collect(),
            partitions: partitions.map(|row| (row.topic.name.to_string(), row.index)).collect(),
            // This finds the summary of an opened group.
            filter: query.group.as_ref().map_or_else(|| query.filter.clone(), |group| group.to_lowercase()),
            groups: Some(groups_wanted(query)),
            groups_of: query.topic.clone(),
            group: query.group.clone().map(|label| group::Asked {
                label,
                member_page: query.member_page,
                partition_page: query.page,
            }),
            broker: query.broker.map(|id| broker::Asked { id: id.0, page: query.page }),
            transactions: query.tab == Tab::Transactions,
            // Ask each broker for extra rows: a client may be among the busiest of the cluster without being so on each
            // broker.
            busiest: (query.tab == Tab::Top).then_some(Selection { order: query.order, rows: 2 * PAGE_ROWS }),
            track: None,
        }
    }
}

/// The page of groups that is shown, and its number of rows.
pub(super) fn page_of_groups(query: &PageQuery) -> (usize, usize) {
    match query.tab {
        Tab::Groups => (query.page, PAGE_ROWS),
        _ if query.topic.is_some() => (0, PAGE_ROWS),
        _ => (0, SHORT_ROWS),
    }
}

/// One broker may coordinate all groups up to the end of the page. One more shows that another page follows.
pub(super) fn groups_wanted(query: &PageQuery) -> usize {
    let (page, rows) = page_of_groups(query);
    (page + 1) * rows + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::image_of;

    #[test]
    fn a_partition_is_counted_by_its_in_sync_replicas_whatever_the_filter() {
        let config = config::Config::default().broker;
        let rows = |isr: &[i32], query: &str| {
            let image = image_of(isr);
            let rows = Rows::choose(&image, &config, &PageQuery::parse(query));
            (rows.counts, rows.in_trouble.total, rows.topics.total)
        };
        assert_eq!(rows(&[1, 2, 3], ""), ([0, 0, 0, 1], 0, 1));
        assert_eq!(rows(&[1, 2], "filter=+ORD"), ([0, 0, 1, 0], 1, 1));
        assert_eq!(rows(&[1], "filter=other"), ([0, 1, 0, 0], 0, 0));
    }
}
