//! The import of a SCRAM credential as another cluster has stored it, which `chronik take-over users` uses.
//!
//! [`STORED_KEYS_TAG`] stands in an upsertion of AlterUserScramCredentials. The request then needs Alter and
//! AlterConfigs on the cluster.
//! *Invariants*: the upsertion's own salt and salted password are empty, and its iterations are 0. So a broker that
//! skips the tag refuses the upsertion, and derives no credential from it.
//!
//! ```text
//! iterations u32 | salt | stored key | server key      each of the three after its length, a u32; all big-endian
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::STORED_KEYS_TAG;

/// Has no `Debug`, so that no log can show it.
pub struct StoredKeys<'a> {
    pub iterations: u32,
    pub salt: &'a [u8],
    pub stored_key: &'a [u8],
    pub server_key: &'a [u8],
}

impl<'a> StoredKeys<'a> {
    pub fn to_fields(&self) -> BTreeMap<i32, Bytes> {
        let mut field = self.iterations.to_be_bytes().to_vec();
        for bytes in [self.salt, self.stored_key, self.server_key] {
            field.extend((bytes.len() as u32).to_be_bytes().iter().chain(bytes));
        }
        [(STORED_KEYS_TAG, field.into())].into()
    }

    /// `None` if the field is missing or malformed.
    pub fn from_fields(fields: &'a BTreeMap<i32, Bytes>) -> Option<StoredKeys<'a>> {
        let (iterations, mut rest) = fields.get(&STORED_KEYS_TAG)?.split_first_chunk()?;
        let mut next = || {
            let length = u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
            rest.split_off(..length as usize)
        };
        let (iterations, salt, stored_key, server_key) = (u32::from_be_bytes(*iterations), next()?, next()?, next()?);
        rest.is_empty().then_some(StoredKeys { iterations, salt, stored_key, server_key })
    }
}
