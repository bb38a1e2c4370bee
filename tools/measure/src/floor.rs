//! The floor for CPU time and latency: one thread that receives requests, checksums them, makes them durable and answers.
//!
//! It receives into the memory that it writes, and a cycle is one synchronous write over old blocks of one file.
//! Not here: parsing, partitions, or any way to find a record again.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Advice, fadvise};
use rustix::time::{ClockId, clock_gettime};

use crate::shapes::{Client, Shape};
use crate::statistics::percentile;
use crate::turns::{CPU, MB_PER_S, P50, P99, RATE, Turn};

const BLOCK_BYTES: usize = 4096;
/// More than any shape has in flight.
const CYCLE_BYTES_MAX: usize = 8 << 20;
const FILE_BYTES: usize = 8 * CYCLE_BYTES_MAX;
const RESPONSE_BYTES: usize = 64;

/// The written file. Dropping it deletes that.
pub(crate) struct Floor {
    path: PathBuf,
    file: File,
}

impl Floor {
    pub(crate) fn prepare(folder: &Path) -> Result<Self> {
        let path = folder.join("floor");
        fs::write(&path, vec![1; FILE_BYTES])?;
        let file = File::options().write(true).custom_flags(libc::O_DIRECT | libc::O_DSYNC).open(&path)?;
        file.sync_all()?;
        // Direct writes would otherwise have to remove the pages from the cache.
        fadvise(&file, 0, None, Advice::DontNeed)?;
        Ok(Self { path, file })
    }

    pub(crate) fn turn(&self, shape: &Shape, seconds: f64) -> Result<Turn> {
        let Client::Raw(window) = shape.client else { bail!("the floor imitates only the raw client") };
        let request = vec![7; (window.batches * window.records * shape.record_bytes) as usize];
        let (clients, servers) = Sockets::pairs(window.connections)?;
        // Allocated first, so that the first requests do not wait for it.
        let (mut memory, mut latencies_ms) = (vec![1; CYCLE_BYTES_MAX + BLOCK_BYTES], Vec::new());
        let interval = shape.rate(1).map(|rate| (window.batches * window.records) as f64 / rate as f64);
        let (bytes, seconds, cpu_seconds) = thread::scope(|scope| {
            // It ends with an error when the server closes its sockets.
            scope.spawn(|| match interval {
                Some(interval) => {
                    produce_every(Duration::from_secs_f64(interval), clients, &request, &mut latencies_ms)
                }
                None => produce(clients, &request, window.requests),
            });
            self.serve(servers, &mut memory, request.len(), seconds)
        })?;
        // The raw client does not measure its warm-up either.
        let measured = &latencies_ms[latencies_ms.len() / 10..];
        Ok(Turn::default()
            .with(RATE, bytes / shape.record_bytes as f64 / seconds)
            .with(MB_PER_S, bytes / 1e6 / seconds)
            .with(CPU, cpu_seconds / (bytes / 1e9))
            .with(P50, percentile(measured.to_vec(), 50))
            .with(P99, percentile(measured.to_vec(), 99)))
    }

    /// Returns the bytes that it has stored, and its time and CPU time in seconds.
    fn serve(
        &self,
        mut sockets: Sockets,
        memory: &mut [u8],
        request_bytes: usize,
        seconds: f64,
    ) -> Result<(f64, f64, f64)> {
        let aligned = memory.as_ptr().align_offset(BLOCK_BYTES);
        let buffer = &mut memory[aligned..][..CYCLE_BYTES_MAX];
        let (begun, cpu_before, mut position, mut stored) = (Instant::now(), thread_seconds(), 0, 0);
        while begun.elapsed().as_secs_f64() < seconds {
            let bytes = sockets.receive(buffer, None)?;
            std::hint::black_box(crc32c::crc32c(&buffer[..bytes]));
            let blocks = &buffer[..bytes.next_multiple_of(BLOCK_BYTES)];
            self.file.write_all_at(blocks, position as u64)?;
            (position, stored) = ((position + blocks.len()) % (FILE_BYTES - CYCLE_BYTES_MAX), stored + bytes);
            for (mut socket, count) in sockets.take_whole(request_bytes) {
                socket.write_all(&buffer[..count * RESPONSE_BYTES])?;
            }
        }
        Ok((stored as f64, begun.elapsed().as_secs_f64(), thread_seconds() - cpu_before))
    }
}

