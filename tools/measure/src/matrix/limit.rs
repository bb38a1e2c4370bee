//! The disk's own limit for a shape: what it gives without a broker, a network or a file system that allocates.
//!
//! A cycle writes all that the shape has in flight, with direct I/O over old blocks of one file for each replica of a
//! partition, and then flushes the device once.
//! Not a bound for every design: a broker that gathers small writes in one file needs fewer writes.
//! Why the kernel's older AIO: it submits all writes at once, as io_uring does, and needs only two system calls.

use std::fs::{self, File};
use std::io::Error;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use project::workspace;

use crate::runner::Turn;
use crate::shapes::Shape;

const BLOCK_BYTES: u64 = 4096;
/// Size of all files together; less where [`CYCLES_MAX`] cycles need less. Writes start over at a file's end.
const TOTAL_BYTES: u64 = 256 << 20;
const CYCLES_MAX: u64 = 4096;
const CHUNK_BYTES: usize = 1 << 20;

/// The writes between two flushes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cycle {
    pub files: u64,
    /// For each file, in whole blocks.
    pub bytes: u64,
}

impl Cycle {
    pub(super) fn of(shape: &Shape, nodes: u16) -> Self {
        let records = shape.records_in_flight(nodes);
        let logs = records.min(shape.partitions.unsigned_abs().into());
        let bytes = (records * shape.record_bytes).div_ceil(logs).next_multiple_of(BLOCK_BYTES);
        Self { files: logs * u64::from(nodes), bytes }
    }
}

/// Memory that is aligned for direct I/O.
#[repr(align(4096))]
struct Chunk([u8; CHUNK_BYTES]);

/// The written files for one shape. Dropping it deletes them.
pub(super) struct Limit {
    shape: &'static Shape,
    nodes: u16,
    folder: PathBuf,
    logs: Vec<File>,
    /// Never dirty, so its flush is that of the device alone.
    barrier: File,
    cycles_in_file: u64,
    chunk: Box<Chunk>,
}

impl Limit {
    pub(super) fn prepare(folder: &Path, shape: &'static Shape, nodes: u16) -> Result<Self> {
        let folder = workspace::empty_folder(folder.join("limit"))?;
        let Cycle { files, bytes } = Cycle::of(shape, nodes);
        let cycles_in_file = (TOTAL_BYTES / (files * bytes)).min(CYCLES_MAX);
        // Not zeros, which a virtual disk may skip.
        let chunk = Box::new(Chunk(std::array::from_fn(|index| (index.wrapping_mul(2_654_435_761) >> 13) as u8)));
        let written = |name: String, bytes: u64| {
            let file =
                File::options().create_new(true).write(true).custom_flags(libc::O_DIRECT).open(folder.join(name))?;
            for position in (0..bytes).step_by(CHUNK_BYTES) {
                file.write_all_at(&chunk.0[..CHUNK_BYTES.min((bytes - position) as usize)], position)?;
            }
            anyhow::Ok(file)
        };
        let logs = (0..files).map(|index| written(index.to_string(), cycles_in_file * bytes)).collect::<Result<_>>()?;
        let barrier = written("barrier".to_owned(), BLOCK_BYTES)?;
        workspace::sync(&folder)?;
        Ok(Self { shape, nodes, folder, logs, barrier, cycles_in_file, chunk })
    }

