//! Reads fields in either encoding.

use super::Malformed;

/// The part of a key or value that has not been read yet.
pub struct Reader<'a> {
    rest: &'a [u8],
    is_flexible: bool,
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes, is_flexible: false }
    }

    /// For the contents of a tagged field.
    pub fn flexible(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes, is_flexible: true }
    }

    /// Reads the version of a value, which must be from 0 to `flexible`. Only version `flexible` uses the flexible
    /// encoding.
    pub fn version(&mut self, flexible: i16) -> Result<i16, Malformed> {
        let version = self.i16()?;
        if !(0..=flexible).contains(&version) {
            return Err(Malformed("the version of the value is unknown"));
        }
        self.is_flexible = version == flexible;
        Ok(version)
    }

    pub fn i16(&mut self) -> Result<i16, Malformed> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32, Malformed> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64, Malformed> {
        self.array().map(i64::from_be_bytes)
    }

    pub fn string(&mut self) -> Result<&'a str, Malformed> {
        self.nullable_string()?.ok_or(Malformed("a text is null"))
    }

    pub fn nullable_string(&mut self) -> Result<Option<&'a str>, Malformed> {
        let length = if self.is_flexible { self.compact_length()? } else { self.i16()?.into() };
        let bytes = if length == -1 { None } else { Some(self.take(length)?) };
        bytes.map(std::str::from_utf8).transpose().map_err(|_| Malformed("a text is not UTF-8"))
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.length()?;
        self.take(length)
    }

    /// Reads bytes that may be null, in a version that is not flexible. Null gives no bytes.
    pub fn bytes_or_none(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.i32()?;
        self.take(length.max(0).into())
    }

    /// Reads an array. `element` must consume at least one byte.
    pub fn list<T, C: FromIterator<T>>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<C, Malformed> {
        (0..self.array_length()?).map(|_| element(self)).collect()
    }

    /// As [`Reader::list`], but null gives no elements.
    pub fn nullable_list<T, C: FromIterator<T>>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<C, Malformed> {
        (0..self.length()?).map(|_| element(self)).collect()
    }

    /// Reads an array length. The caller must not preallocate from it, because the input may contain fewer elements.
    pub fn array_length(&mut self) -> Result<i64, Malformed> {
        let length = self.length()?;
        if length < 0 { Err(Malformed("an array is null")) } else { Ok(length) }
    }

    /// Skips the tagged fields that end each structure of a flexible version.
    pub fn tagged_fields(&mut self) -> Result<(), Malformed> {
        self.tagged_field(0).map(drop)
    }

    /// Reads all tagged fields of a structure, and returns the one with this tag.
    pub fn tagged_field(&mut self, wanted: u32) -> Result<Option<&'a [u8]>, Malformed> {
        self.some_tagged_fields([wanted]).map(|[found]| found)
    }

    /// Reads all tagged fields of a structure, and returns those with these tags.
    pub fn some_tagged_fields<const N: usize>(&mut self, wanted: [u32; N]) -> Result<[Option<&'a [u8]>; N], Malformed> {
        let count = if self.is_flexible { self.varint()? } else { 0 };
        let mut found = [None; N];
        for _ in 0..count {
            let (tag, length) = (self.varint()?, self.varint()?);
            let field = self.take(length.into())?;
            if let Some(index) = wanted.iter().position(|it| *it == tag) {
                found[index] = Some(field);
            }
        }
        Ok(found)
    }

    /// The length of bytes or of an array; -1 is null.
    fn length(&mut self) -> Result<i64, Malformed> {
        if self.is_flexible { self.compact_length() } else { self.i32().map(i64::from) }
    }

    fn compact_length(&mut self) -> Result<i64, Malformed> {
        Ok(i64::from(self.varint()?) - 1)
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

    fn take(&mut self, length: i64) -> Result<&'a [u8], Malformed> {
        let length = usize::try_from(length).map_err(|_| Malformed("a length is negative"))?;
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(Malformed("a length is beyond the end"))?;
        self.rest = rest;
        Ok(taken)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(Malformed("it is too short"))?;
        self.rest = rest;
        Ok(*taken)
    }
}
