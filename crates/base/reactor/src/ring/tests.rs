//! Tests of the ways in which a ring sleeps and is woken. A lost wake-up makes a test hang.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;

use rustix::event::{EventfdFlags, eventfd};

use super::*;
use crate::FOREVER;

fn ring() -> Ring {
    Ring::new(HelperThreads::UNCONFINED).unwrap()
}

#[test]
#[ignore = "needs io_uring"]
fn every_event_ends_every_kind_of_sleep() {
    for (awaits_disk, is_old_kernel) in [(true, false), (false, false), (false, true)] {
        let mut sleeper = ring();
        sleeper.supports_no_iowait &= !is_old_kernel;
        let (mut peer, socket) = UnixStream::pair().unwrap();
        // SAFETY: a poll uses no memory.
        unsafe { sleeper.begin(7, Call::Poll { socket: socket.as_raw_fd(), events: libc::POLLIN }) };
        let alarm = sleeper.alarm().clone();
        let send_message = || {
            let mut sender = ring();
            sender.wake_executor(&alarm);
            sender.submit(Duration::ZERO, false);
        };
        let events: [&mut (dyn FnMut() + Send); 3] =
            [&mut { send_message }, &mut || alarm.write_eventfd(), &mut || peer.write_all(b"x").unwrap()];
        let mut completed = Vec::new();
        for event in events {
            thread::scope(|scope| {
                scope.spawn(|| {
                    thread::sleep(Duration::from_millis(2));
                    event();
                });
                while sleeper.uring.completion().is_empty() {
                    sleeper.submit(FOREVER, awaits_disk);
                }
            });
            sleeper.take_completions(|id, _| completed.push(id));
        }
        assert_eq!(completed, [7]);
    }
}

#[test]
#[ignore = "needs io_uring"]
fn a_refused_message_is_replaced_by_a_write_to_the_eventfd() {
    let no_ring = Arc::new(eventfd(0, EventfdFlags::CLOEXEC).unwrap());
    let alarm = WakeupAlarm::new(Arc::downgrade(&no_ring)).unwrap();
    let mut sender = ring();
    sender.wake_executor(&alarm);
    sender.submit(FOREVER, false);
    sender.take_completions(|id, _| panic!("{id} is no operation"));
    let mut count = [0; 8];
    alarm.eventfd().read_exact(&mut count).unwrap();
    assert_eq!(u64::from_ne_bytes(count), 1);
}
