//! Reads and writes the few DER structures that the libraries for certificates and key stores do not cover.

use pkcs8::der::{Encode, Length};
use x509_parser::asn1_rs::{Any, FromDer};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const EXPLICIT_0: u8 = 0xa0;
pub(crate) const EXPLICIT_3: u8 = 0xa3;

#[derive(Clone, Copy)]
pub(crate) struct Field<'a> {
    pub(crate) tag: u8,
    /// With tag and length.
    pub(crate) whole: &'a [u8],
    pub(crate) content: &'a [u8],
}

/// The fields that follow each other in `bytes`, up to the first that is malformed.
pub(crate) fn fields(mut bytes: &[u8]) -> Vec<Field<'_>> {
    let mut fields = Vec::new();
    while let Ok((rest, any)) = Any::from_der(bytes) {
        fields.push(Field { tag: bytes[0], whole: &bytes[..bytes.len() - rest.len()], content: any.data });
        bytes = rest;
    }
    fields
}

/// The fields inside the first field of `bytes`.
pub(crate) fn inside(bytes: &[u8]) -> Vec<Field<'_>> {
    fields(bytes).first().map_or_else(Vec::new, |outer| fields(outer.content))
}

/// The fields of the one sequence that `bytes` is. `None`: anything is malformed or left over.
pub(crate) fn sequence(bytes: &[u8]) -> Option<Vec<Field<'_>>> {
    let fields = inside(bytes);
    (encode(SEQUENCE, &Vec::from_iter(fields.iter().map(|it| it.whole))) == bytes).then_some(fields)
}

pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = Length::try_from(content.len()).and_then(|it| it.to_der()).expect("files and handshakes are bounded");
    [&[tag][..], &length, &content].concat()
}
