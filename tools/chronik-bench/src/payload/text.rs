//! Generates the bytes that values are cut from.
//!
//! Why text by default: it compresses about as well as application logs. Random bytes would make every codec look
//!   useless, and zeros would make every codec look far too good.

use std::io::Write;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const WORDS: &str = "GET |POST |/api/v1/|orders/|items/|status=|200 |404 |503 |user=|alice |bob |carol |latency_ms=|\
    region=|eu-west |us-east |retry |timeout |ok |cart |payment |session=|trace=|bytes=|cache |hit |miss |queue |\
    worker-|shard-|node-";
/// With `--compressibility`, the text consists of blocks. Each block has this many random bytes, followed by a filler
/// of one repeated letter, whose length sets the compression ratio.
const RANDOM_BYTES_PER_BLOCK: usize = 96;
/// The approximate size of a block's filler (one repeated letter) after compression.
const COMPRESSED_FILLER_BYTES: usize = 4;

/// Generates at least `bytes_min` bytes from which record values are cut. If `compressibility` is given, the bytes
/// compress by that ratio. Otherwise they resemble application logs.
pub(super) fn generate(seed: u64, compressibility: Option<f64>, bytes_min: usize) -> Vec<u8> {
    let mut random = SmallRng::seed_from_u64(seed);
    let words = Vec::from_iter(WORDS.split('|'));
    let mut text = Vec::with_capacity(bytes_min);
    while text.len() < bytes_min {
        if let Some(ratio) = compressibility {
            let start = text.len();
            text.resize(start + ((RANDOM_BYTES_PER_BLOCK + COMPRESSED_FILLER_BYTES) as f64 * ratio) as usize, b'x');
            random.fill(&mut text[start..][..RANDOM_BYTES_PER_BLOCK]);
        } else {
            text.extend_from_slice(words[random.random_range(0..words.len())].as_bytes());
            if random.random_ratio(1, 3) {
                write!(text, "{:x} ", random.random::<u32>()).expect("memory takes every write");
            }
        }
    }
    text
}
