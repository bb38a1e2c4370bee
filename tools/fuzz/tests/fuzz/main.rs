//! Decoders return a value or an error for any input: they never panic, and their memory use is at most linear in the
//! input's length.
//!
//! Owns: a mutating fuzzer that runs on stable Rust, and its targets, which are the tests named `fuzz_*`.
//! Invariants: an input is reproduced by its seed, which a failure prints. `CHRONIK_FUZZ_MS` sets how long a target
//! runs: a moment by default, a minute for all targets in `cargo xtask gate`, and N seconds in total with
//! `cargo xtask fuzz --seconds N`.
//! Not here: whole requests over sockets (tests/black_box/wire); batches and files (storage/tests).
//! Why not coverage-guided: that needs a nightly compiler. The inputs get their structure from slightly mutated valid
//! samples.

#![expect(unsafe_code, reason = "has an allocator that counts bytes")]

mod logins;
mod memory;
mod mutate;
mod peers;
mod requests;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rand::{RngExt, SeedableRng, rngs::SmallRng};

/// How much memory a decoder may take for each byte of the input, in addition to `BYTES_AT_LEAST`.
const BYTES_FOR_EACH: usize = 512;
const BYTES_AT_LEAST: usize = 256 << 10;

/// Calls `decode` with damaged copies of `samples` for `CHRONIK_FUZZ_MS`, or once with the seed in `CHRONIK_FUZZ_SEED`.
fn run(samples: &[Vec<u8>], decode: impl Fn(&[u8])) {
    run_with_memory(BYTES_AT_LEAST, samples, decode);
}

/// As [`run`], for a decoder that needs more than `BYTES_AT_LEAST` whatever the input.
fn run_with_memory(bytes_at_least: usize, samples: &[Vec<u8>], decode: impl Fn(&[u8])) {
    let time = Duration::from_millis(from_environment("CHRONIK_FUZZ_MS").unwrap_or(100));
    let once = from_environment("CHRONIK_FUZZ_SEED");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_nanos();
    let first = once.unwrap_or(u64::try_from(now).expect("before the year 2554"));
    let deadline = Instant::now() + time;
    let mut inputs = 0_u64;
    while inputs == 0 || (once.is_none() && Instant::now() < deadline) {
        let seed = first.wrapping_add(inputs);
        let mut random = SmallRng::seed_from_u64(seed);
        let sample = &samples[random.random_range(0..samples.len())];
        let input = mutate::spoiled(sample, samples, &mut random);
        if once.is_some() {
            println!("{}", hex(&input));
        }
        check(&input, seed, bytes_at_least, &decode);
        inputs += 1;
    }
    println!("{inputs} inputs");
}

fn check(input: &[u8], seed: u64, bytes_at_least: usize, decode: &impl Fn(&[u8])) {
    let again = || format!("again by CHRONIK_FUZZ_SEED={seed}; the input: {}", hex(input));
    memory::working_on(seed);
    let (outcome, taken) = memory::peak_of(|| catch_unwind(AssertUnwindSafe(|| decode(input))));
    assert!(outcome.is_ok(), "{}", again());
    let allowed = bytes_at_least + input.len() * BYTES_FOR_EACH;
    assert!(taken <= allowed, "{taken} bytes taken for an input of {}; {}", input.len(), again());
}

fn from_environment(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name}={value} is no number")))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
