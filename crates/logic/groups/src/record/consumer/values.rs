//! Reads and writes the values of the records of KIP-848 groups. The parent module shows their format.

use std::sync::Arc;

use bytes::Bytes;
use model::fields::flexible::{put_bytes, put_list, put_tags, put_text};
use model::fields::{Malformed, Reader, put_i32, put_i64};

use super::{AssignmentEpoch, ClassicProfile, Current, GroupEpoch, Held, MemberState, Profile, Resolved};
use crate::record::value::{Value, names, put_names, put_no_tags, topic_id};

impl Value for GroupEpoch {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(GroupEpoch { group_epoch: reader.i32()?, topics_hash: tagged_i64(reader)? })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i32(out, self.group_epoch);
        put_tagged_i64(out, self.topics_hash);
    }
}

impl Value for AssignmentEpoch {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(AssignmentEpoch { assignment_epoch: reader.i32()?, timestamp_ms: tagged_i64(reader)? })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i32(out, self.assignment_epoch);
        put_tagged_i64(out, self.timestamp_ms);
    }
}

impl Value for Profile {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Profile {
            instance_id: reader.nullable_string()?.map(Arc::from),
            rack_id: reader.nullable_string()?.map(Arc::from),
            client_id: reader.string()?.into(),
            client_host: reader.string()?.into(),
            topics: names(reader)?,
            regex: reader.nullable_string()?.filter(|regex| !regex.is_empty()).map(Arc::from),
            rebalance_timeout_ms: reader.i32()?,
            assignor: reader.nullable_string()?.map(Arc::from),
            classic: match reader.tagged_field(0)? {
                // The first byte says whether the structure is present.
                Some([1, rest @ ..]) => Some(ClassicProfile::read(&mut Reader::flexible(rest))?),
                _ => None,
            },
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_text(out, self.instance_id.as_deref());
        put_text(out, self.rack_id.as_deref());
        put_text(out, Some(&self.client_id));
        put_text(out, Some(&self.client_host));
        put_names(out, &self.topics);
        put_text(out, Some(self.regex.as_deref().unwrap_or_default()));
        put_i32(out, self.rebalance_timeout_ms);
        put_text(out, self.assignor.as_deref());
        let Some(classic) = &self.classic else { return put_no_tags(out) };
        put_tag(out, |out| {
            out.push(1);
            classic.write(out);
        });
    }
}

impl Value for ClassicProfile {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let session_timeout_ms = reader.i32()?;
        let protocols = reader.list(|reader| {
            let protocol = (reader.string()?.into(), Bytes::copy_from_slice(reader.bytes()?));
            reader.tagged_fields().map(|()| protocol)
        })?;
        Ok(ClassicProfile { session_timeout_ms, protocols })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i32(out, self.session_timeout_ms);
        put_list(out, self.protocols.iter(), |out, (name, metadata)| {
            put_text(out, Some(name));
            put_bytes(out, metadata);
            put_no_tags(out);
        });
        put_no_tags(out);
    }
}

impl Value for Current {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (member_epoch, previous_epoch) = (reader.i32()?, reader.i32()?);
        let state = match reader.array()? {
            [0] => MemberState::Stable,
            [1] => MemberState::Unrevoked,
            [2] => MemberState::Unreleased,
            _ => return Err(Malformed("the state of a member is unknown")),
        };
        let (assigned, revoking) = (held(reader, member_epoch)?, held(reader, member_epoch)?);
        Ok(Current { member_epoch, previous_epoch, state, assigned, revoking })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_i32(out, self.member_epoch);
        put_i32(out, self.previous_epoch);
        out.push(self.state as u8);
        for held in [&self.assigned, &self.revoking] {
            put_list(out, held.iter(), |out, (id, partitions)| {
                out.extend_from_slice(id.0.as_bytes());
                put_list(out, partitions.keys().copied(), put_i32);
                put_tag(out, |out| put_list(out, partitions.values().copied(), put_i32));
            });
        }
        put_no_tags(out);
    }
}

impl Value for Resolved {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Resolved { topics: names(reader)?, catalog_version: reader.i64()?, timestamp_ms: reader.i64()? })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_names(out, &self.topics);
        put_i64(out, self.catalog_version);
        put_i64(out, self.timestamp_ms);
        put_no_tags(out);
    }
}

/// Partitions without an epoch of their own count as assigned in `member_epoch`.
fn held(reader: &mut Reader<'_>, member_epoch: i32) -> Result<Held, Malformed> {
    reader.list(|reader| {
        let (id, partitions): (_, Vec<i32>) = (topic_id(reader)?, reader.list(Reader::i32)?);
        let epochs: Vec<i32> = match reader.tagged_field(0)? {
            None | Some([0]) => Vec::new(),
            Some(epochs) => Reader::flexible(epochs).list(Reader::i32)?,
        };
        let epochs = epochs.into_iter().chain(std::iter::repeat(member_epoch.max(0)));
        Ok((id, partitions.into_iter().zip(epochs).collect()))
    })
}

fn tagged_i64(reader: &mut Reader<'_>) -> Result<i64, Malformed> {
    reader.tagged_field(0)?.map_or(Ok(0), |field| Reader::flexible(field).i64())
}

/// Ends a structure with one tagged field, whose tag is 0.
fn put_tag(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let mut field = Vec::new();
    put(&mut field);
    put_tags(out, &[(0, Some(&field))]);
}

fn put_tagged_i64(out: &mut Vec<u8>, value: i64) {
    if value == 0 { put_no_tags(out) } else { put_tag(out, |out| put_i64(out, value)) }
}
