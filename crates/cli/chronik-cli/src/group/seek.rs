//! `chronik group seek`: replaces the offsets of a group.

use std::path::PathBuf;

use kafka_client::cluster::{Cluster, Each, keys};
use operator::table::or_dash;
use operator::{Common, Consent, Outcome, note};
use serde_json::json;

use super::commits::Commit;
use super::kind::Kind;
use super::{check_stopped, offsets_file};
use crate::Result;
use crate::position::{self, FORMS, Isolation, Position};
use crate::terminal::{say, show, table};

#[derive(clap::Args)]
pub(crate) struct Seek {
    /// The group
    group: String,
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, help = format!("The next record to read: {FORMS}"))]
    #[arg(group = "target", required_unless_present_any = ["by", "from_file", "export"])]
    to: Option<Position>,
    /// Moves each committed offset forward by N, or back if N is negative
    #[arg(long, value_name = "N", allow_negative_numbers = true, group = "target")]
    by: Option<i64>,
    /// Takes the offsets from lines of TOPIC,PARTITION,OFFSET, also with semicolons, tabs or a header
    #[arg(long, value_name = "FILE", group = "target")]
    from_file: Option<PathBuf>,
    /// Only these topics, which the group need not have read yet [default: all that it has offsets for]
    #[arg(short, long, value_name = "TOPIC,..", value_delimiter = ',')]
    topic: Vec<String>,
    /// Only these partitions [default: all]
    #[arg(short, long, value_name = "N,..", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Creates a share group if the group does not exist yet
    #[arg(long)]
    share: bool,
    /// Shows the new offsets, and changes nothing
    #[arg(long)]
    dry_run: bool,
    /// Prints the new offsets for --from-file, or the present ones if none are given, and changes nothing
    #[arg(long, conflicts_with = "json")]
    export: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

impl Seek {
    pub(super) fn run(&self) -> Outcome {
        let (cluster, group, writes) = (&mut self.common.cluster()?, &self.group, !self.dry_run && !self.export);
        if writes {
            check_stopped(cluster, group)?;
        }
        let kind = match (Kind::of(cluster, group)?, self.share) {
            (Some(Kind::Consumer), true) => {
                let remedy = "leave out --share, or run `chronik group delete` first";
                return Err(format!("group {group} is a consumer group: {remedy}").into());
            }
            (Some(Kind::Share), _) | (None, true) => Kind::Share,
            (None, false) if writes => {
                note("this creates a consumer group; add --share for a share group");
                Kind::Consumer
            }
            (_, false) => Kind::Consumer,
        };
        let mut old = kind.read(cluster, group, if writes { Isolation::Committed } else { Isolation::Uncommitted })?;
        old.retain(|_, offset| *offset >= 0);
        let new = self.plan(cluster, &old)?;
        if self.export {
            return say(Vec::from_iter(new.iter().map(|(it, to)| format!("{},{},{to}", it.topic, it.index))).join("\n"));
        }
        if old.is_empty() {
            note(format_args!("group {group} is new, or has no committed offsets"));
        } else if kind == Kind::Share {
            note("all records from the new offsets on will be delivered, also those that the group has finished");
        }
        let rows =
            new.iter().map(|(it, to)| [it.topic.clone(), it.index.to_string(), or_dash(old.get(it)), to.to_string()]);
        let plan = table(["TOPIC", "PARTITION", "OLD OFFSET", "NEW OFFSET"], rows);
        if writes {
            self.consent.ask(&cluster.any, &plan, &format!("replace these offsets of group {group}"))?;
            let commits = new.iter().map(|(it, to)| (it.clone(), Commit::at(*to))).collect();
            if !kind.write(cluster, group, &commits)? {
                return Err(format!("a consumer has joined group {group}: stop it first").into());
            }
        } else {
            note("this is a dry run: nothing is changed");
        }
        let moves =
            new.iter().map(|(it, to)| json!({"topic": it.topic, "partition": it.index, "from": old.get(it), "to": to}));
        show(&self.common, json!({"name": group, "dry_run": !writes, "partitions": Vec::from_iter(moves)}), plan)
    }

    fn plan(&self, cluster: &mut Cluster, old: &Each<i64>) -> Result<Each<i64>> {
        let mut offsets = self.from_file.as_deref().map_or_else(|| Ok(old.clone()), offsets_file::read)?;
        let source = self.from_file.as_ref().map_or(format!("group {}", self.group), |it| it.display().to_string());
        let topics = if self.topic.is_empty() {
            offsets.keys().map(|it| it.topic.clone()).collect()
        } else {
            self.topic.clone()
        };
        if topics.is_empty() {
            return Err(format!("{source} has no committed offsets: check its name, or give --to and --topic").into());
        }
        let partitions = cluster.partitions(&topics, &self.partition)?;
        if let Some(to) = self.to {
            let ranges = position::ranges(cluster, &partitions, Isolation::Uncommitted)?;
            to.check_reached(&ranges)?;
            return to.within(cluster, &ranges);
        }
        offsets.retain(|it, _| {
            (self.topic.is_empty() || self.topic.contains(&it.topic))
                && (self.partition.is_empty() || self.partition.contains(&it.index))
        });
        if let Some(missing) = offsets.keys().find(|it| partitions.binary_search(it).is_err()) {
            return Err(format!("{source} has an offset for {missing}, but there is no such partition").into());
        }
        if offsets.is_empty() {
            return Err(format!("{source} has no offsets for these partitions: use --to").into());
        }
        if self.by.is_none() && self.from_file.is_none() {
            return Ok(offsets);
        }
        for (partition, range) in position::ranges(cluster, &keys(&offsets), Isolation::Uncommitted)? {
            let wanted = offsets[&partition].saturating_add(self.by.unwrap_or(0));
            // The file may be from another cluster, and the group would skip every record.
            if self.from_file.is_some() && wanted > range.end {
                return Err(format!("partition {partition} ends at offset {}, before {wanted}", range.end).into());
            }
            let nearest = wanted.clamp(range.start, range.end);
            if nearest != wanted {
                note(format_args!("partition {partition} has no offset {wanted}: the nearest is {nearest}"));
            }
            offsets.insert(partition, nearest);
        }
        Ok(offsets)
    }
}
