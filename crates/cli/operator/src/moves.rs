//! `chronik moves`: the reassignments in progress, the balancer's and the operators'.
//!
//! *Why* progress is approximate: it compares the sizes of two logs, which roll and compact on their own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use config::topic::loss::show_offsets;
use serde::Serialize;

use crate::survey::{Partition, Stored, Survey};
use crate::table::{ids, or_dash, table};
use crate::units::size;
use crate::{Common, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listing {
    moves: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    partition: Partition,
    /// The size of the leader's log.
    bytes: Option<u64>,
    /// The size of the smallest new replica.
    copied_bytes: Option<u64>,
    /// Why the move cannot go on.
    waits_for: Option<String>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let mut survey = Survey::take(client)?;
    survey.find_damage(client);
    let moving = || survey.partitions.iter().filter(|it| it.is_moving);
    let involved: BTreeSet<&i32> = moving().flat_map(|it| it.adding.iter().chain(&it.leader)).collect();
    let stored = survey.stored(client, |broker| involved.contains(&broker));
    let row = |partition: &Partition| {
        let bytes_on = |broker: &i32| Some(stored.get(broker)?.replicas.get(&partition.name()).copied().unwrap_or(0));
        Row {
            bytes: partition.leader.as_ref().and_then(bytes_on),
            copied_bytes: partition.adding.iter().map(bytes_on).min().flatten(),
            waits_for: waits_for(partition, &stored),
            partition: partition.clone(),
        }
    };
    args.common.print(&Listing { moves: moving().map(row).collect() });
    Ok(Verdict::Fine)
}

/// What a move lacks, other than time. `stored` is what the brokers have that it copies to.
pub(crate) fn waits_for(partition: &Partition, stored: &BTreeMap<i32, Stored>) -> Option<String> {
    let Partition { leader, isr, offline, adding, removing, damaged, .. } = partition;
    let lacking = || partition.behind().filter(|broker| !removing.contains(broker));
    let copying = || adding.iter().filter(|broker| !isr.contains(broker) && !removing.contains(broker));
    let is_full = |broker: &&i32| stored.get(broker).is_some_and(|it| it.without_space.contains(&partition.name()));
    if leader.is_none() {
        Some("a leader".to_owned())
    } else if let Some(broker) = copying().find(|broker| offline.contains(broker)) {
        Some(format!("broker {broker}"))
    } else if let Some(broker) = copying().find(is_full) {
        Some(format!("space on broker {broker}"))
    } else if copying().next().is_none() {
        lacking().next().map(|broker| format!("broker {broker} to be in sync"))
    } else {
        let damaged =
            damaged.iter().find(|damaged| Some(damaged.broker) == *leader && damaged.store_folder.is_none())?;
        Some(format!("the repair of the offsets {}", show_offsets(&damaged.offsets())))
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.moves.is_empty() {
            return writeln!(f, "no replica is being moved");
        }
        let rows = self.moves.iter().map(|Row { partition, bytes, copied_bytes, waits_for }| {
            let percent = copied_bytes.zip(*bytes).map(|(copied, all)| (copied * 100).checked_div(all).unwrap_or(100));
            let copied = or_dash(percent.map(|percent| format!("{} %", percent.min(100))));
            let (to, from) = (ids(&partition.adding), ids(&partition.removing));
            [partition.name(), from, to, or_dash(bytes.map(size)), copied, or_dash(waits_for.as_ref())]
        });
        table(f, ["PARTITION", "FROM", "TO", "SIZE", "COPIED", "WAITS FOR"], rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use extensions::damage::DamagedOffsets;

    #[test]
    fn a_move_says_what_it_waits_for() {
        let (replicas, isr, adding, removing) = (vec![1, 2, 4, 3], vec![1, 3], vec![4], vec![3]);
        let moving = Partition { leader: Some(1), replicas, isr, adding, removing, ..Partition::default() };
        let full = Stored { without_space: [moving.name()].into(), ..Stored::default() };
        assert_eq!(waits_for(&moving, &[(4, full)].into()).as_deref(), Some("space on broker 4"));
        let (topic, waiting) = (String::new(), |partition| waits_for(&partition, &BTreeMap::new()));
        let lost = DamagedOffsets {
            store_folder: None,
            broker: 1,
            topic,
            partition: 0,
            first_offset: 5,
            last_offset: 9,
            waits_for: None,
            risks_outcomes: false,
        };
        for (partition, lacks) in [
            (Partition { leader: None, ..moving.clone() }, Some("a leader")),
            (Partition { offline: vec![4], ..moving.clone() }, Some("broker 4")),
            (Partition { isr: vec![1, 3, 4], ..moving.clone() }, Some("broker 2 to be in sync")),
            (Partition { damaged: vec![lost], ..moving.clone() }, Some("the repair of the offsets 5-9")),
            (moving, None),
        ] {
            assert_eq!(waiting(partition).as_deref(), lacks);
        }
    }
}
