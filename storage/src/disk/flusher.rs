//! Flushes a device's cache for all shards: one flush serves every shard whose writes completed before it began.
//!
//! *Which core*: a thread for each device, on any core of the process.
//! *Invariants*: a request is answered by a flush that began after the request was made.
//! *Why* a thread: io_uring also passes each flush to a thread, so this adds no step. If one of the shards flushed for
//! the others, they would all wait whenever it is busy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak, mpsc};
use std::{io, iter};

use futures_channel::oneshot;

use super::write_cache::WriteCache;

/// Gets the flush's error number, if it fails.
type Request = oneshot::Sender<Result<(), i32>>;

/// A handle to the thread that flushes one device's cache for all shards. The thread ends once the handle is dropped.
pub(super) struct Flusher {
    requests: mpsc::Sender<Request>,
    pub(super) cache: WriteCache,
}

impl Flusher {
    /// The flusher of `device`. If there is none yet, it is started with the function that `prepare` returns.
    pub(super) fn of<F: FnMut() -> io::Result<()> + Send + 'static>(
        device: (u32, u32),
        prepare: impl FnOnce() -> io::Result<F>,
    ) -> io::Result<Arc<Flusher>> {
        static RUNNING: Mutex<BTreeMap<(u32, u32), Weak<Flusher>>> = Mutex::new(BTreeMap::new());
        let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(flusher) = running.get(&device).and_then(Weak::upgrade) {
            return Ok(flusher);
        }
        let (sender, requests) = mpsc::channel();
        let flush = prepare()?;
        reactor::spawn_unpinned("flusher", move || serve(&requests, flush))?;
        let flusher = Arc::new(Flusher { requests: sender, cache: WriteCache::of(device) });
        running.insert(device, Arc::downgrade(&flusher));
        Ok(flusher)
    }

    /// Asks for a flush at once, and returns its outcome later.
    pub(super) fn flush(&self) -> impl Future<Output = io::Result<()>> + use<> {
        let (request, outcome) = oneshot::channel();
        self.requests.send(request).expect("the thread runs until this is dropped");
        async { outcome.await.expect("every request is answered").map_err(io::Error::from_raw_os_error) }
    }
}

fn serve(requests: &mpsc::Receiver<Request>, mut flush: impl FnMut() -> io::Result<()>) {
    while let Ok(first) = requests.recv() {
        let served: Vec<Request> = iter::once(first).chain(requests.try_iter()).collect();
        let flushed = flush().map_err(|error| error.raw_os_error().unwrap_or(libc::EIO));
        for request in served {
            let _caller_is_gone = request.send(flushed);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::disk::ring_block_on;

    #[test]
    fn requests_share_the_next_flush_but_not_the_one_that_has_begun() {
        let ((begins, begun), (end, ends)) = (mpsc::channel(), mpsc::channel());
        let flush = move || begins.send(()).ok().and_then(|()| ends.recv().ok()).expect("the test runs");
        let flusher = Flusher::of((0, 1), || Ok(flush)).unwrap();
        let same = Flusher::of((0, 1), || Ok(|| unreachable!("the device has a flusher"))).unwrap();
        let first = flusher.flush();
        begun.recv().unwrap();
        let mut later = [flusher.flush(), same.flush()].map(Box::pin);
        end.send(Ok(())).unwrap();
        begun.recv().unwrap();
        assert!(first.now_or_never().expect("it is answered").is_ok());
        assert!(later.iter_mut().all(|flush| flush.now_or_never().is_none()));
        end.send(Err(io::Error::from_raw_os_error(libc::ENOSPC))).unwrap();
        for flush in later {
            assert_eq!(ring_block_on(flush).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
        }
    }
}
