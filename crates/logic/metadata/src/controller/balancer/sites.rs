//! Brings partitions into the sites, and the roles, that their topics' `replica.placement` asks for.
//!
//! *Invariants*: replicas that are in the right site stay, so a change of the leading site copies nothing. A partition
//! changes only if its whole placement can be met.

use std::ops::Range;

use super::layout::{Indexes, Layout};
use super::planner::{BrokerState, Stuck};
use super::scale::{Role, Scale};
use crate::controller::reassign::meant_asynchronous;
use crate::image::{Image, Placement, SiteReplicas};

pub(super) fn place(layout: &mut Layout, image: &Image) -> Vec<Stuck> {
    let mut stuck = Vec::new();
    for class in layout.classes.clone() {
        let mut scale = Scale::of(layout, &class, Role::Replica);
        class.iter().for_each(|parts| place_topic(layout, image, &mut scale, parts.clone(), &mut stuck));
    }
    stuck
}

fn place_topic(layout: &mut Layout, image: &Image, scale: &mut Scale, parts: Range<usize>, stuck: &mut Vec<Stuck>) {
    let Some(topic) = layout.parts[parts.clone()].first().and_then(|part| image.topic(part.id.topic_id)) else {
        return;
    };
    let placement = image.placement(&topic.configs);
    for index in parts {
        let part = &layout.parts[index];
        let Some(partition) = topic.partition(part.id.partition) else { continue };
        let replicas = match placement.as_ref().filter(|it| !it.is_met_by(image, partition.target())) {
            Some(placement) => choose(layout, image, scale, index, placement),
            // A reassignment in progress corrects the roles by itself.
            None if partition.is_moving() => continue,
            None if partition.asynchronous == meant_asynchronous(image, topic, partition, partition.target()) => {
                continue;
            }
            None => Some(part.replicas.clone()),
        };
        let Some(replicas) = replicas else {
            let why = "a site of its replica.placement has too few working brokers with room for it";
            stuck.push(Stuck { partition: part.id, broker: partition.replicas[0], why });
            continue;
        };
        let weight = scale.weight(part);
        part.replicas.iter().for_each(|node| scale.add(weight, *node, -1.0));
        replicas.iter().for_each(|node| scale.add(weight, *node, 1.0));
        layout.place(index, replicas);
    }
}

/// The replicas that meet the placement, or `None` if a site cannot take its share.
fn choose(layout: &Layout, image: &Image, scale: &Scale, index: usize, placement: &Placement) -> Option<Indexes> {
    let (part, mut chosen) = (&layout.parts[index], Indexes::new());
    for SiteReplicas { site, count, .. } in placement.sites() {
        let is_there = |node: &usize| image.is_in_site(layout.nodes[*node].id, site);
        let mut there: Indexes = part.replicas.iter().copied().filter(is_there).collect();
        if there.len() > *count {
            there.sort_by_key(|node| layout.nodes[*node].state != BrokerState::Steady);
            there.truncate(*count);
        }
        while there.len() < *count {
            let rank = |to: usize| (layout.crowding(&there, to, to), scale.excess(scale.weight(part), to));
            let free =
                (0..layout.nodes.len()).filter(|to| is_there(to) && !there.contains(to) && layout.has_room(part, *to));
            there.push(free.reduce(|best, to| if rank(to) < rank(best) { to } else { best })?);
        }
        chosen.extend(there);
    }
    Some(chosen)
}
