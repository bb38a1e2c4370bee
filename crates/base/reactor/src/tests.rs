//! Tests on real executors. Nothing else wakes them, so a lost wake-up makes a test hang.

use std::cell::Cell;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::rc::Rc;
use std::thread;

use futures_channel::mpsc::unbounded;
use futures_lite::StreamExt;
use futures_lite::future::poll_once;

use super::*;

const MS: Duration = Duration::from_millis(1);

/// Pauses that find an executor running, about to sleep, and asleep.
fn pauses() -> impl Iterator<Item = Duration> {
    (0..20).flat_map(|_| [Duration::ZERO, MS / 50, MS])
}

#[test]
fn sockets_and_wakers_wake_an_executor_in_every_state() {
    let ((mut peer, socket), (sender, mut receiver)) = (UnixStream::pair().unwrap(), unbounded());
    let (seen, has_seen) = std::sync::mpsc::channel();
    let other = thread::spawn(move || {
        for pause in pauses() {
            thread::sleep(pause);
            peer.write_all(b"x").unwrap();
            has_seen.recv().unwrap();
            thread::sleep(pause);
            sender.unbounded_send(pause).unwrap();
            has_seen.recv().unwrap();
        }
    });
    block_on(async {
        let socket = Rc::new(socket);
        for pause in pauses() {
            readable(&socket).await.unwrap();
            assert_eq!(read(&socket, vec![0; 2], 1, 0).await.unwrap(), (b"\0x".to_vec(), 1));
            seen.send(()).unwrap();
            assert_eq!(receiver.next().await, Some(pause));
            seen.send(()).unwrap();
        }
        assert_eq!(receiver.next().await, None);
    });
    other.join().unwrap();
}

/// The last wake-up is that of an executor that ends.
#[test]
fn two_executors_that_take_turns_lose_no_wake_up() {
    let ((ask, mut asked), (answer, mut answered)) = (unbounded(), unbounded());
    let other = thread::spawn(move || {
        block_on(async {
            while let Some(number) = asked.next().await {
                answer.unbounded_send(number).unwrap();
            }
        });
    });
    block_on(async move {
        for number in 0..5_000 {
            ask.unbounded_send(number).unwrap();
            assert_eq!(answered.next().await, Some(number));
        }
    });
    other.join().unwrap();
}

#[test]
fn an_earlier_timer_overtakes_a_later_one_in_every_state() {
    block_on(async {
        {
            let mut late = pin!(sleep(Duration::MAX));
            for pause in pauses() {
                assert!(poll_once(&mut late).await.is_none());
                // The driver sleeps during this, at most until the late timer.
                unblock(move || thread::sleep(pause)).await;
                let begun = Instant::now();
                sleep(pause).await;
                assert!(begun.elapsed() >= pause);
            }
        }
        assert_eq!(Reactor::with(|reactor| reactor.timers.next(Instant::now())), None);
    });
}

/// This pins what `let_others_run` assumes about glommio's order of tasks. No event would end a sleep here.
#[test]
fn an_executor_never_sleeps_with_runnable_tasks() {
    async fn chain(depth: usize) {
        yield_now().await;
        if depth > 0 {
            spawn(Box::pin(chain(depth - 1))).await;
        }
    }
    block_on(async {
        for round in 0..200 {
            poll_io().await;
            chain(round % 20).await;
        }
    });
}

#[test]
fn a_task_that_only_yields_does_not_starve_io() {
    block_on(async {
        let is_done = Rc::new(Cell::new(false));
        let done = is_done.clone();
        let _task = spawn(async move {
            poll_io().await;
            sleep(MS).await;
            done.set(true);
        });
        while !is_done.get() {
            yield_now().await;
        }
    });
}

#[test]
fn more_operations_than_the_kernels_queues_hold_all_complete() {
    let (mut peer, socket) = UnixStream::pair().unwrap();
    block_on(async {
        let waiting = std::iter::repeat_n(Rc::new(socket), 3_000);
        let tasks = Vec::from_iter(waiting.map(|socket| spawn(async move { readable(&socket).await })));
        poll_io().await;
        peer.write_all(b"x").unwrap();
        for task in tasks {
            assert!(matches!(task.await, Some(Ok(()))));
        }
    });
}

#[test]
fn a_dropped_operation_keeps_what_it_owns_until_it_is_cancelled() {
    let (_peer, socket) = UnixStream::pair().unwrap();
    block_on(async {
        let socket = Rc::new(socket);
        {
            let mut reading = pin!(read(&socket, vec![0; 8], 0, 0));
            assert!(poll_once(&mut reading).await.is_none());
            poll_io().await;
        }
        assert_eq!(Rc::strong_count(&socket), 2);
        while Rc::strong_count(&socket) > 1 {
            poll_io().await;
        }
    });
}

#[test]
fn an_idle_executor_sleeps_once_until_its_next_event() {
    fn sleeps() -> i64 {
        // SAFETY: all zeros are a valid rusage, and the call writes only to it.
        let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
        assert_eq!(unsafe { libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage) }, 0);
        usage.ru_nvcsw
    }
    block_on(async {
        let before = sleeps();
        unblock(|| thread::sleep(50 * MS)).await;
        sleep(50 * MS).await;
        assert!((1..8).contains(&(sleeps() - before)), "{} sleeps", sleeps() - before);
    });
}

#[test]
fn only_an_operation_that_the_kernel_has_cancelled_is_repeated() {
    let errors = [libc::ECANCELED, libc::ECANCELED, libc::EIO];
    let attempt = |count: usize| async move { (Err(io::Error::from_raw_os_error(errors[count])), count + 1) };
    let (result, attempts) = block_on(operation::until_begun(0, attempt));
    assert_eq!((result.unwrap_err().raw_os_error(), attempts), (Some(libc::EIO), 3));
}

#[test]
fn a_drop_that_may_block_happens_on_another_thread() {
    let (sender, threads) = std::sync::mpsc::channel();
    block_on(async { pool::drop_later(OnDrop(move || sender.send(thread::current().id()).unwrap())) });
    assert_ne!(threads.recv().unwrap(), thread::current().id());
}

#[test]
fn no_timeout_overtakes_sockets_that_were_ready_before_it() {
    block_on(async {
        let (mut sender, receiver) = UnixStream::pair().unwrap();
        // More than the completion queue holds.
        let (receiver, waiting) = (Rc::new(receiver), Rc::new(Cell::new(3_000)));
        for _ in 0..waiting.get() {
            let (receiver, waiting) = (receiver.clone(), waiting.clone());
            drop(spawn(async move {
                readable(&*receiver).await.unwrap();
                waiting.update(|count| count - 1);
            }));
        }
        poll_io().await;
        let pause = async {
            sender.write_all(b"x").unwrap();
            thread::sleep(200 * MS);
        };
        futures_lite::future::zip(sleep(200 * MS), pause).await;
        assert_eq!(waiting.get(), 0);
    });
}
