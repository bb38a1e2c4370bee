//! `chronik partition moves`: the reassignments in progress, the balancer's and the operators'.
//!
//! *Why* progress is approximate: it compares the sizes of two logs, which roll and compact on their own.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Instant;

use config::topic::loss::show_offsets;
use kafka_client::Client;
use serde::Serialize;
use units::{count, size};

use super::throttle::Throttles;
use crate::progress::{Copies, Copying, Left, Meter, Pace, Patience, WINDOW_MIN};
use crate::survey::{Partition, Stored, Survey};
use crate::table::{ids, or_dash, table};
use crate::{Common, Failure, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Shows the progress until nothing moves
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    patience: Patience,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listing {
    moves: Vec<Row>,
    directory_moves: Vec<DirectoryMove>,
    #[serde(flatten)]
    pace: Pace,
    #[serde(flatten)]
    throttles: Throttles,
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

#[derive(Serialize)]
pub(super) struct DirectoryMove {
    topic: String,
    partition: i32,
    pub(super) broker: i32,
    pub(super) from: String,
    to: String,
    bytes: Option<u64>,
    pub(super) copied_bytes: u64,
    waits_for: Option<String>,
}

/// The metadata, with what the brokers store.
pub(crate) struct Look {
    pub(crate) survey: Survey,
    pub(crate) stored: BTreeMap<i32, Stored>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let mut look = Look::at(Survey::take(client)?, client);
    if args.wait {
        args.patience.watch(client, "the moves go on", |client| {
            look = Look::take(client)?;
            let left = look.left(&look.survey.partitions);
            if left.is_none() {
                look.survey.check_whole(client)?;
                look.survey
                    .brokers
                    .iter()
                    .filter(|it| !it.fenced)
                    .try_for_each(|it| look.stored_on(it.id).map(drop))?;
            }
            Ok(left)
        })?;
    }
    let (begun, mut meter) = (Instant::now(), Meter::default());
    let mut measure = |look: &Look| {
        let left = look.left(&look.survey.partitions).unwrap_or_default();
        meter.add(begun.elapsed(), left.steps, left.copies)
    };
    let mut pace = measure(&look);
    if pace.left_bytes > 0 {
        std::thread::sleep(WINDOW_MIN);
        look = Look::at(Survey::take(client)?, client);
        pace = measure(&look);
    }
    let row = |partition: &Partition| Row {
        bytes: look.bytes(partition),
        copied_bytes: partition.adding.iter().map(|broker| look.bytes_on(partition, *broker)).min().flatten(),
        waits_for: waits_for(partition, &look.stored),
        partition: partition.clone(),
    };
    args.common.print(&Listing {
        moves: look.survey.partitions.iter().filter(|it| it.is_moving).map(row).collect(),
        directory_moves: look.survey.partitions.iter().flat_map(|it| look.directory_moves(it)).collect(),
        pace,
        throttles: Throttles::visible(client, &look.survey),
    });
    Ok(Verdict::Fine)
}

impl Look {
    pub(crate) fn take(client: &mut Client) -> Result<Look, Failure> {
        Ok(Look::at(Survey::take_current(client)?, client))
    }

    fn at(mut survey: Survey, client: &Client) -> Look {
        if survey.partitions.iter().any(|it| it.is_moving) {
            survey.find_damage(client);
        }
        Look { stored: survey.stored(client, |_| true), survey }
    }

    pub(crate) fn stored_on(&self, broker: i32) -> Result<&Stored, Failure> {
        self.stored.get(&broker).ok_or_else(|| Failure::Transient(format!("broker {broker} does not answer")))
    }

    /// The size of the leader's log.
    pub(crate) fn bytes(&self, partition: &Partition) -> Option<u64> {
        self.bytes_on(partition, partition.leader?)
    }

    fn bytes_on(&self, partition: &Partition, broker: i32) -> Option<u64> {
        let (stored, name) = (self.stored.get(&broker)?, partition.name());
        let arrived = stored.next_home_of(&name).map(|it| it.arriving[&name]);
        Some(stored.replicas.get(&name).copied().max(arrived).unwrap_or(0))
    }

    /// How far the replicas on these brokers are. `None` if the leader has not told its size.
    pub(crate) fn copying(&self, partition: &Partition, brokers: &[i32]) -> Option<(String, Copying)> {
        let bytes = self.bytes(partition)?;
        let done_bytes = brokers.iter().map(|it| self.bytes_on(partition, *it).unwrap_or(0).min(bytes)).sum();
        Some((partition.name(), Copying { done_bytes, left_bytes: bytes * brokers.len() as u64 - done_bytes }))
    }

    pub(super) fn directory_moves(&self, partition: &Partition) -> Vec<DirectoryMove> {
        let name = partition.name();
        let on = |broker: &i32| {
            let stored = self.stored.get(broker)?;
            let (from, to) = (stored.home_of(&name)?, stored.next_home_of(&name)?);
            let awaited = partition.behind().next().filter(|_| partition.isr.contains(broker));
            Some(DirectoryMove {
                topic: partition.topic.clone(),
                partition: partition.partition,
                broker: *broker,
                from: from.path.clone(),
                to: to.path.clone(),
                bytes: self.bytes(partition),
                copied_bytes: to.arriving[&name],
                waits_for: awaited.map(|other| format!("broker {other} to be in sync")),
            })
        };
        partition.replicas.iter().filter_map(on).collect()
    }

    /// `None` if none of these partitions moves.
    pub(crate) fn left<'a>(&self, partitions: impl IntoIterator<Item = &'a Partition>) -> Option<Left> {
        let (mut moving, mut steps, mut reasons, mut copies) = (0, 0, Vec::new(), Copies::new());
        for it in partitions {
            let local = self.directory_moves(it);
            if !it.is_moving && local.is_empty() {
                continue;
            }
            (moving, steps) = (moving + 1, steps + usize::from(it.is_moving) + local.len());
            let is_new = |broker: &i32| it.adding.contains(broker) && !it.isr.contains(broker);
            if let Some((name, mut copy)) = self.copying(it, &Vec::from_iter(it.target().into_iter().filter(is_new))) {
                for each in local.iter().filter(|each| !is_new(&each.broker)) {
                    copy.done_bytes += each.copied_bytes;
                    copy.left_bytes += each.bytes.unwrap_or(0).saturating_sub(each.copied_bytes);
                }
                copies.insert(name, copy);
            }
            let awaited = match it.is_moving {
                true => waits_for(it, &self.stored),
                false => local.into_iter().find_map(|each| each.waits_for),
            };
            reasons.extend(awaited.map(|what| format!("{} waits for {what}", it.name())));
        }
        (moving > 0).then(|| Left { summary: format!("{} moving", count(moving, "partition")), steps, reasons, copies })
    }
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
        let row = |[name, from, to]: [String; 3], bytes: Option<u64>, copied: Option<u64>, awaited: Option<&String>| {
            let percent = copied.zip(bytes).map(|(copied, all)| (copied * 100).checked_div(all).unwrap_or(100));
            let copied = or_dash(percent.map(|percent| format!("{} %", percent.min(100))));
            [name, from, to, or_dash(bytes.map(size)), copied, or_dash(awaited)]
        };
        let far = self.moves.iter().map(|Row { partition: it, bytes, copied_bytes, waits_for }| {
            row([it.name(), ids(&it.removing), ids(&it.adding)], *bytes, *copied_bytes, waits_for.as_ref())
        });
        let local = self.directory_moves.iter().map(|it| {
            let [from, to] = [&it.from, &it.to].map(|path| format!("{}:{path}", it.broker));
            let name = format!("{}-{}", it.topic, it.partition);
            row([name, from, to], it.bytes, Some(it.copied_bytes), it.waits_for.as_ref())
        });
        match Vec::from_iter(far.chain(local)) {
            rows if rows.is_empty() => writeln!(f, "no replica is being moved")?,
            rows => table(f, ["PARTITION", "FROM", "TO", "SIZE", "COPIED", "WAITS FOR"], rows)?,
        }
        if self.pace.left_bytes > 0 {
            writeln!(f, "{}", self.pace)?;
        }
        self.throttles.reminder().map_or(Ok(()), |line| writeln!(f, "{line}"))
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