    /// Runs cycles back to back. The latency is that of a cycle; a shape with a fixed rate gets no rate.
    pub(super) fn turn(&self, seconds: f64) -> Result<Turn> {
        let data = &self.chunk.0[..Cycle::of(self.shape, self.nodes).bytes as usize];
        let (queue, started, mut times_ms) = (Queue::new(self.logs.len())?, Instant::now(), Vec::new());
        for cycle in (0..self.cycles_in_file).cycle() {
            let begun = Instant::now();
            queue.write_to_each(&self.logs, data, cycle * data.len() as u64)?;
            self.barrier.sync_data()?;
            times_ms.push(begun.elapsed().as_secs_f64() * 1e3);
            if started.elapsed().as_secs_f64() >= seconds {
                break;
            }
        }
        let records = times_ms.len() as f64 * self.shape.records_in_flight(self.nodes) as f64;
        let msgs_per_s = self.shape.rate(self.nodes).is_none().then(|| records / started.elapsed().as_secs_f64());
        times_ms.sort_by(f64::total_cmp);
        Ok(Turn {
            msgs_per_s,
            mb_per_s: msgs_per_s.map(|rate| rate * self.shape.record_bytes as f64 / 1e6),
            p50_ms: Some(times_ms[times_ms.len() / 2]),
            p99_ms: Some(times_ms[times_ms.len() * 99 / 100]),
            ..Turn::default()
        })
    }
}

impl Drop for Limit {
    fn drop(&mut self) {
        let _left = fs::remove_dir_all(&self.folder);
    }
}

/// An AIO context.
struct Queue(libc::c_ulong);

impl Queue {
    fn new(writes: usize) -> Result<Self> {
        let mut context: libc::c_ulong = 0;
        // SAFETY: the call writes only the context.
        checked(unsafe { libc::syscall(libc::SYS_io_setup, writes, &raw mut context) }).context("io_setup")?;
        Ok(Self(context))
    }

    /// Submits one write for each file, and waits for all.
    fn write_to_each(&self, files: &[File], data: &[u8], position: u64) -> Result<()> {
        const IOCB_CMD_PWRITE: u16 = 1;
        let write = |file: &File| {
            // SAFETY: the struct has only integers.
            let mut write: libc::iocb = unsafe { std::mem::zeroed() };
            (write.aio_lio_opcode, write.aio_fildes) = (IOCB_CMD_PWRITE, file.as_raw_fd().cast_unsigned());
            (write.aio_buf, write.aio_nbytes) = (data.as_ptr() as u64, data.len() as u64);
            write.aio_offset = position.cast_signed();
            write
        };
        let mut writes: Vec<libc::iocb> = files.iter().map(write).collect();
        let list: Vec<*mut libc::iocb> = writes.iter_mut().map(std::ptr::from_mut).collect();
        // `struct io_event`; its third word is the result.
        let mut events = vec![[0_i64; 4]; files.len()];
        // SAFETY: the lists have the stated lengths. The kernel only reads `data`, which outlives this queue.
        let ended = unsafe {
            let submitted = checked(libc::syscall(libc::SYS_io_submit, self.0, list.len(), list.as_ptr()))?;
            checked(libc::syscall(libc::SYS_io_getevents, self.0, submitted, submitted, events.as_mut_ptr(), 0_usize))?
        };
        let written = events.iter().filter(|event| event[2] == data.len() as i64).count();
        ensure!(written == files.len(), "{ended} of {} writes ended, and {written} succeeded", files.len());
        Ok(())
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        // SAFETY: plain system call. It waits for outstanding writes.
        unsafe { libc::syscall(libc::SYS_io_destroy, self.0) };
    }
}

fn checked(result: libc::c_long) -> std::io::Result<libc::c_long> {
    if result < 0 { Err(Error::last_os_error()) } else { Ok(result) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::matrix::shapes::SHAPES;

    #[test]
    fn a_cycle_is_what_the_shape_has_in_flight_for_each_replica() {
        let cycle = |name, nodes| Cycle::of(Shape::named(name), nodes);
        assert_eq!(cycle("many-producers", 1), Cycle { files: 32, bytes: 76 << 10 });
        assert_eq!(cycle("many-producers", 3), Cycle { files: 96, bytes: 76 << 10 });
        assert_eq!(cycle("librdkafka", 3), Cycle { files: 12, bytes: 60 << 10 });
        assert_eq!(cycle("tail-100", 3), Cycle { files: 3, bytes: 4 << 10 });
        assert!(SHAPES.iter().all(|shape| Cycle::of(shape, 3).bytes <= CHUNK_BYTES as u64));
    }
}
