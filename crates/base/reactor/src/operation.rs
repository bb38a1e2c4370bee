//! The operations on sockets and files, as futures.
//!
//! *Invariants*: an operation owns the memory and the file that it uses, so its future may be dropped at any time. The
//! operation is then cancelled, but may still take effect.

use std::io;
use std::mem::ManuallyDrop;
use std::ops::DerefMut;
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd, RawFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::call::{Call, FileCall};
use crate::{Reactor, sleep};

/// The pause before an operation is submitted again for which the kernel had no worker.
const NO_WORKER_PAUSE: Duration = Duration::from_millis(2);
/// A warning is logged once the kernel has had no worker thread for an operation for this long.
const NO_WORKER_WARNING_DELAY: Duration = Duration::from_secs(1);

/// Waits until a socket probably has data or a connection to accept, or has ended.
pub async fn readable(socket: &impl AsRawFd) -> io::Result<()> {
    ready_for(socket, libc::POLLIN).await.0.map(drop)
}

/// Waits until a socket probably has room for data, or has ended.
pub async fn writable(socket: &impl AsRawFd) -> io::Result<()> {
    ready_for(socket, libc::POLLOUT).await.0.map(drop)
}

fn ready_for(socket: &impl AsRawFd, events: libc::c_short) -> Operation<()> {
    // SAFETY: a poll uses no memory, and is cancelled before the caller's borrow of the socket ends.
    unsafe { Operation::begin(Call::Poll { socket: socket.as_raw_fd(), events }, ()) }
}

/// Reads into `buffer`, from index `from` to its end. Returns the buffer and the number of bytes read.
pub async fn read<F, B>(file: &Rc<F>, buffer: B, from: usize, position: u64) -> io::Result<(B, usize)>
where
    F: AsRawFd + 'static,
    B: DerefMut<Target = [u8]> + 'static,
{
    let mut buffer = Rc::new(buffer);
    let room = &mut Rc::get_mut(&mut buffer).expect("it is new")[from..];
    let call = FileCall::Read { bytes: length(room), buffer: room.as_mut_ptr(), position };
    // SAFETY: the operation has the only reference to the buffer.
    let (read, (_, buffer)) = unsafe { run(file.as_raw_fd(), call, (file.clone(), buffer)) }.await;
    Ok((Rc::into_inner(buffer).expect("it was not shared"), read?))
}

/// Writes the `pieces` one after another, and returns the number of bytes written. `flags` are those of pwritev2(2).
pub async fn write<F: AsRawFd + 'static>(
    file: &Rc<F>,
    pieces: &[Bytes],
    position: u64,
    flags: i32,
) -> io::Result<usize> {
    if let [piece] = pieces {
        let call = FileCall::Write { data: piece.as_ptr(), bytes: length(piece), position, flags };
        // SAFETY: the operation shares the bytes, which cannot change.
        return unsafe { run(file.as_raw_fd(), call, (file.clone(), piece.clone())) }.await.0;
    }
    let vector = |piece: &Bytes| libc::iovec { iov_base: piece.as_ptr().cast_mut().cast(), iov_len: piece.len() };
    let vectors = Vec::from_iter(pieces.iter().take(libc::UIO_MAXIOV as usize).map(vector));
    let call = FileCall::WritePieces { pieces: vectors.as_ptr(), count: vectors.len() as u32, position, flags };
    // SAFETY: as above, and it owns the vectors.
    unsafe { run(file.as_raw_fd(), call, (file.clone(), pieces.to_vec(), vectors)) }.await.0
}

pub async fn fdatasync<F: AsRawFd + 'static>(file: &Rc<F>) -> io::Result<()> {
    // SAFETY: the operation uses no memory.
    unsafe { run(file.as_raw_fd(), FileCall::Flush, file.clone()) }.await.0.map(drop)
}

/// Reserves blocks for `bytes` from `position` on, and makes the file at least long enough for them.
pub async fn fallocate<F: AsRawFd + 'static>(file: &Rc<F>, position: u64, bytes: u64) -> io::Result<()> {
    // SAFETY: the operation uses no memory.
    unsafe { run(file.as_raw_fd(), FileCall::Allocate { position, bytes }, file.clone()) }.await.0.map(drop)
}

