//! Checks, before a request is decoded, that none of its length fields exceeds the size of the request.
//!
//! *Which core*: the connection's shard.
//! *Invariants*: after [`check`], no array in the request has more elements than there are bytes left for them, and
//! every string and bytes field ends within the request. The check allocates nothing, and reads each field at the
//! position where the decoder will.
//! *Why*: the generated decoder trusts array lengths and allocates memory for them; 15 bytes could make it allocate 100
//! GB. A wrapper of its buffer cannot prevent that, because the decoder reads a length like any other integer.
//! *Not here*: what a request means. Extra bytes after a request are ignored, as in Kafka.

use kafka_protocol::messages::ApiKey;

use super::schemas;

pub(super) struct Field {
    /// The first and last version that have the field.
    pub(super) versions: (i16, i16),
    /// The number of a tagged field. It is encoded after the struct's other fields (KIP-482).
    pub(super) tag: Option<u64>,
    pub(super) form: Form,
}

impl Field {
    fn exists_in(&self, version: i16) -> bool {
        (self.versions.0..=self.versions.1).contains(&version)
    }
}

pub(super) enum Form {
    /// A field of this many bytes.
    Fixed(usize),
    /// A string, maybe null.
    Text,
    /// Bytes, maybe null.
    Blob,
    /// An array of structs, maybe null.
    Array(&'static [Field]),
    /// An array of fixed-size elements, maybe null.
    FixedArray(usize),
    /// An array of strings.
    TextArray,
    Struct(&'static [Field]),
    /// A nullable struct, preceded by a byte that says whether it is present.
    MaybeStruct(&'static [Field]),
}

/// Defines `fields_of` in `schemas`. A field is `name [versions] [tag N]: form`; without versions, all have it.
macro_rules! requests {
    ($($key:ident $fields:tt)+) => {
        use kafka_protocol::messages::ApiKey;

        use super::shape::{Field, Form, requests};

        pub(super) fn fields_of(key: ApiKey) -> Option<&'static [Field]> {
            match key {
                $(ApiKey::$key => Some(const { requests!($fields) }),)+
                _ => None,
            }
        }
    };
    ({ $($name:ident $($first:literal..=$last:literal)? $(tag $tag:literal)?:
        $form:ident $(($bytes:literal))? $({ $($inner:tt)* })?),* $(,)? }) => {
        &[$(Field {
            versions: ($(($first, $last),)? (0, i16::MAX),).0,
            tag: ($(Some($tag),)? None::<u64>,).0,
            form: Form::$form $(($bytes))? $((requests!({ $($inner)* })))?,
        }),*]
    };
}
pub(super) use requests;

/// What is wrong with a request's shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    /// A field goes beyond the request's end.
    #[error("a field ends beyond the request's {0} bytes")]
    Truncated(usize),
    /// An array claims more elements than there are bytes for.
    #[error("an array claims {count} elements, but only {left} bytes are left")]
    Array { count: u64, left: usize },
    /// A variable-length integer of more than five bytes.
    #[error("a malformed varint")]
    Varint,
    /// A length below -1.
    #[error("a negative length")]
    Negative,
    /// A tagged field whose value does not have the stated size, or that this version does not have.
    #[error("tagged field {0} has a wrong size, or is not in this version")]
    Tag(u64),
    /// The API has no table, because it is not served.
    #[error("no such API")]
    Unserved,
}

struct Walk<'a> {
    whole: usize,
    rest: &'a [u8],
    version: i16,
    flexible: bool,
}

