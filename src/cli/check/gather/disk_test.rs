//! Measures a disk with the two kinds of writes that a broker makes, both with direct I/O: large ones into allocated
//! space, with a flush after each cycle, and small overwrites, as of the journal.
//!
//! *Invariants*: the file has no name, so the kernel frees it however this process ends. It takes at most a quarter of
//! the room on the disk.
//!
//! For the rate, the test repeats eight parallel writes of 1 MiB and a flush, for 256 MiB or 2 seconds. Beside a
//! running broker, its file takes at most 16 MiB. For the latency, it makes durable overwrites of 4 KiB for at most 1
//! second. For the operations, 32 threads overwrite 4 KiB at a time, for 8,192 writes or half a second. Nine
//! more overwrites, which must not block, show whether io_uring needs a thread of the kernel for the journal's writes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate};
use storage::disk::{BLOCK_BYTES, FsFacts};

use crate::cli::check::facts::{Directory, DiskTest, Speed};

const FILE_BYTES_MAX: u64 = 256 << 20;
/// A running broker needs its disk, and may have a limit on its usage that only the cluster knows.
const FILE_BYTES_BESIDE_BROKER: u64 = 16 << 20;
/// A flush cycle of a busy broker: one large write for each of several logs, all at once.
const CYCLE_WRITES: usize = 8;
const WRITE_BYTES: usize = 1 << 20;
const CYCLE_BYTES: u64 = (CYCLE_WRITES * WRITE_BYTES) as u64;
const LARGE_TIME_MAX: Duration = Duration::from_secs(2);
const SMALL_TIME_MAX: Duration = Duration::from_secs(1);
const SMALL_WRITES_MAX: u64 = CYCLE_BYTES / BLOCK_BYTES as u64;
const WRITERS: u64 = 32;
const WRITES_PER_WRITER: usize = 256;
const OPERATIONS_TIME_MAX: Duration = Duration::from_millis(500);
const UNBLOCKED_WRITES: usize = 9;
/// Longer than a tick of the kernel's clock, so that each write changes the file's modification time.
const UNBLOCKED_WRITE_INTERVAL: Duration = Duration::from_millis(11);

/// Tests each file system once, one after the other.
pub(super) fn run_all(directories: &mut [Directory], usage_max_percent: i32) {
    let has_broker = directories.iter().any(|directory| directory.broker_pid.is_some());
    let bytes_max = if has_broker { FILE_BYTES_BESIDE_BROKER } else { FILE_BYTES_MAX };
    let mut tested: BTreeMap<u64, PathBuf> = BTreeMap::new();
    for directory in directories.iter_mut().filter(|directory| directory.direct_io == Some(Ok(()))) {
        let (Ok(file_system), Ok(metadata)) = (&directory.file_system, fs::metadata(&directory.existing)) else {
            continue;
        };
        let cycles = bytes_max.min(file_system.room_bytes(usage_max_percent) / 4) / CYCLE_BYTES;
        directory.disk_test = Some(match tested.get(&metadata.dev()) {
            Some(other) => DiskTest::SameAs(other.clone()),
            None if cycles == 0 => DiskTest::TooLittleSpace,
            None => {
                tested.insert(metadata.dev(), directory.path.clone());
                let speed = measure(&directory.existing, cycles, file_system.sync_writes);
                speed.map_or_else(|error| DiskTest::Failed(error.to_string()), DiskTest::Measured)
            }
        });
    }
}

fn measure(directory: &Path, cycles: u64, sync_writes: bool) -> io::Result<Speed> {
    // Beyond `ulimit -f`, a write must fail and not end the process.
    // SAFETY: ignoring a signal installs no handler.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
    let file = FsFacts::scratch_file(directory)?;
    // Random bytes, because some drives and file systems compress.
    let memory: Vec<u8> =
        (0..(WRITE_BYTES + BLOCK_BYTES) / 16).flat_map(|_| runtime::Rt::Ring.random_u128().to_le_bytes()).collect();
    let aligned = &memory[memory.as_ptr().align_offset(BLOCK_BYTES)..][..WRITE_BYTES];
    let bytes_per_second = write_large(&file, aligned, cycles)?;
    let mut times = write_small(&file, &aligned[..BLOCK_BYTES], sync_writes)?;
    times.sort_unstable();
    let small_writes_per_second = count_operations(&file, &aligned[..BLOCK_BYTES])?;
    Ok(Speed {
        bytes_per_second,
        small_writes_per_second,
        median: times[times.len() / 2],
        p99: times[times.len() * 99 / 100],
        needs_worker: needs_worker(&file, &aligned[..BLOCK_BYTES]),
    })
}

