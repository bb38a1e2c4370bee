//! A member's metadata and assignment, for protocol type "consumer". The broker cannot read those of other types.
//!
//! ```text
//! metadata     version i16, topics [string], user data ?bytes,
//!              from version 1: owned partitions, from 2: generation i32, from 3: rack ?string
//! assignment   version i16, partitions, user data ?bytes
//! partitions   [topic string, [i32]]
//! ```

use bytes::Bytes;
use model::fields::{Malformed, Reader, put_i16, put_i32, put_length, put_string};

use crate::AssignedTopic;

/// The newest version that is known. Later ones begin with the same fields.
const VERSION_MAX: i16 = 3;

/// Partitions by the name of their topic.
pub type Partitions<'a> = Vec<(&'a str, Vec<i32>)>;

/// The fields of a member's metadata that a KIP-848 group needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Subscription<'a> {
    pub(crate) version: i16,
    pub(crate) topics: Vec<&'a str>,
    /// What the member goes on consuming during the rebalance.
    pub(crate) owned: Partitions<'a>,
    pub(crate) rack_id: Option<&'a str>,
}

impl<'a> Subscription<'a> {
    pub(crate) fn read(metadata: &'a [u8]) -> Result<Subscription<'a>, Malformed> {
        let mut reader = Reader::new(metadata);
        let (version, topics) = beginning(&mut reader)?;
        let mut subscription = Subscription { version, topics, owned: Vec::new(), rack_id: None };
        if version >= 1 {
            reader.bytes_or_none()?;
            subscription.owned = partitions(&mut reader)?;
        }
        if version >= 3 {
            reader.i32()?;
            subscription.rack_id = reader.nullable_string()?.filter(|rack_id| !rack_id.is_empty());
        }
        Ok(subscription)
    }
}

/// Parses the subscribed topics. This works for every version, because all versions begin with the same fields.
pub fn topics(metadata: &[u8]) -> Result<Vec<&str>, Malformed> {
    beginning(&mut Reader::new(metadata)).map(|(_, topics)| topics)
}

fn beginning<'a>(reader: &mut Reader<'a>) -> Result<(i16, Vec<&'a str>), Malformed> {
    let version = reader.i16()?;
    if version < 0 {
        return Err(Malformed("the version of a subscription is negative"));
    }
    Ok((version, reader.list(Reader::string)?))
}

/// Parses the assigned partitions of each topic, in every version.
pub fn assigned(assignment: &[u8]) -> Result<Partitions<'_>, Malformed> {
    let mut reader = Reader::new(assignment);
    reader.i16()?;
    partitions(&mut reader)
}

/// How much of an assignment [`assigned`] reads.
pub(crate) fn assigned_bytes(assignment: &[u8]) -> Result<usize, Malformed> {
    /// A version or the length of a name, and the length of a list.
    const HEAD_BYTES: usize = size_of::<i16>() + size_of::<i32>();
    let topics = assigned(assignment)?.into_iter();
    Ok(topics.fold(HEAD_BYTES, |bytes, (name, indexes)| bytes + HEAD_BYTES + name.len() + size_of_val(&indexes[..])))
}

/// As [`assigned`], but `None` if the assignment has user data that is needed. No bytes mean no partitions.
pub(crate) fn plainly_assigned(assignment: &[u8], needs_user_data: bool) -> Option<Partitions<'_>> {
    if assignment.is_empty() {
        return Some(Vec::new());
    }
    let mut reader = Reader::new(assignment);
    let topics = reader.i16().and_then(|_| partitions(&mut reader)).ok()?;
    (reader.bytes_or_none().ok()?.is_empty() || !needs_user_data).then_some(topics)
}

fn partitions<'a>(reader: &mut Reader<'a>) -> Result<Partitions<'a>, Malformed> {
    reader.list(|reader| Ok((reader.string()?, reader.list(Reader::i32)?)))
}

/// Encodes an assignment without user data, for a member whose subscription has this version.
pub(crate) fn assignment(version: i16, topics: &[AssignedTopic]) -> Bytes {
    let mut out = Vec::new();
    put_i16(&mut out, version.min(VERSION_MAX));
    put_length(&mut out, topics.len());
    for AssignedTopic { topic, partitions, .. } in topics {
        put_string(&mut out, topic);
        put_length(&mut out, partitions.len());
        partitions.iter().for_each(|partition| put_i32(&mut out, *partition));
    }
    put_i32(&mut out, -1);
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_read_from_newer_subscription_versions() {
        let version_3 = b"\0\x03\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff\0\0\0\0\0\0\0\x07\xff\xff";
        assert_eq!(topics(version_3), Ok(vec!["a", "bc"]));
        assert_eq!(topics(b"\x7f\xff\0\0\0\0"), Ok(vec![]));
    }

    #[test]
    fn malformed_subscriptions_are_refused() {
        for metadata in [&b""[..], b"\0", b"\xff\xff\0\0\0\0", b"\0\0\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\0\x09a"] {
            assert!(topics(metadata).is_err());
        }
    }
}
