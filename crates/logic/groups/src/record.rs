//! The keys and values of `__consumer_offsets` that classic groups need, byte for byte as Kafka writes them.
//!
//! ```text
//! key 1 (0)  group string, topic string, partition i32
//! value 4    offset i64, leader epoch i32, metadata string, commit timestamp i64, tag 0: topic id
//! value 3    offset i64, leader epoch i32, metadata string, commit timestamp i64
//! value 1    offset i64, metadata string, commit timestamp i64, expire timestamp i64
//! key 2      group string
//! value 3    protocol type string, generation i32, protocol ?string, leader ?string, state timestamp i64, [member]
//! member     id string, instance id ?string, client id string, client host string, rebalance timeout i32,
//!            session timeout i32, subscription bytes, assignment bytes
//! ```
//!
//! Each key and value begins with its version, an i16. Version 4 is [flexible](model::fields).
//!
//! *Not here*: the keys of KIP-848 groups ([`consumer`]), and of share groups ([`share`]). [`Key::read`] skips them.

pub mod consumer;
pub mod share;
mod value;

use bytes::Bytes;
pub use model::fields::Malformed;
use model::fields::{
    Reader, flexible, put_bytes, put_i16, put_i32, put_i64, put_length, put_nullable_string, put_string,
};

/// Tells a topic from an earlier one of the same name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicId(pub [u8; 16]);

impl From<model::TopicId> for TopicId {
    fn from(id: model::TopicId) -> TopicId {
        TopicId(id.0.into_bytes())
    }
}

impl From<TopicId> for model::TopicId {
    fn from(id: TopicId) -> model::TopicId {
        model::TopicId(uuid::Uuid::from_bytes(id.0))
    }
}

/// The tagged field of an offset's value that holds the topic's id.
const TOPIC_ID_TAG: u32 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key<'a> {
    /// The committed offset of a partition.
    Offset { group_id: &'a str, topic: &'a str, partition: i32 },
    /// The generation of a classic group, and its members.
    Group { group_id: &'a str },
}

