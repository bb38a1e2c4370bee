//! Values whose only version is 0, which is flexible, and the fields that several of them have.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::TopicId;
use model::fields::flexible::{put_list, put_tags, put_text};
use model::fields::{Malformed, Reader, put_i16, put_i32};
use uuid::Uuid;

use crate::assignor::Assignment;

pub(super) trait Value: Sized {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed>;
    fn write(&self, out: &mut Vec<u8>);
}

pub(super) fn read<T: Value>(value: Option<&[u8]>) -> Result<Option<T>, Malformed> {
    let Some(mut reader) = value.map(Reader::new) else { return Ok(None) };
    reader.version(0)?;
    T::read(&mut reader).map(Some)
}

pub(super) fn write<T: Value>(value: &T) -> Bytes {
    let mut out = Vec::new();
    put_i16(&mut out, 0);
    value.write(&mut out);
    out.into()
}

impl Value for Assignment {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.list(|reader| {
            let topic = (topic_id(reader)?, reader.list(Reader::i32)?);
            reader.tagged_fields().map(|()| topic)
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_list(out, self.iter(), |out, (id, partitions)| {
            out.extend_from_slice(id.0.as_bytes());
            put_list(out, partitions.iter().copied(), put_i32);
            put_no_tags(out);
        });
        put_no_tags(out);
    }
}

pub(super) fn topic_id(reader: &mut Reader<'_>) -> Result<TopicId, Malformed> {
    reader.array().map(Uuid::from_bytes).map(TopicId)
}

pub(super) fn names(reader: &mut Reader<'_>) -> Result<BTreeSet<Arc<str>>, Malformed> {
    reader.list(|reader| reader.string().map(Arc::from))
}

pub(super) fn put_names(out: &mut Vec<u8>, names: &BTreeSet<Arc<str>>) {
    put_list(out, names.iter(), |out, name| put_text(out, Some(name)));
}

pub(super) fn put_no_tags(out: &mut Vec<u8>) {
    put_tags(out, &[]);
}
