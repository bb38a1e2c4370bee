//! Reads and writes the values of the records of share groups. The parent module shows their format.

use std::sync::Arc;

use model::LeaderEpoch;
use model::fields::flexible::{put_list, put_text};
use model::fields::{Malformed, Reader, put_i16, put_i32, put_i64};
use model::share::{Ancestor, Progress, StateEpoch, Unfinished};

use super::{Current, GroupEpoch, PartitionCounts, PartitionState, Profile};
use crate::assignor::Assignment;
use crate::record::value::{Value, names, put_names, put_no_tags};

impl Value for Profile {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Profile {
            rack_id: reader.nullable_string()?.map(Arc::from),
            client_id: reader.string()?.into(),
            client_host: reader.string()?.into(),
            topics: names(reader)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_text(out, self.rack_id.as_deref());
        put_text(out, Some(&self.client_id));
        put_text(out, Some(&self.client_host));
        put_names(out, &self.topics);
        put_no_tags(out);
    }
}

impl Value for GroupEpoch {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.i32().map(GroupEpoch)
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i32(out, self.0);
        // Kafka's hash of the topics.
        put_i64(out, 0);
        put_no_tags(out);
    }
}

impl Value for Current {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (member_epoch, previous_epoch, [_state]) = (reader.i32()?, reader.i32()?, reader.array()?);
        Ok(Current { member_epoch, previous_epoch, assigned: Assignment::read(reader)?.into() })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i32(out, self.member_epoch);
        put_i32(out, self.previous_epoch);
        // The member's state is always "stable".
        out.push(0);
        self.assigned.write(out);
    }
}

impl Value for PartitionCounts {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (first, present) = (reader.i32()?, reader.i32()?);
        let counts = (0..=present).contains(&first).then_some(PartitionCounts { first, present });
        counts.ok_or(Malformed("the partition counts contradict each other"))
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i32(out, self.first);
        put_i32(out, self.present);
        put_no_tags(out);
    }
}

impl Value for PartitionState {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(PartitionState {
            state_epoch: Some(reader.i64()?).filter(|offset| *offset >= 0).map(StateEpoch),
            leader_epoch: leader_epoch(reader)?,
            number: reader.i64()?.cast_unsigned(),
            progress: match reader.array()? {
                [0] => None,
                _ => Some(Progress::read(reader)?.into()),
            },
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i64(out, self.state_epoch.map_or(-1, |it| it.0));
        put_leader_epoch(out, self.leader_epoch);
        put_i64(out, self.number.cast_signed());
        out.push(self.progress.is_some().into());
        self.progress.iter().for_each(|progress| progress.write(out));
        put_no_tags(out);
    }
}

impl Value for Progress {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (start_offset, end_offset) = (reader.i64()?, reader.i64()?);
        let lineage = reader.list(|it| Ok(Ancestor { leader_epoch: LeaderEpoch(it.i32()?), end_offset: it.i64()? }))?;
        let mut unfinished: Vec<_> = reader
            .list(|it| Ok(Unfinished { offsets: it.i64()?..it.i64()?, deliveries: it.i16()?.cast_unsigned() }))?;
        // The budget counts the length.
        unfinished.shrink_to_fit();
        let progress = Progress { start_offset, end_offset, unfinished, lineage };
        if progress.has_ordered_ranges() {
            return Ok(progress);
        }
        // No broker writes such ranges, so none of these offsets can be trusted. If the record were skipped, the group
        // could start anew at the log's end. It gets the whole partition again instead.
        Ok(Progress::starting_at(0))
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i64(out, self.start_offset);
        put_i64(out, self.end_offset);
        put_list(out, self.lineage.iter(), |out, ancestor| {
            put_i32(out, ancestor.leader_epoch.0);
            put_i64(out, ancestor.end_offset);
        });
        put_list(out, self.unfinished.iter(), |out, range| {
            put_i64(out, range.offsets.start);
            put_i64(out, range.offsets.end);
            put_i16(out, range.deliveries.cast_signed());
        });
    }
}

fn leader_epoch(reader: &mut Reader<'_>) -> Result<Option<LeaderEpoch>, Malformed> {
    Ok(Some(reader.i32()?).filter(|it| *it >= 0).map(LeaderEpoch))
}

fn put_leader_epoch(out: &mut Vec<u8>, leader_epoch: Option<LeaderEpoch>) {
    put_i32(out, leader_epoch.map_or(-1, |it| it.0));
}
