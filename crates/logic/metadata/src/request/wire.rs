//! The encoding of requests and replies between brokers: postcard, in the protocol version of their connection.
//!
//! *Invariants*: the bytes of a released version never change; `testdata/request.golden` pins them.
//! *Why* versions: postcard writes no names or tags, so both ends must know which fields there are.
//!
//! | to add | do this, in a new protocol version N |
//! |---|---|
//! | a field, anywhere in a struct or variant | mark it `#[serde(with = "Since::<N>")]` |
//! | a request | append a row that ends with `since N` |
//! | a variant of a nested enum | append it; use it only from a metadata level that no older broker supports |

use std::cell::Cell;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The oldest protocol version that this build speaks.
pub const OLDEST_VERSION: u32 = 13;

thread_local! {
    /// The version of the running `encode` or `decode`: serde cannot pass an argument to a field.
    static VERSION: Cell<u32> = const { Cell::new(u32::MAX) };
}

pub fn encode(value: &impl Serialize, version: u32) -> Vec<u8> {
    in_version(version, || postcard::to_vec(value)).expect("writing plain data to memory does not fail")
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8], version: u32) -> Result<T, String> {
    in_version(version, || postcard::from_bytes(bytes)).map_err(|error| error.to_string())
}

fn in_version<T>(version: u32, code: impl FnOnce() -> T) -> T {
    let before = VERSION.replace(version);
    let result = code();
    VERSION.set(before);
    result
}

/// Encodes a field that protocol version `FIRST` has added. An older connection does not carry the field, and the
/// receiver gets its default value.
pub struct Since<const FIRST: u32>;

impl<const FIRST: u32> Since<FIRST> {
    pub fn serialize<T: Serialize, S: Serializer>(field: &T, serializer: S) -> Result<S::Ok, S::Error> {
        if VERSION.get() >= FIRST { field.serialize(serializer) } else { serializer.serialize_unit() }
    }

    pub fn deserialize<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
        if VERSION.get() >= FIRST { T::deserialize(from) } else { Ok(T::default()) }
    }
}