impl<'a> Key<'a> {
    /// Decodes a key. Returns `None` for an unknown key version; the caller then skips the record.
    pub fn read(key: &'a [u8]) -> Result<Option<Key<'a>>, Malformed> {
        let mut reader = Reader::new(key);
        match reader.i16()? {
            0 | 1 => {
                let (group_id, topic) = (reader.string()?, reader.string()?);
                Ok(Some(Key::Offset { group_id, topic, partition: reader.i32()? }))
            }
            2 => Ok(Some(Key::Group { group_id: reader.string()? })),
            _ => Ok(None),
        }
    }

    pub fn write(&self) -> Bytes {
        let mut out = Vec::new();
        match *self {
            Key::Offset { group_id, topic, partition } => {
                out.reserve_exact(10 + group_id.len() + topic.len());
                put_i16(&mut out, 1);
                put_string(&mut out, group_id);
                put_string(&mut out, topic);
                put_i32(&mut out, partition);
            }
            Key::Group { group_id } => {
                put_i16(&mut out, 2);
                put_string(&mut out, group_id);
            }
        }
        out.into()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetValue<'a> {
    /// The next offset to consume.
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    /// Whatever the client wants to keep with the offset.
    pub metadata: &'a str,
    pub commit_timestamp_ms: i64,
    /// When the offset expires, if the client set a time.
    pub expire_timestamp_ms: Option<i64>,
    /// `None` in versions before 4.
    pub topic_id: Option<TopicId>,
}

impl<'a> OffsetValue<'a> {
    /// Reads versions 0 to 4.
    pub fn read(value: &'a [u8]) -> Result<OffsetValue<'a>, Malformed> {
        let mut reader = Reader::new(value);
        let version = reader.version(4)?;
        let offset = reader.i64()?;
        let leader_epoch = if version >= 3 { reader.i32()? } else { -1 };
        let (metadata, commit_timestamp_ms) = (reader.string()?, reader.i64()?);
        // -1 means "no expiry time", not that the offset has expired.
        let expire_timestamp_ms = if version == 1 { Some(reader.i64()?).filter(|at| *at >= 0) } else { None };
        let topic_id = reader.tagged_field(TOPIC_ID_TAG)?.map(<[u8; 16]>::try_from).transpose();
        let topic_id = topic_id.map_err(|_| Malformed("a topic id does not have 16 bytes"))?.map(TopicId);
        Ok(OffsetValue { offset, leader_epoch, metadata, commit_timestamp_ms, expire_timestamp_ms, topic_id })
    }

    /// Encodes the value in version 4. An offset with its own expiry time is encoded in version 1 instead, which has
    /// neither a leader epoch nor a topic id.
    pub fn write(&self) -> Bytes {
        let mut out = Vec::with_capacity(48 + self.metadata.len());
        if let Some(expire_timestamp_ms) = self.expire_timestamp_ms {
            put_i16(&mut out, 1);
            put_i64(&mut out, self.offset);
            put_string(&mut out, self.metadata);
            put_i64(&mut out, self.commit_timestamp_ms);
            put_i64(&mut out, expire_timestamp_ms);
            return out.into();
        }
        put_i16(&mut out, 4);
        put_i64(&mut out, self.offset);
        put_i32(&mut out, self.leader_epoch);
        flexible::put_text(&mut out, Some(self.metadata));
        put_i64(&mut out, self.commit_timestamp_ms);
        flexible::put_tags(&mut out, &[(TOPIC_ID_TAG, self.topic_id.as_ref().map(|id| &id.0[..]))]);
        out.into()
    }
}

/// A generation of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupValue<'a> {
    /// Empty if the group never had members.
    pub protocol_type: &'a str,
    /// Rises with each rebalance.
    pub generation: i32,
    /// `None` if the group has no members.
    pub protocol: Option<&'a str>,
    /// `None` if the group has no members.
    pub leader: Option<&'a str>,
    /// When the group's state last changed; -1 if unknown.
    pub state_timestamp_ms: i64,
    pub members: Vec<MemberValue<'a>>,
}

/// A member of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberValue<'a> {
    pub member_id: &'a str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
    pub client_id: &'a str,
    pub client_host: &'a str,
    /// Defaults to the session timeout in record versions without this field.
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The member's metadata for the group's protocol.
    pub subscription: &'a [u8],
    pub assignment: &'a [u8],
}

impl<'a> GroupValue<'a> {
    /// Reads versions 0 to 4.
    pub fn read(value: &'a [u8]) -> Result<GroupValue<'a>, Malformed> {
        let mut reader = Reader::new(value);
        let version = reader.version(4)?;
        let (protocol_type, generation) = (reader.string()?, reader.i32()?);
        let (protocol, leader) = (reader.nullable_string()?, reader.nullable_string()?);
        let state_timestamp_ms = if version >= 2 { reader.i64()? } else { -1 };
        let mut members = Vec::new();
        for _ in 0..reader.array_length()? {
            members.push(MemberValue::read(&mut reader, version)?);
        }
        Ok(GroupValue { protocol_type, generation, protocol, leader, state_timestamp_ms, members })
    }

    /// Encodes the value in version 3.
    pub fn write(&self) -> Bytes {
        let mut out = Vec::with_capacity(64 + self.members.iter().map(MemberValue::bytes).sum::<usize>());
        put_i16(&mut out, 3);
        put_string(&mut out, self.protocol_type);
        put_i32(&mut out, self.generation);
        put_nullable_string(&mut out, self.protocol);
        put_nullable_string(&mut out, self.leader);
        put_i64(&mut out, self.state_timestamp_ms);
        put_length(&mut out, self.members.len());
        for member in &self.members {
            member.write(&mut out);
        }
        out.into()
    }
}

impl<'a> MemberValue<'a> {
    fn read(reader: &mut Reader<'a>, version: i16) -> Result<MemberValue<'a>, Malformed> {
        let member_id = reader.string()?;
        let instance_id = if version >= 3 { reader.nullable_string()? } else { None };
        let (client_id, client_host) = (reader.string()?, reader.string()?);
        let rebalance_timeout_ms = if version >= 1 { Some(reader.i32()?).filter(|ms| *ms >= 0) } else { None };
        let session_timeout_ms = reader.i32()?;
        let member = MemberValue {
            member_id,
            instance_id,
            client_id,
            client_host,
            rebalance_timeout_ms: rebalance_timeout_ms.unwrap_or(session_timeout_ms),
            session_timeout_ms,
            subscription: reader.bytes()?,
            assignment: reader.bytes()?,
        };
        reader.tagged_fields()?;
        Ok(member)
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_string(out, self.member_id);
        put_nullable_string(out, self.instance_id);
        put_string(out, self.client_id);
        put_string(out, self.client_host);
        put_i32(out, self.rebalance_timeout_ms);
        put_i32(out, self.session_timeout_ms);
        put_bytes(out, self.subscription);
        put_bytes(out, self.assignment);
    }

    /// Estimates the member's encoded size.
    fn bytes(&self) -> usize {
        let texts = self.member_id.len() + self.client_id.len() + self.client_host.len();
        24 + texts + self.instance_id.map_or(0, str::len) + self.subscription.len() + self.assignment.len()
    }
}

#[cfg(test)]
mod tests;