impl Drop for Floor {
    fn drop(&mut self) {
        let _left = fs::remove_file(&self.path);
    }
}

/// Fills the window, and then sends a request for each response.
fn produce(mut sockets: Sockets, request: &[u8], in_flight: u64) -> Result<()> {
    let (window, mut responses) = (request.repeat(in_flight as usize), vec![0; CYCLE_BYTES_MAX]);
    sockets.0.iter_mut().try_for_each(|(socket, _)| socket.write_all(&window))?;
    loop {
        sockets.receive(&mut responses, None)?;
        for (mut socket, count) in sockets.take_whole(RESPONSE_BYTES) {
            socket.write_all(&window[..count * request.len()])?;
        }
    }
}

/// Sends on a fixed schedule. As in chronik-bench, a latency counts from the time at which its request was due.
fn produce_every(interval: Duration, mut sockets: Sockets, request: &[u8], latencies_ms: &mut Vec<f64>) -> Result<()> {
    rustix::thread::set_current_timer_slack(Some(NonZeroU64::MIN))?;
    let (begun, mut responses) = (Instant::now(), [0; BLOCK_BYTES]);
    let (mut next_due, mut oldest_due) = (begun, begun);
    loop {
        while next_due <= Instant::now() {
            sockets.0[0].0.write_all(request)?;
            next_due += interval;
        }
        sockets.receive(&mut responses, Some(next_due.saturating_duration_since(Instant::now()).try_into()?))?;
        for _ in sockets.take_whole(RESPONSE_BYTES).flat_map(|(_, count)| 0..count) {
            latencies_ms.push(oldest_due.elapsed().as_secs_f64() * 1e3);
            oldest_due += interval;
        }
    }
}

/// One end of each connection, with the number of received bytes that are not answered yet.
struct Sockets(Vec<(TcpStream, usize)>);

impl Sockets {
    fn pairs(count: u64) -> Result<(Sockets, Sockets)> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let end = |socket: TcpStream| socket.set_nodelay(true).map(|()| (socket, 0));
        let pair = |_| Ok((end(TcpStream::connect(listener.local_addr()?)?)?, end(listener.accept()?.0)?));
        let (clients, servers) = (0..count).map(pair).collect::<Result<_>>()?;
        Ok((Sockets(clients), Sockets(servers)))
    }

    /// Waits for bytes, and reads once from each socket that has some. Returns how much of `buffer` they fill.
    fn receive(&mut self, buffer: &mut [u8], timeout: Option<Timespec>) -> Result<usize> {
        let mut polled = Vec::from_iter(self.0.iter().map(|(socket, _)| PollFd::new(socket, PollFlags::IN)));
        poll(&mut polled, timeout.as_ref())?;
        let ready = Vec::from_iter(polled.iter().map(|socket| !socket.revents().is_empty()));
        let mut filled = 0;
        for ((socket, unanswered), _) in self.0.iter_mut().zip(ready).filter(|(_, is_ready)| *is_ready) {
            let bytes = socket.read(&mut buffer[filled..])?;
            ensure!(bytes > 0, "the other end has closed");
            (filled, *unanswered) = (filled + bytes, *unanswered + bytes);
        }
        Ok(filled)
    }

    /// Each socket with the number of whole messages that have arrived since the last call.
    fn take_whole(&mut self, message_bytes: usize) -> impl Iterator<Item = (&TcpStream, usize)> {
        self.0.iter_mut().map(move |(socket, unanswered)| {
            (&*socket, std::mem::replace(unanswered, *unanswered % message_bytes) / message_bytes)
        })
    }
}

fn thread_seconds() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_stores_what_it_receives() {
        let floor = Floor::prepare(&crate::disk::folder("floor-test").unwrap()).unwrap();
        let turn = floor.turn(Shape::named("tiny"), 0.5).unwrap();
        assert!(turn.get(MB_PER_S) > Some(0.0) && turn.get(CPU) > Some(0.0));
        assert!(fs::read(&floor.path).unwrap().starts_with(&[7; 256]));
    }
}
