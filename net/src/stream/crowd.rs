//! Waits for many sockets with one entry in the ring: an epoll set.
//!
//! *Which core*: each executor has its own set, from the first time that it needs one.
//! *Invariants*: each wait arms its socket for one event. A wait may end although the socket has no data.
//! *Why*: the kernel interrupts the executor's core for each poll of the ring that completes. With a hundred busy
//! connections, that took an eighth of the core. The set interrupts it once for all sockets that become readable
//! together. But it costs two more system calls, so the first few waiting sockets use the ring.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::rc::{Rc, Weak};
use std::task::{Poll, Waker};

use socket2::Socket;

use super::ring::{self, io::PollableFd};

/// Number of sockets that wait in the ring itself.
const IN_RING_MAX: usize = 16;
const EVENTS_AT_ONCE: usize = 256;

thread_local! {
    static IN_RING: Cell<usize> = const { Cell::new(0) };
    /// Its task owns the set, so that nothing of the executor is dropped when the thread ends.
    static CROWD: RefCell<Weak<Crowd>> = const { RefCell::new(Weak::new()) };
}

/// Waits until the socket probably has data, or has ended.
pub(super) async fn readable(socket: &PollableFd<Socket>) -> io::Result<()> {
    // Without a descriptor or memory for the set, the ring still works.
    if IN_RING.get() >= IN_RING_MAX
        && let Ok(crowd) = Crowd::of_this_executor()
        && crowd.arm(socket.as_raw_fd()).is_ok()
    {
        crowd.wait(socket.as_raw_fd()).await;
        return Ok(());
    }
    IN_RING.set(IN_RING.get() + 1);
    let _counted = OnDrop(|| IN_RING.set(IN_RING.get() - 1));
    Ok(socket.readable().await?)
}

struct Crowd {
    epoll: PollableFd<OwnedFd>,
    waiting: RefCell<BTreeMap<RawFd, Waker>>,
}

impl Crowd {
    fn of_this_executor() -> io::Result<Rc<Crowd>> {
        if let Some(crowd) = CROWD.with_borrow(Weak::upgrade) {
            return Ok(crowd);
        }
        // SAFETY: the call takes no memory, and returns a descriptor that nothing else owns.
        let epoll = unsafe { OwnedFd::from_raw_fd(checked(libc::epoll_create1(libc::EPOLL_CLOEXEC))?) };
        let crowd = Rc::new(Crowd { epoll: PollableFd::new(epoll)?, waiting: RefCell::default() });
        CROWD.set(Rc::downgrade(&crowd));
        ring::spawn_local(crowd.clone().wake_readers()).detach();
        Ok(crowd)
    }

    /// Asks for one event. The kernel removes a socket from the set when it is closed.
    fn arm(&self, socket: RawFd) -> io::Result<()> {
        let mut event = libc::epoll_event { events: (libc::EPOLLIN | libc::EPOLLONESHOT) as u32, u64: socket as u64 };
        // SAFETY: the event lives through the call.
        let mut control =
            |how| checked(unsafe { libc::epoll_ctl(self.epoll.as_raw_fd(), how, socket, &raw mut event) });
        control(libc::EPOLL_CTL_MOD).or_else(|_| control(libc::EPOLL_CTL_ADD)).map(drop)
    }

    async fn wait(&self, socket: RawFd) {
        self.waiting.borrow_mut().insert(socket, Waker::noop().clone());
        let _listed = OnDrop(|| drop(self.waiting.borrow_mut().remove(&socket)));
        poll_fn(|context| match self.waiting.borrow_mut().get_mut(&socket) {
            Some(waker) => {
                waker.clone_from(context.waker());
                Poll::Pending
            }
            None => Poll::Ready(()),
        })
        .await;
    }

    async fn wake_readers(self: Rc<Self>) {
        let mut events = vec![libc::epoll_event { events: 0, u64: 0 }; EVENTS_AT_ONCE];
        loop {
            // After an error of either call, the next round finds the same events.
            let _ = self.epoll.readable().await;
            // SAFETY: the kernel writes no more events than there is room for.
            let count =
                unsafe { libc::epoll_wait(self.epoll.as_raw_fd(), events.as_mut_ptr(), events.len() as i32, 0) };
            for event in &events[..usize::try_from(count).unwrap_or(0)] {
                let waker = self.waiting.borrow_mut().remove(&(event.u64 as RawFd));
                waker.into_iter().for_each(Waker::wake);
            }
        }
    }
}

fn checked(result: libc::c_int) -> io::Result<libc::c_int> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}
