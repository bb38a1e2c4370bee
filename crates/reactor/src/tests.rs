//! Tests on real executors. Their preempt timer is a minute, so a lost wake-up makes a test hang.

use std::cell::Cell;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::rc::Rc;
use std::thread;
use std::time::Instant;

use futures_lite::future::{poll_once, yield_now};

use super::channel::{Offer, bounded};
use super::driver::LINGER;
use super::*;

/// Pauses that find an executor running, blocked in the ring, about to park, and parked.
fn pauses() -> impl Iterator<Item = Duration> {
    (0..10).flat_map(|_| [Duration::ZERO, LINGER / 10, LINGER, 3 * LINGER])
}

#[test]
fn sockets_and_channels_wake_an_executor_in_every_state() {
    let ((mut peer, socket), (sender, receiver)) = (UnixStream::pair().unwrap(), bounded(1));
    let (seen, has_seen) = std::sync::mpsc::channel();
    let other = thread::spawn(move || {
        for pause in pauses() {
            thread::sleep(pause);
            peer.write_all(b"x").unwrap();
            has_seen.recv().unwrap();
            thread::sleep(pause);
            assert!(matches!(sender.offer(pause), Offer::Taken));
            has_seen.recv().unwrap();
        }
    });
    block_on(async {
        let socket = Rc::new(socket);
        for pause in pauses() {
            readable(&socket).await.unwrap();
            assert_eq!(read(&socket, vec![0; 2], 1, 0).await.unwrap(), (b"\0x".to_vec(), 1));
            seen.send(()).unwrap();
            assert_eq!(receiver.recv().await, Some(pause));
            seen.send(()).unwrap();
        }
        assert_eq!(receiver.recv().await, None);
    });
    other.join().unwrap();
}

#[test]
fn two_executors_that_take_turns_lose_no_wake_up() {
    let ((ask, asked), (answer, answered)) = (bounded(1), bounded(1));
    let other = thread::spawn(move || {
        block_on(async {
            while let Some(number) = asked.recv().await {
                answer.offer(number);
            }
        });
    });
    block_on(async move {
        for number in 0..5_000 {
            ask.offer(number);
            assert_eq!(answered.recv().await, Some(number));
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
                // The driver is parked during this, with an alarm for the late timer.
                unblock(move || thread::sleep(pause)).await;
                let begun = Instant::now();
                sleep(pause).await;
                assert!(begun.elapsed() >= pause);
            }
        }
        assert_eq!(Reactor::with(|reactor| reactor.timers.next(Instant::now())), None);
    });
}

/// This pins what `let_others_run` assumes about glommio's statistics.
#[test]
fn a_busy_executor_avoids_glommios_rings_and_never_blocks_with_runnable_tasks() {
    block_on(async {
        let mut times = Vec::new();
        for round in 0..200 {
            poll_io().await;
            let begun = Instant::now();
            for _ in 0..round % 20 {
                spawn(yield_now()).await;
            }
            times.push(begun.elapsed());
        }
        times.sort();
        assert!(times[150] < LINGER, "{times:?}");
        // The driver blocks for a sleep, so it needs no alarm. A descheduled thread may need a few attempts.
        let begun = || Reactor::with(|reactor| reactor.ring.last_id);
        for attempt in 1.. {
            poll_io().await;
            let before = begun();
            sleep(LINGER / 5).await;
            if begun() == before {
                break;
            }
            assert!(attempt < 100, "the driver always parks");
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
            sleep(LINGER).await;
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
fn a_parked_driver_rests_after_a_task_has_woken_it() {
    block_on(async {
        unblock(|| thread::sleep(3 * LINGER)).await;
        sleep(20 * LINGER).await;
        // The driver begins an alarm each time that it parks.
        let begun = Reactor::with(|reactor| reactor.ring.last_id);
        assert!(begun < 10, "{begun} operations");
    });
}
