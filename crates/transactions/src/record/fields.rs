//! The fields of a flexible record: numbers, compact lengths and tagged fields.

use super::Malformed;

/// `None` is null.
pub(super) fn put_length(out: &mut Vec<u8>, length: Option<usize>) {
    put_varint(out, length.map_or(0, |length| length + 1));
}

/// Writes the fields that are present. Their tags must ascend.
pub(super) fn put_tags(out: &mut Vec<u8>, fields: &[(u32, Option<&[u8]>)]) {
    let present = fields.iter().filter_map(|(tag, field)| Some((*tag, (*field)?)));
    put_varint(out, present.clone().count());
    for (tag, field) in present {
        put_varint(out, tag as usize);
        put_varint(out, field.len());
        out.extend_from_slice(field);
    }
}

fn put_varint(out: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// The part of a key or value that has not been read yet.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn i16(&mut self) -> Result<i16, Malformed> {
        self.array().map(i16::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32, Malformed> {
        self.array().map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64, Malformed> {
        self.array().map(i64::from_be_bytes)
    }

    /// Null counts as empty. The caller must not preallocate from the result, because the input may be shorter.
    pub(super) fn length(&mut self) -> Result<usize, Malformed> {
        Ok(self.varint()?.saturating_sub(1) as usize)
    }

    pub(super) fn text(&mut self, length: usize) -> Result<&'a str, Malformed> {
        str::from_utf8(self.take(length)?).map_err(|_| Malformed("a text is not UTF-8"))
    }

    pub(super) fn tags(
        &mut self,
        mut read: impl FnMut(u32, Reader<'a>) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        for _ in 0..self.varint()? {
            let (tag, length) = (self.varint()?, self.varint()?);
            read(tag, Reader(self.take(length as usize)?))?;
        }
        Ok(())
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(Malformed("it is too short"))?;
        self.0 = rest;
        Ok(*taken)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        self.0.split_off(..length).ok_or(Malformed("a length is beyond the end"))
    }

    fn varint(&mut self) -> Result<u32, Malformed> {
        let mut value = 0;
        for shift in (0..35).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| Malformed("a varint is too large"));
            }
        }
        Err(Malformed("a varint is too long"))
    }
}
