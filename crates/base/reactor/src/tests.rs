//! Tests on real executors. Nothing else wakes them, so a lost wake-up makes a test hang.

use std::cell::Cell;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::rc::Rc;
use std::thread;

use bytes::Bytes;
use futures_channel::mpsc::unbounded;
use futures_lite::StreamExt;
use futures_lite::future::poll_once;

use super::*;

const MS: Duration = Duration::from_millis(1);

/// The modes to test: the one that this machine would choose, and epoll, which works everywhere.
fn modes() -> [IoMode; 2] {
    let has_ring = Executor::new(IoMode::IoUring, HelperThreads::UNCONFINED).is_ok();
    [if has_ring { IoMode::IoUring } else { IoMode::Epoll }, IoMode::Epoll]
}

fn run<T>(mode: IoMode, main: impl Future<Output = T>) -> T {
    Executor::new(mode, HelperThreads::UNCONFINED).unwrap().run(Duration::ZERO, main)
}

/// Pauses that find an executor running, about to sleep, and asleep.
fn pauses() -> impl Iterator<Item = Duration> {
    (0..20).flat_map(|_| [Duration::ZERO, MS / 50, MS])
}

#[test]
fn sockets_and_wakers_wake_an_executor_in_every_state() {
    for mode in modes() {
        let (mut peer, socket) = UnixStream::pair().unwrap();
        let (sender, mut receiver) = unbounded();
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
        run(mode, async {
            for pause in pauses() {
                readable(&socket).await.unwrap();
                assert_eq!((&socket).read(&mut [0; 2]).unwrap(), 1);
                seen.send(()).unwrap();
                assert_eq!(receiver.next().await, Some(pause));
                seen.send(()).unwrap();
            }
            assert_eq!(receiver.next().await, None);
        });
        other.join().unwrap();
    }
}

/// The last wake-up is that of an executor that ends.
#[test]
fn two_executors_that_take_turns_lose_no_wake_up() {
    for mode in modes() {
        let (ask, mut asked) = unbounded();
        let (answer, mut answered) = unbounded();
        let other = thread::spawn(move || {
            run(mode, async {
                while let Some(number) = asked.next().await {
                    answer.unbounded_send(number).unwrap();
                }
            });
        });
        run(mode, async move {
            for number in 0..5_000 {
                ask.unbounded_send(number).unwrap();
                assert_eq!(answered.next().await, Some(number));
            }
        });
        other.join().unwrap();
    }
}

#[test]
fn an_earlier_timer_overtakes_a_later_one_in_every_state() {
    for mode in modes() {
        run(mode, async {
            {
                let mut late = pin!(sleep(Duration::MAX));
                for pause in pauses() {
                    assert!(poll_once(&mut late).await.is_none());
                    // The driver sleeps while this job runs, with the `late` timer as its timeout.
                    unblock(move || thread::sleep(pause)).await;
                    let begun = Instant::now();
                    sleep(pause).await;
                    assert!(begun.elapsed() >= pause);
                }
            }
            assert_eq!(Reactor::with(|reactor| reactor.timers.next(Instant::now())), None);
        });
    }
}

/// Checks what `let_others_run` assumes about the order in which tasks are polled. If the executor slept here, no event
/// would wake it, and the test would hang.
#[test]
fn an_executor_never_sleeps_with_runnable_tasks() {
    for mode in modes() {
        async fn chain(depth: usize) {
            yield_now().await;
            if depth > 0 {
                spawn(Box::pin(chain(depth - 1))).await;
            }
        }
        run(mode, async {
            for round in 0..200 {
                poll_io().await;
                chain(round % 20).await;
            }
        });
    }
}