/// Lets the reactor submit operations and collect completions, and lets the tasks that waited for them run.
pub async fn poll_io() {
    // SAFETY: the operation uses no memory.
    let _cannot_fail = unsafe { Operation::begin(Call::Nothing, ()) }.await;
    futures_lite::future::yield_now().await;
}

pub(crate) async fn size(file: impl AsRawFd + Unpin + 'static) -> io::Result<u64> {
    // SAFETY: all zeros are a valid statx.
    let mut status: Rc<libc::statx> = Rc::new(unsafe { std::mem::zeroed() });
    let call = FileCall::Size { status: Rc::get_mut(&mut status).expect("it is new") };
    // SAFETY: the operation has the only reference to `status`.
    let (result, (_, status)) = unsafe { run(file.as_raw_fd(), call, (file, status)) }.await;
    result.map(|_| status.stx_size)
}

/// Closes a file on a worker thread, because a close can be slow. The descriptor may leak if the future is dropped.
pub(crate) async fn close(file: OwnedFd) -> io::Result<()> {
    // SAFETY: the operation uses no memory.
    unsafe { run(file.into_raw_fd(), FileCall::Close, ()) }.await.0.map(drop)
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).unwrap_or(u32::MAX)
}

/// Runs an operation on a file.
///
/// # Safety
/// As for [`Operation::begin`].
async unsafe fn run<T: Unpin + 'static>(file: RawFd, call: FileCall, resources: T) -> (io::Result<usize>, T) {
    // SAFETY: each attempt gets the same `resources`.
    until_begun(resources, move |resources| unsafe { Operation::begin(Call::File(file, call), resources) }).await
}

/// Repeats an operation that the kernel has cancelled. It does so if it cannot start a thread's first worker, because of
/// a limit on threads or a signal. The operation has not begun then, so even a flush may be repeated. We cancel only
/// operations whose results no task waits for.
pub(crate) async fn until_begun<T, F>(mut resources: T, attempt: impl Fn(T) -> F) -> F::Output
where
    F: Future<Output = (io::Result<usize>, T)>,
{
    let mut first_refusal = None;
    loop {
        match attempt(resources).await {
            (Err(error), back) if error.raw_os_error() == Some(libc::ECANCELED) => resources = back,
            outcome => return outcome,
        }
        if first_refusal.get_or_insert_with(Instant::now).elapsed() >= NO_WORKER_WARNING_DELAY {
            warn_of_missing_kernel_worker();
        }
        sleep(NO_WORKER_PAUSE).await;
    }
}

/// Logs that the kernel cannot start a worker for io_uring. All executors together log this at most once a minute.
fn warn_of_missing_kernel_worker() {
    const WARNING_INTERVAL: Duration = Duration::from_secs(60);
    static LAST_WARNING: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST_WARNING.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
        *last = Some(Instant::now());
        tracing::warn!(
            "reads and writes are waiting, because the kernel cannot start a worker for io_uring; raise the limit on \
             tasks (TasksMax, pids.max or ulimit -u), which other processes may share"
        );
    }
}

/// An operation in flight. It resolves to its result and to what it owned.
struct Operation<T: 'static> {
    id: u64,
    resources: Option<T>,
}

impl<T> Operation<T> {
    /// # Safety
    /// `resources` must keep the call's file open and the call's memory valid. That memory must keep its address when
    /// `resources` is moved, as memory on the heap does.
    unsafe fn begin(call: Call, resources: T) -> Operation<T> {
        // SAFETY: `resources` is kept until the operation is complete or abandoned.
        let id = Reactor::with(|reactor| unsafe { reactor.in_flight.begin(call) });
        Operation { id, resources: Some(resources) }
    }
}

impl<T: Unpin> Future for Operation<T> {
    type Output = (io::Result<usize>, T);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(Reactor::with(|reactor| reactor.in_flight.poll(self.id, context.waker())));
        let result = usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result));
        Poll::Ready((result, self.resources.take().expect("an operation completes once")))
    }
}

impl<T> Drop for Operation<T> {
    fn drop(&mut self) {
        // Without a reactor, the memory leaks: the kernel may still use it.
        let Some(resources) = self.resources.take().map(ManuallyDrop::new) else { return };
        Reactor::if_running(|reactor| {
            reactor.in_flight.abandon(self.id, Box::new(ManuallyDrop::into_inner(resources)));
        });
    }
}
