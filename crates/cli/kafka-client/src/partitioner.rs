//! Chooses the partition of a key as Kafka's Java client does.

pub fn partition_of_key(key: &[u8], partitions: u32) -> u32 {
    (murmur2(key) & 0x7fff_ffff) % partitions
}

/// MurmurHash2 with the seed of Kafka's Java client.
fn murmur2(key: &[u8]) -> u32 {
    let mix = |word: u32| word.wrapping_mul(0x5bd1_e995);
    let (words, rest) = key.as_chunks::<4>();
    let words = words.iter().map(|word| mix(u32::from_le_bytes(*word)));
    let mut hash = words.fold(0x9747_b28c ^ key.len() as u32, |hash, word| mix(hash) ^ mix(word ^ (word >> 24)));
    if !rest.is_empty() {
        hash = mix(hash ^ rest.iter().rfold(0, |word, byte| (word << 8) | u32::from(*byte)));
    }
    hash = mix(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}