#[test]
fn a_task_that_only_yields_does_not_starve_io() {
    for mode in modes() {
        run(mode, async {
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
}

#[test]
fn more_operations_than_the_kernels_queues_hold_all_complete() {
    for mode in modes() {
        let (mut peer, socket) = UnixStream::pair().unwrap();
        run(mode, async {
            let waiting = std::iter::repeat_n(Rc::new(socket), 3_000);
            let tasks = Vec::from_iter(waiting.map(|socket| spawn(async move { readable(&socket).await })));
            poll_io().await;
            peer.write_all(b"x").unwrap();
            for task in tasks {
                std::assert_matches!(task.await, Some(Ok(())));
            }
        });
    }
}

#[test]
fn a_dropped_operation_keeps_what_it_owns_until_it_has_ended() {
    for mode in modes() {
        run(mode, async {
            let file = Rc::new(tempfile::tempfile().unwrap());
            assert!(poll_once(read(&file, vec![0; 8], 0, 0)).await.is_none());
            assert_eq!(Rc::strong_count(&file), 2);
            while Rc::strong_count(&file) > 1 {
                poll_io().await;
            }
        });
    }
}

/// The kernel adds sleeps of its own: for page faults, and for each closed ring that the thread has used. A timer that
/// ticks would show in every wait, so the quietest wait counts.
#[test]
fn an_idle_executor_sleeps_once_until_its_next_event() {
    fn sleeps() -> i64 {
        // SAFETY: all zeros are a valid rusage, and the call writes only to it.
        unsafe {
            let mut usage: libc::rusage = std::mem::zeroed();
            assert_eq!(libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage), 0);
            usage.ru_nvcsw
        }
    }
    for mode in modes() {
        run(mode, async {
            let mut counts = Vec::new();
            for _ in 0..8 {
                let before = sleeps();
                unblock(|| thread::sleep(50 * MS)).await;
                sleep(50 * MS).await;
                counts.push(sleeps() - before);
            }
            assert!(counts.iter().any(|count| (1..=2).contains(count)), "{mode:?}: {counts:?}");
        });
    }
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
    for mode in modes() {
        run(mode, async {
            let (mut sender, receiver) = UnixStream::pair().unwrap();
            // There are more waiting operations than the ring's completion queue has entries.
            let receiver = Rc::new(receiver);
            let waiting = Rc::new(Cell::new(3_000));
            for _ in 0..waiting.get() {
                let receiver = receiver.clone();
                let waiting = waiting.clone();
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
}

#[test]
fn a_reader_and_a_writer_of_one_socket_each_get_their_own_event() {
    for mode in modes() {
        let (mut peer, socket) = UnixStream::pair().unwrap();
        run(mode, async {
            let mut reading = pin!(readable(&socket));
            assert!(poll_once(&mut reading).await.is_none());
            writable(&socket).await.unwrap();
            poll_io().await;
            assert!(poll_once(&mut reading).await.is_none());
            peer.write_all(b"x").unwrap();
            reading.await.unwrap();
        });
    }
}

#[test]
fn a_socket_that_takes_the_descriptor_of_an_abandoned_wait_is_watched() {
    for mode in modes() {
        run(mode, async {
            let (_silent, socket) = UnixStream::pair().unwrap();
            assert!(poll_once(readable(&socket)).await.is_none());
            poll_io().await;
            let (peer, next) = UnixStream::pair().unwrap();
            let mut descriptor = socket.into();
            rustix::io::dup2(next, &mut descriptor).unwrap();
            drop(peer);
            readable(&descriptor).await.unwrap();
        });
    }
}

#[test]
fn each_call_on_a_file_has_the_same_outcome_in_both_modes() {
    for mode in modes() {
        run(mode, async {
            let file = Rc::new(tempfile::tempfile().unwrap());
            let pieces = [Bytes::from("ab"), Bytes::from("cd")];
            assert_eq!(write(&file, &pieces, 1, 0).await.unwrap(), 4);
            assert_eq!(write(&file, &pieces[..1], 5, libc::RWF_DSYNC).await.unwrap(), 2);
            fdatasync(&file).await.unwrap();
            assert_eq!(read(&file, vec![9; 9], 1, 2).await.unwrap(), (b"\x09bcdab\x09\x09\x09".to_vec(), 5));
            fallocate(&file, 4_096, 4_096).await.unwrap();
            assert_eq!(operation::size(file.try_clone().unwrap()).await.unwrap(), 8_192);
            operation::close(file.try_clone().unwrap().into()).await.unwrap();

            let errno = |outcome: io::Result<()>| outcome.unwrap_err().raw_os_error();
            let full = Rc::new(std::fs::File::create("/dev/full").unwrap());
            assert_eq!(errno(write(&full, &pieces, 0, 0).await.map(drop)), Some(libc::ENOSPC));
            assert_eq!(errno(fdatasync(&full).await), Some(libc::EINVAL));
        });
    }
}

#[test]
fn more_calls_on_files_than_there_are_workers_all_complete() {
    for mode in modes() {
        run(mode, async {
            let file = Rc::new(tempfile::tempfile().unwrap());
            let put = |byte: u8| {
                let file = file.clone();
                spawn(async move { write(&file, &[Bytes::from(vec![byte])], byte.into(), 0).await })
            };
            for task in Vec::from_iter((0..=255).map(put)) {
                std::assert_matches!(task.await, Some(Ok(1)));
            }
            assert_eq!(read(&file, vec![0; 256], 0, 0).await.unwrap().0, Vec::from_iter(0..=255));
        });
    }
}

#[test]
fn at_its_end_an_executor_polls_the_runnable_tasks_and_leaks_the_others() {
    for mode in modes() {
        let has_run = Rc::new(Cell::new(false));
        let mark = has_run.clone();
        run(mode, async {
            drop(spawn(async move {
                yield_now().await;
                mark.set(true);
                sleep(Duration::MAX).await;
            }));
        });
        assert_eq!((has_run.get(), Rc::strong_count(&has_run)), (true, 2), "{mode:?}");
    }
}