impl Walk<'_> {
    fn skip(&mut self, bytes: usize) -> Result<(), ShapeError> {
        self.rest = self.rest.get(bytes..).ok_or(ShapeError::Truncated(self.whole))?;
        Ok(())
    }

    fn byte(&mut self) -> Result<u8, ShapeError> {
        let byte = *self.rest.first().ok_or(ShapeError::Truncated(self.whole))?;
        self.skip(1)?;
        Ok(byte)
    }

    fn varint(&mut self) -> Result<u64, ShapeError> {
        let mut value = 0u64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return if value <= u64::from(u32::MAX) { Ok(value) } else { Err(ShapeError::Varint) };
            }
        }
        Err(ShapeError::Varint)
    }

    fn fixed_length(&mut self, width: usize) -> Result<i64, ShapeError> {
        let bytes = self.rest.get(..width).ok_or(ShapeError::Truncated(self.whole))?;
        let negative = bytes[0] & 0x80 != 0;
        let value = bytes.iter().fold(if negative { -1i64 } else { 0 }, |value, byte| value << 8 | i64::from(*byte));
        self.skip(width)?;
        Ok(value)
    }

    /// Reads a length. Flexible versions encode it as a varint of the length plus one, other versions as an integer of
    /// `width` bytes. Null counts as 0.
    fn length(&mut self, width: usize) -> Result<u64, ShapeError> {
        if self.flexible {
            return Ok(self.varint()?.saturating_sub(1));
        }
        match self.fixed_length(width)? {
            -1 => Ok(0),
            length => u64::try_from(length).map_err(|_| ShapeError::Negative),
        }
    }

    fn sized(&mut self, width: usize) -> Result<(), ShapeError> {
        let length = self.length(width)?;
        self.skip(usize::try_from(length).unwrap_or(usize::MAX))
    }

    fn count(&mut self) -> Result<u64, ShapeError> {
        let (count, left) = (self.length(4)?, self.rest.len());
        // Every element takes at least a byte.
        if count > left as u64 { Err(ShapeError::Array { count, left }) } else { Ok(count) }
    }

    /// Checks the tagged fields of a struct. The decoder skips unknown fields by their stated size, but reads known
    /// ones by their form and ignores the size. So size and form must agree.
    fn tags(&mut self, fields: &[Field]) -> Result<(), ShapeError> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let number = self.varint()?;
            let bytes = self.varint()? as usize;
            let before = self.rest.len();
            match fields.iter().find(|field| field.tag == Some(number)) {
                None => self.skip(bytes)?,
                Some(field) if field.exists_in(self.version) => self.field(&field.form)?,
                Some(_) => return Err(ShapeError::Tag(number)),
            }
            if before - self.rest.len() != bytes {
                return Err(ShapeError::Tag(number));
            }
        }
        Ok(())
    }

    fn fields(&mut self, fields: &[Field]) -> Result<(), ShapeError> {
        for field in fields {
            if field.tag.is_none() && field.exists_in(self.version) {
                self.field(&field.form)?;
            }
        }
        self.tags(fields)
    }

    fn field(&mut self, form: &Form) -> Result<(), ShapeError> {
        match form {
            Form::Fixed(bytes) => self.skip(*bytes),
            Form::Text => self.sized(2),
            Form::Blob => self.sized(4),
            Form::Array(fields) => (0..self.count()?).try_for_each(|_| self.fields(fields)),
            Form::FixedArray(bytes) => {
                let count = self.count()? as usize;
                self.skip(count.saturating_mul(*bytes))
            }
            Form::TextArray => (0..self.count()?).try_for_each(|_| self.sized(2)),
            Form::Struct(fields) => self.fields(fields),
            // Any value other than 1 is treated as null here. The decoder refuses values other than 1 and -1.
            Form::MaybeStruct(fields) if self.byte()? == 1 => self.fields(fields),
            Form::MaybeStruct(_) => Ok(()),
        }
    }
}

/// Checks the body of a request of a served API and version. Returns how many bytes the request takes.
pub fn check(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, ShapeError> {
    let fields = schemas::fields_of(key).ok_or(ShapeError::Unserved)?;
    // Exactly the flexible versions (KIP-482) have header version 2.
    let flexible = key.request_header_version(version) >= 2;
    let mut walk = Walk { whole: body.len(), rest: body, version, flexible };
    walk.fields(fields)?;
    Ok(body.len() - walk.rest.len())
}

/// Checks a request header of the given header version, at the start of `frame`.
pub fn check_header(header_version: i16, frame: &[u8]) -> Result<(), ShapeError> {
    // The client id is an old-style string in every header version (KIP-482).
    let mut walk = Walk { whole: frame.len(), rest: frame, version: header_version, flexible: false };
    walk.skip(8)?;
    if header_version >= 1 {
        walk.sized(2)?;
    }
    walk.flexible = header_version >= 2;
    walk.tags(&[])
}

#[cfg(test)]
mod tests;
