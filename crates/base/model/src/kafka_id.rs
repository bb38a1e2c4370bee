//! Ids as Kafka writes them in text: the 16 bytes in URL-safe base64, without padding, 22 characters.
//!
//! *Which core*: any.
//! *Invariants*: the parser accepts exactly the strings that the encoder produces.
//! Source: org.apache.kafka.common.Uuid.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use uuid::Uuid;

pub fn to_text(id: Uuid) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes())
}

/// Parses an id that [`to_text`] wrote.
pub fn from_text(text: &str) -> Option<Uuid> {
    Uuid::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_read_as_kafka_prints_them() {
        for (id, text) in [
            (Uuid::from_u128(0), "AAAAAAAAAAAAAAAAAAAAAA"),
            (Uuid::from_u128(1), "AAAAAAAAAAAAAAAAAAAAAQ"),
            (Uuid::from_u128(u128::MAX), "_____________________w"),
            (Uuid::from_u128(0x00112233445566778899aabbccddeeff), "ABEiM0RVZneImaq7zN3u_w"),
        ] {
            assert_eq!(to_text(id), text);
            assert_eq!(from_text(text), Some(id));
        }
    }

    #[test]
    fn malformed_ids_are_refused() {
        for text in ["", "AAAA", "AAAAAAAAAAAAAAAAAAAAAB", "AAAAAAAAAAAAAAAAAAAAA=", "AAAAAAAAAAAAAAAAAAAAAAA", "ä"] {
            assert_eq!(from_text(text), None, "{text}");
        }
    }
}
