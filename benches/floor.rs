//! Measures what this machine can do at best, for comparison with the broker's figures. Prints one line of JSON.
//!
//! Owns: a loop of one 4 KiB write and one fdatasync, sequential direct writes of 1 MiB, one TCP stream over loopback.
//! Not here: any code of the broker. `cargo xtask bench` divides the broker's figures by these.
//! Why blocking system calls: no runtime adds its cost to them.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

const BLOCK_BYTES: usize = 4096;
const BLOCKS: u64 = 16_384;
const FLUSHES: u64 = 4000;
const FLUSHES_UNMEASURED: u64 = 400;
const CHUNK_BYTES: usize = 1 << 20;
const CHUNKS: u64 = 1024;
const CHUNKS_AT_ONCE: u64 = 4;
const TCP_TIME: Duration = Duration::from_secs(2);

/// Memory that is aligned for direct I/O.
#[repr(align(4096))]
struct Chunk([u8; CHUNK_BYTES]);

fn main() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("the build folder can be written");
    let chunk = Box::new(Chunk([7; CHUNK_BYTES]));
    let flush_us = write_and_flush(&folder.path().join("small"), &chunk);
    let write_mb_per_s = write_sequentially(&folder.path().join("large"), &chunk);
    let at = |quantile: f64| flush_us[(quantile * (flush_us.len() - 1) as f64) as usize];
    println!(
        "{}",
        serde_json::json!({
            "write_4k_flush_p50_us": at(0.5),
            "write_4k_flush_p99_us": at(0.99),
            "sequential_write_mb_per_s": write_mb_per_s,
            "loopback_mb_per_s": loopback(),
        })
    );
}

/// Repeatedly writes one block to preallocated space and calls fdatasync. Returns the sorted times in microseconds.
fn write_and_flush(path: &Path, chunk: &Chunk) -> Vec<f64> {
    let file = prewritten(path, chunk, BLOCKS * BLOCK_BYTES as u64);
    let mut times = Vec::new();
    for number in 0..FLUSHES_UNMEASURED + FLUSHES {
        let started = Instant::now();
        file.write_all_at(&chunk.0[..BLOCK_BYTES], number % BLOCKS * BLOCK_BYTES as u64)
            .expect("space that was written before");
        file.sync_data().expect("a flush");
        if number >= FLUSHES_UNMEASURED {
            times.push(started.elapsed().as_secs_f64() * 1e6);
        }
    }
    times.sort_by(f64::total_cmp);
    times
}

/// Writes a whole file with a few 1 MiB writes in flight, then flushes it. Returns millions of bytes per second.
fn write_sequentially(path: &Path, chunk: &Chunk) -> f64 {
    let file = prewritten(path, chunk, CHUNKS * CHUNK_BYTES as u64);
    let started = Instant::now();
    std::thread::scope(|scope| {
        for first in 0..CHUNKS_AT_ONCE {
            let (file, indexes) = (&file, (first..CHUNKS).step_by(CHUNKS_AT_ONCE as usize));
            let write = |index| file.write_all_at(&chunk.0, index * CHUNK_BYTES as u64).expect("an overwrite");
            scope.spawn(move || indexes.for_each(write));
        }
    });
    file.sync_data().expect("a flush");
    let bytes = CHUNKS as f64 * CHUNK_BYTES as f64;
    bytes / 1e6 / started.elapsed().as_secs_f64()
}

/// Creates a file of `bytes` bytes, with every block written and flushed.
fn prewritten(path: &Path, chunk: &Chunk, bytes: u64) -> File {
    let file =
        File::options().create_new(true).write(true).custom_flags(libc::O_DIRECT).open(path).expect("a new file");
    for position in (0..bytes).step_by(CHUNK_BYTES) {
        file.write_all_at(&chunk.0, position).expect("there is space");
    }
    file.sync_data().expect("a flush");
    file
}

/// Sends one TCP stream from one thread to another. Returns millions of bytes per second.
fn loopback() -> f64 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let sender = std::thread::spawn(move || {
        let mut stream = TcpStream::connect(address).expect("it listens");
        let chunk = vec![7; CHUNK_BYTES / 4];
        let started = Instant::now();
        while started.elapsed() < TCP_TIME {
            stream.write_all(&chunk).expect("the other side reads");
        }
    });
    let (mut stream, _) = listener.accept().expect("it connects");
    let mut chunk = vec![0; CHUNK_BYTES / 4];
    let (started, mut bytes) = (Instant::now(), 0_usize);
    loop {
        match stream.read(&mut chunk).expect("the other side writes") {
            0 => break,
            count => bytes += count,
        }
    }
    sender.join().expect("it wrote");
    bytes as f64 / 1e6 / started.elapsed().as_secs_f64()
}
