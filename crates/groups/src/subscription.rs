//! The topics in a member's metadata and assignment, for protocol type "consumer". The broker cannot read those of other
//! types.
//!
//! ```text
//! metadata     version i16, topics [string]
//! assignment   version i16, [topic string, partitions [i32]]
//! ```
//!
//! Further fields follow in both. They are of no interest here, and differ between versions.

use crate::record::{Malformed, Reader};

/// Parses the subscribed topics. This works for every version, because all versions begin with the same fields.
pub fn topics(metadata: &[u8]) -> Result<Vec<&str>, Malformed> {
    let mut reader = Reader::new(metadata);
    if reader.i16()? < 0 {
        return Err(Malformed("the version of a subscription is negative"));
    }
    let mut topics = Vec::new();
    for _ in 0..reader.array_length()? {
        topics.push(reader.string()?);
    }
    Ok(topics)
}

/// Parses the assigned partitions of each topic, in every version. Only tools need them: the broker passes them on.
pub fn assigned(assignment: &[u8]) -> Result<Vec<(&str, Vec<i32>)>, Malformed> {
    let mut reader = Reader::new(assignment);
    reader.i16()?;
    let mut topics = Vec::new();
    for _ in 0..reader.array_length()? {
        let topic = reader.string()?;
        topics.push((topic, (0..reader.array_length()?).map(|_| reader.i32()).collect::<Result<_, _>>()?));
    }
    Ok(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_read_from_newer_subscription_versions() {
        let version_3 = b"\0\x03\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff\0\0\0\0\0\0\0\x07\xff\xff";
        assert_eq!(topics(version_3), Ok(vec!["a", "bc"]));
        assert_eq!(topics(b"\x7f\xff\0\0\0\0"), Ok(vec![]));
    }

    #[test]
    fn malformed_subscriptions_are_refused() {
        for metadata in [&b""[..], b"\0", b"\xff\xff\0\0\0\0", b"\0\0\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\0\x09a"] {
            assert!(topics(metadata).is_err());
        }
    }
}
