//! Checks, before a request is decoded, that none of its length fields exceeds the size of the request, and works out
//! how much memory it will take.
//!
//! *Which core*: the connection's shard.
//! *Invariants*: after [`check`], no array in the request has more elements than there are bytes left for them, and
//! every string and bytes field ends within the request. The check allocates nothing, and reads each field at the
//! position where the decoder will.
//! *Why*: the generated decoder trusts array lengths and allocates memory for them; 15 bytes could make it allocate 100
//! GB. A wrapper of its buffer cannot prevent that, because the decoder reads a length like any other integer.
//! *Not here*: what a request means. Extra bytes after a request are ignored, as in Kafka.

use kafka_protocol::messages::ApiKey;
use limits::{ENTRY_BYTES, FREE_DECODED_BYTES};

use super::schemas;

/// How often a handler may copy a string: into a call, a record, an error message and the response.
const TEXT_COPIES: usize = 4;
/// The charge for each element of an array of single bytes, such as the verdicts on records. It has no entry in the
/// response.
const CODE_BYTES: usize = 64;

pub struct Field {
    pub name: &'static str,
    /// The first and last version that have the field.
    pub(crate) versions: (i16, i16),
    /// The number of a tagged field. It is encoded after the struct's other fields (KIP-482).
    pub tag: Option<u64>,
    pub form: Form,
}

impl Field {
    pub fn exists_in(&self, version: i16) -> bool {
        (self.versions.0..=self.versions.1).contains(&version)
    }
}

pub enum Form {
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

        pub(crate) fn fields_of(key: ApiKey) -> Option<&'static [Field]> {
            match key {
                $(ApiKey::$key => Some(const { requests!($fields) }),)+
                _ => None,
            }
        }
    };
    ({ $($name:ident $($first:literal..=$last:literal)? $(tag $tag:literal)?:
        $form:ident $(($bytes:literal))? $({ $($inner:tt)* })?),* $(,)? }) => {
        &[$(Field {
            name: stringify!($name),
            versions: ($(($first, $last),)? (0, i16::MAX),).0,
            tag: ($(Some($tag),)? None::<u64>,).0,
            form: Form::$form $(($bytes))? $((requests!({ $($inner)* })))?,
        }),*]
    };
}
pub(crate) use requests;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    /// A field goes beyond the request's end.
    #[error("a field ends beyond the request's {0} bytes")]
    Truncated(usize),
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
    /// The request is valid as far as it was read, but would take too much memory.
    #[error("its entries would take more than {0} bytes")]
    TooLarge(usize),
    /// The API has no table, because it is not served.
    #[error("no such API")]
    Unserved,
}

struct Walk<'a> {
    whole: usize,
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    /// The size of the strings so far in the structs around this position. A handler may repeat them for each entry,
    /// as it does with a topic's name for each partition.
    context_bytes: usize,
    decoded_bytes: usize,
    decoded_bytes_max: usize,
}

/// What a request takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    pub encoded_bytes: usize,
    /// While it is handled, in addition to the encoded bytes.
    pub decoded_bytes: usize,
}

