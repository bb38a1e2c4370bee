//! When the sender of a stream is woken for new offsets, and to say that it obeys a grant.

use std::pin::pin;

use model::TopicId;
use runtime::sim::SimRuntime;

use super::*;

const ID: PartitionId = PartitionId { topic_id: TopicId(uuid::Uuid::nil()), partition: 0 };
const LONG: Duration = Duration::from_millis(250);
const SHORT: Duration = Duration::from_millis(25);

/// How long the sender of an idle stream waits after `events`; `None`: it has no timer.
fn wait_after(events: fn(&StreamToFollower)) -> Option<Duration> {
    let runtime = SimRuntime::new(0);
    let (_, rt) = runtime.new_executor("leader");
    let stream = StreamToFollower::new(BrokerId(2), BrokerEpoch(1), Duration::ZERO, true);
    let cursor = Cursor { session: 1, leader_epoch: LeaderEpoch(0), next_offset: 0, in_flight_bytes: 0 };
    stream.on_answer(ID, Some(cursor), 1, SessionAnswer::Agreed);
    send(&stream);
    events(&stream);
    let mut due = pin!(stream.until_frame_is_due(&rt));
    while due.as_mut().now_or_never().is_none() {
        runtime.run_due(runtime.next_due()?);
    }
    Some(Duration::from_nanos(runtime.now_ns()))
}

fn send(stream: &StreamToFollower) {
    stream.wake_sender.notified().now_or_never();
    stream.state.borrow_mut().next_moved();
}

#[test]
fn offsets_wait_for_a_frame_unless_a_client_waits_for_them() {
    assert_eq!(wait_after(|stream| stream.on_offsets_moved(ID, LONG)), Some(LONG));
    assert_eq!(wait_after(|stream| stream.on_offsets_moved(ID, Duration::ZERO)), Some(Duration::ZERO));
    let mixed =
        wait_after(|stream| [LONG, SHORT, LONG].into_iter().for_each(|delay| stream.on_offsets_moved(ID, delay)));
    assert_eq!(mixed, Some(SHORT));
    let after_a_redirect = wait_after(|stream| {
        stream.on_offsets_moved(ID, LONG);
        stream.on_reader_sent();
    });
    assert_eq!(after_a_redirect, Some(Duration::ZERO));
    let with_new_reader = wait_after(|stream| {
        stream.on_offsets_moved(ID, LONG);
        stream.on_read_notice(ID, 1, ReadNotice::HasReaders, Monotonic(0));
    });
    assert_eq!(with_new_reader, Some(Duration::ZERO));
    let after_a_frame = wait_after(|stream| {
        stream.on_offsets_moved(ID, LONG);
        send(stream);
    });
    assert_eq!(after_a_frame, None);
}

/// Lowers the window below the bytes in flight, and lets the follower acknowledge them.
fn acknowledge_after_a_lower_grant(stream: &StreamToFollower, is_copy: bool) {
    stream.on_grant(WindowGrant { number: 1, bytes: 8192 });
    assert_eq!(stream.window.borrow_mut().take_obeyed(InFlight::default()), Some(1));
    stream.state.borrow_mut().on_sent(ID, 10, InFlight::new(6000, is_copy));
    stream.on_grant(WindowGrant { number: 2, bytes: 4096 });
    send(stream);
    stream.on_ack(ID, 1, 10, 10);
}

/// The follower gives the bytes of a lowered window to other streams only after that frame.
#[test]
fn the_ack_that_makes_the_bytes_in_flight_fit_a_lower_grant_causes_a_frame() {
    assert_eq!(wait_after(|stream| acknowledge_after_a_lower_grant(stream, false)), Some(Duration::ZERO));
    assert_eq!(wait_after(|stream| acknowledge_after_a_lower_grant(stream, true)), Some(Duration::ZERO));
}

#[test]
fn an_ack_within_an_obeyed_window_causes_no_frame() {
    let after_the_ack = wait_after(|stream| {
        stream.on_grant(WindowGrant { number: 1, bytes: 8192 });
        assert_eq!(stream.window.borrow_mut().take_obeyed(InFlight::default()), Some(1));
        stream.state.borrow_mut().on_sent(ID, 10, InFlight::new(6000, true));
        send(stream);
        stream.on_ack(ID, 1, 10, 10);
    });
    assert_eq!(after_the_ack, None);
}
