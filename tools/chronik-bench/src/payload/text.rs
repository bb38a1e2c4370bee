//! Generates the bytes that values are cut from.
//!
//! Why text by default: it compresses about as well as application logs. Random bytes would make every codec look
//!   useless, and zeros would make every codec look far too good.

use std::io::Write;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

const WORDS: &str = "GET |POST |/api/v1/|orders/|items/|status=|200 |404 |503 |user=|alice |bob |carol |latency_ms=|\
    region=|eu-west |us-east |retry |timeout |ok |cart |payment |session=|trace=|bytes=|cache |hit |miss |queue |\
    worker-|shard-|node-";
/// With `--compressibility`, the text alternates this many random bytes with a run of one repeated letter.
const RANDOM_BYTES: usize = 96;
/// The approximate size of a run of one repeated letter after compression.
const RUN_BYTES_COMPRESSED: usize = 4;

/// Returns at least `bytes` bytes of text like that of logs, or with the given compression ratio.
pub(super) fn generate(seed: u64, compressibility: Option<f64>, bytes: usize) -> Vec<u8> {
    let mut random = SmallRng::seed_from_u64(seed);
    let words = Vec::from_iter(WORDS.split('|'));
    let mut text = Vec::with_capacity(bytes);
    while text.len() < bytes {
        if let Some(ratio) = compressibility {
            let start = text.len();
            text.resize(start + ((RANDOM_BYTES + RUN_BYTES_COMPRESSED) as f64 * ratio) as usize, b'x');
            random.fill(&mut text[start..][..RANDOM_BYTES]);
        } else {
            text.extend_from_slice(words[random.random_range(0..words.len())].as_bytes());
            if random.random_ratio(1, 3) {
                write!(text, "{:x} ", random.random::<u32>()).expect("memory takes every write");
            }
        }
    }
    text
}