impl Walk<'_> {
    fn new(bytes: &[u8], version: i16, flexible: bool, decoded_bytes_max: usize) -> Walk<'_> {
        Walk {
            whole: bytes.len(),
            rest: bytes,
            version,
            flexible,
            context_bytes: 0,
            decoded_bytes: 0,
            decoded_bytes_max,
        }
    }

    fn size(&self) -> Size {
        Size { encoded_bytes: self.whole - self.rest.len(), decoded_bytes: self.decoded_bytes }
    }

    fn charge(&mut self, bytes: usize) -> Result<(), ShapeError> {
        self.decoded_bytes = self.decoded_bytes.saturating_add(bytes);
        if self.decoded_bytes > self.decoded_bytes_max {
            Err(ShapeError::TooLarge(self.decoded_bytes_max))
        } else {
            Ok(())
        }
    }

    /// Returns the length of the string.
    fn text(&mut self) -> Result<usize, ShapeError> {
        let bytes = self.sized(2)?;
        self.charge(TEXT_COPIES * bytes).map(|()| bytes)
    }

    fn skip(&mut self, bytes: usize) -> Result<(), ShapeError> {
        self.rest = self.rest.get(bytes..).ok_or(ShapeError::Truncated(self.whole))?;
        Ok(())
    }

    fn byte(&mut self) -> Result<u8, ShapeError> {
        let byte = *self.rest.first().ok_or(ShapeError::Truncated(self.whole))?;
        self.skip(1)?;
        Ok(byte)
    }

    #[inline]
    fn varint(&mut self) -> Result<u64, ShapeError> {
        match *self.rest {
            [byte @ ..0x80, ..] => self.skip(1).map(|()| byte.into()),
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, ShapeError> {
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

    fn sized(&mut self, width: usize) -> Result<usize, ShapeError> {
        let bytes = usize::try_from(self.length(width)?).unwrap_or(usize::MAX);
        self.skip(bytes).map(|()| bytes)
    }

    fn count(&mut self) -> Result<u64, ShapeError> {
        self.count_charging(ENTRY_BYTES.max(TEXT_COPIES * self.context_bytes))
    }

    fn count_charging(&mut self, each: usize) -> Result<u64, ShapeError> {
        let (count, left) = (self.length(4)?, self.rest.len());
        // Every element takes at least a byte.
        if count > left as u64 {
            return Err(ShapeError::Array { count, left });
        }
        self.charge(each.saturating_mul(count as usize)).map(|()| count)
    }

    /// Checks the tagged fields of a struct. Most structs have none.
    #[inline]
    fn tags(&mut self, fields: &[Field]) -> Result<(), ShapeError> {
        match if self.flexible { self.varint()? } else { 0 } {
            0 => Ok(()),
            count => self.tagged_fields(count, fields),
        }
    }

    /// The decoder skips unknown fields by their stated size, but reads known ones by their form and ignores the size.
    /// So size and form must agree.
    #[cold]
    fn tagged_fields(&mut self, count: u64, fields: &[Field]) -> Result<(), ShapeError> {
        for _ in 0..count {
            let number = self.varint()?;
            let bytes = self.varint()? as usize;
            let before = self.rest.len();
            match fields.iter().find(|field| field.tag == Some(number)) {
                None => self.charge(ENTRY_BYTES).and_then(|()| self.skip(bytes))?,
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
        let context_bytes = self.context_bytes;
        for field in fields {
            if field.tag.is_none() && field.exists_in(self.version) {
                self.field(&field.form)?;
            }
        }
        self.context_bytes = context_bytes;
        self.tags(fields)
    }

    /// Inlined, so that only a nested struct costs a call.
    #[inline(always)]
    fn field(&mut self, form: &Form) -> Result<(), ShapeError> {
        match form {
            Form::Fixed(bytes) => self.skip(*bytes),
            Form::Text => self.text().map(|bytes| self.context_bytes += bytes),
            Form::Blob => self.sized(4).map(drop),
            Form::Array(fields) => (0..self.count()?).try_for_each(|_| self.fields(fields)),
            Form::FixedArray(1) => self.count_charging(CODE_BYTES).and_then(|count| self.skip(count as usize)),
            Form::FixedArray(bytes) => {
                let count = self.count()? as usize;
                self.skip(count.saturating_mul(*bytes))
            }
            Form::TextArray => (0..self.count()?).try_for_each(|_| self.text().map(drop)),
            Form::Struct(fields) => self.fields(fields),
            // Any value other than 1 is treated as null here. The decoder refuses values other than 1 and -1.
            Form::MaybeStruct(fields) if self.byte()? == 1 => self.fields(fields),
            Form::MaybeStruct(_) => Ok(()),
        }
    }
}

/// The fields of a served API's request.
pub fn fields(key: ApiKey) -> Result<&'static [Field], ShapeError> {
    schemas::fields_of(key).ok_or(ShapeError::Unserved)
}

/// Checks the body of a request of a served API and version.
pub fn check(key: ApiKey, version: i16, body: &[u8], decoded_bytes_max: usize) -> Result<Size, ShapeError> {
    // Exactly the flexible versions (KIP-482) have header version 2.
    let mut walk = Walk::new(body, version, key.request_header_version(version) >= 2, decoded_bytes_max);
    walk.fields(fields(key)?)?;
    Ok(walk.size())
}

/// Checks a request header of the given header version, at the start of `frame`. Returns its length.
pub fn check_header(header_version: i16, frame: &[u8]) -> Result<usize, ShapeError> {
    // The client id is an old-style string in every header version (KIP-482).
    let mut walk = Walk::new(frame, header_version, false, FREE_DECODED_BYTES);
    walk.skip(8)?;
    if header_version >= 1 {
        walk.sized(2)?;
    }
    walk.flexible = header_version >= 2;
    walk.tags(&[])?;
    Ok(walk.size().encoded_bytes)
}

#[cfg(test)]
mod tests;
