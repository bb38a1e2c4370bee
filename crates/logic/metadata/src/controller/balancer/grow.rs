//! Gives the coordinators' topics the replicas that they would get today. They may be from a time with one broker.

use super::layout::Layout;
use super::planner::{Goal, Situation};
use crate::controller::transactions_topic;

pub(super) fn internal_topics(layout: &mut Layout, situation: &Situation) {
    let Some(defaults) = situation.image.replication_defaults() else { return };
    let transactions = transactions_topic(&situation.image).map(|topic| topic.id);
    for index in layout.classes[1].clone().into_iter().flatten() {
        let own_factor = situation.circumstances.settings.transactions_replication_factor;
        let own_factor = own_factor.filter(|_| transactions == Some(layout.parts[index].id.topic_id));
        let wanted = usize::try_from(own_factor.unwrap_or(defaults.offsets_replication_factor)).unwrap_or(1);
        while let part = &layout.parts[index]
            && part.replicas.len() < wanted
            && part.is_settled
            && !part.is_placed
            && let Some(to) = (0..layout.nodes.len())
                .filter(|to| layout.has_room(part, *to) && layout.keeps_sites(part, part.replicas[0], *to))
                .min_by_key(|to| (layout.crowding(&part.replicas, *to, *to), layout.nodes[*to].replicas))
        {
            layout.add(index, to, Goal::Rebuild);
        }
    }
}