/// Returns the bytes per second. Writes at least one cycle.
fn write_large(file: &File, bytes: &[u8], cycles: u64) -> io::Result<f64> {
    let allocated = fallocate(file, FallocateFlags::empty(), 0, cycles * CYCLE_BYTES).map_err(io::Error::from);
    allocated.or_else(|error| if error.kind() == io::ErrorKind::Unsupported { Ok(()) } else { Err(error) })?;
    let (begun, mut written) = (Instant::now(), 0);
    while written == 0 || written < cycles * CYCLE_BYTES && begun.elapsed() < LARGE_TIME_MAX {
        std::thread::scope(|scope| {
            let positions = (written..written + CYCLE_BYTES).step_by(WRITE_BYTES);
            let write = |at| std::thread::Builder::new().spawn_scoped(scope, move || file.write_all_at(bytes, at));
            let writes = positions.map(write).collect::<io::Result<Vec<_>>>()?;
            writes.into_iter().try_for_each(|write| write.join().expect("a write does not panic"))
        })?;
        file.sync_data()?;
        written += CYCLE_BYTES;
    }
    Ok(written as f64 / begun.elapsed().as_secs_f64())
}

/// Overwrites blocks of the first cycle. Returns the time until each was durable; there is at least one.
fn write_small(file: &File, block: &[u8], sync_writes: bool) -> io::Result<Vec<Duration>> {
    let (begun, mut times) = (Instant::now(), Vec::new());
    for position in (0..SMALL_WRITES_MAX).map(|index| index * BLOCK_BYTES as u64) {
        let before = Instant::now();
        if sync_writes {
            write_with_flags(file, block, position, libc::RWF_DSYNC)?;
        } else {
            file.write_all_at(block, position)?;
            file.sync_data()?;
        }
        times.push(before.elapsed());
        if begun.elapsed() > SMALL_TIME_MAX {
            break;
        }
    }
    Ok(times)
}

/// Measures how many small overwrites the drive takes per second. Each writer thread has its own region at the start of
/// the file, as each shard has its own journal.
fn count_operations(file: &File, block: &[u8]) -> io::Result<f64> {
    const PART_BYTES: u64 = CYCLE_BYTES / WRITERS;
    let begun = Instant::now();
    let write_part = |part: u64| {
        let positions = (part * PART_BYTES..(part + 1) * PART_BYTES).step_by(BLOCK_BYTES).cycle();
        let in_time = positions.take(WRITES_PER_WRITER).take_while(|_| begun.elapsed() < OPERATIONS_TIME_MAX);
        in_time.map(|at| file.write_all_at(block, at).map(|()| Instant::now())).collect::<io::Result<Vec<_>>>()
    };
    let ends = std::thread::scope(|scope| {
        let start = |part| std::thread::Builder::new().spawn_scoped(scope, move || write_part(part));
        let writers = (0..WRITERS).map(start).collect::<io::Result<Vec<_>>>()?;
        writers.into_iter().map(|writer| writer.join().expect("a write does not panic")).collect::<io::Result<Vec<_>>>()
    })?;
    // Only the second half of the test counts, because a cloud drive allows a short burst beyond its limit.
    let half = begun.elapsed() / 2;
    Ok(ends.iter().flatten().filter(|end| **end > begun + half).count() as f64 / half.as_secs_f64())
}

/// io_uring first tries each write as this does, and hands it to a thread if it would block.
fn needs_worker(file: &File, block: &[u8]) -> bool {
    let would_block = |_: &usize| {
        std::thread::sleep(UNBLOCKED_WRITE_INTERVAL);
        write_with_flags(file, block, 0, libc::RWF_NOWAIT).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    };
    2 * (0..UNBLOCKED_WRITES).filter(would_block).count() > UNBLOCKED_WRITES
}

fn write_with_flags(file: &File, block: &[u8], position: u64, flags: libc::c_int) -> io::Result<()> {
    let piece = libc::iovec { iov_base: block.as_ptr().cast_mut().cast(), iov_len: block.len() };
    // SAFETY: `piece` describes `block`, which the call only reads.
    let count = unsafe { libc::pwritev2(file.as_raw_fd(), &raw const piece, 1, position.cast_signed(), flags) };
    if count < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
