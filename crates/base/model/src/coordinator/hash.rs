//! Which partition of an internal topic holds a group or a transactional id: Kafka's formula, so that clients, tools and
//! other brokers agree.

/// The topic's partition count must never change.
///
/// # Panics
/// If `partitions` is not positive.
pub fn partition_for(id: &str, partitions: i32) -> i32 {
    let hash = id.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // `i32::MIN` has no absolute value; Kafka uses 0 for it.
    hash.checked_abs().unwrap_or(0) % partitions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_hash_as_in_java() {
        assert_eq!(partition_for("", 50), 0);
        assert_eq!(partition_for("a", 50), 97 % 50);
        assert_eq!(partition_for("hello", 50), 99_162_322 % 50);
        assert_eq!(partition_for("hello world", 50), 1_794_106_052 % 50);
        // A character outside the basic multilingual plane counts as two UTF-16 code units.
        assert_eq!(partition_for("\u{1F600}", 1_000_000), (0xD83D * 31 + 0xDE00) % 1_000_000);
    }

    #[test]
    fn a_hash_of_i32_min_maps_to_partition_zero() {
        // A well-known string whose hash is i32::MIN.
        assert_eq!(partition_for("polygenelubricants", 50), 0);
        assert!((0..50).contains(&partition_for("console-consumer-12345", 50)));
    }
}
