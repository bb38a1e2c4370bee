//! Tests of connections that time out on one or both sides.

use io::ErrorKind::{ConnectionReset, TimedOut};

use super::super::network::Crash;
use super::*;
use crate::stream::socket::SILENCE_MAX;

const SILENCE_NS_MAX: u64 = SILENCE_MAX.as_nanos() as u64;

/// The result of a read, and when it came; `None` while the read waits.
type Outcome = Rc<RefCell<Option<(u64, Result<usize, io::ErrorKind>)>>>;

fn is_between_brokers(net: &SimNet) {
    let mut network = lock(&net.0);
    let id = *network.connections.keys().next().expect("there is a connection");
    network.end_when_silent(id, 1);
}

/// Reads until EOF or an error, and keeps the connection open.
fn reading(net: &SimNet, (read, write): Halves) -> (Task, Outcome) {
    let outcome = Outcome::default();
    let (seen, net) = (outcome.clone(), net.clone());
    let task = async move {
        let _write = write;
        let (bytes, end) = read_all(read).await;
        let now_ns = lock(&net.0).now_ns;
        seen.replace(Some((now_ns, end.map(|()| bytes.len()).map_err(|error| error.kind()))));
        std::future::pending::<()>().await;
    };
    (Box::pin(task), outcome)
}

fn error(outcome: &Outcome) -> Option<io::ErrorKind> {
    outcome.borrow().and_then(|(_, end)| end.err())
}

/// Both ends read, while nothing gets through from time 0 to `healed_ns`. Returns how each read ends.
fn cut_both_ways(seed: u64, healed_ns: u64) -> [Outcome; 2] {
    let (net, client, server) = connected(seed, quiet());
    is_between_brokers(&net);
    let ((client, one), (server, other)) = (reading(&net, client), reading(&net, server));
    let mut tasks = vec![client, server];
    net.cut(CLIENT, SERVER);
    net.cut(SERVER, CLIENT);
    drive(&net, &mut tasks, healed_ns);
    net.run_due(healed_ns);
    net.heal_all();
    drive(&net, &mut tasks, 60 * SECOND);
    [one, other]
}

#[test]
fn both_ends_time_out_at_the_silence_limit_and_not_before() {
    for outcome in cut_both_ways(1, SILENCE_NS_MAX + SECOND) {
        let (at_ns, end) = outcome.take().expect("it has ended");
        assert_eq!(end, Err(TimedOut));
        assert!((SILENCE_NS_MAX..SILENCE_NS_MAX + SECOND / 10).contains(&at_ns));
    }
    assert!(cut_both_ways(1, SILENCE_NS_MAX - SECOND).iter().all(|outcome| outcome.borrow().is_none()));
}

#[test]
fn the_peer_of_a_machine_without_power_times_out() {
    let (net, client, _server) = connected(1, quiet());
    let (task, client) = reading(&net, client);
    lock(&net.0).crash(SERVER, Crash::Power);
    drive(&net, &mut vec![task], 2 * SILENCE_NS_MAX);
    assert_eq!(error(&client), Some(TimedOut));
}

#[test]
fn a_server_that_sends_after_its_client_timed_out_gets_a_reset() {
    let (net, client, (server_read, mut server_write)) = connected(1, quiet());
    let (task, client) = reading(&net, client);
    let mut tasks = vec![task];
    net.cut(CLIENT, SERVER);
    net.cut(SERVER, CLIENT);
    drive(&net, &mut tasks, 10 * SECOND);
    assert_eq!(error(&client), Some(TimedOut));
    net.heal_all();
    drive(&net, &mut tasks, 60 * SECOND);
    let end = run(&net, async move {
        server_write.write_all_vectored(&[b"are you there?"]).await.expect("it knows nothing yet");
        read_all(server_read).await.1
    });
    assert_eq!(end.err().map(|error| error.kind()), Some(ConnectionReset));
}

/// A client's peer resets the connection, but a cut of two seconds loses the reset. Returns how and when the client's
/// read ends.
fn left_half_open(options: SimNetOptions) -> Option<(u64, Result<usize, io::ErrorKind>)> {
    let (net, (read, mut write), server) = connected(1, options);
    let write = run(&net, async move {
        write.write_all_vectored(&[b"never read"]).await.expect("it is open");
        write
    });
    let mut tasks = Vec::new();
    drive(&net, &mut tasks, SECOND);
    net.cut(SERVER, CLIENT);
    drop(server);
    let (task, outcome) = reading(&net, (read, write));
    tasks.push(task);
    drive(&net, &mut tasks, 2 * SECOND);
    net.run_due(2 * SECOND);
    net.heal_all();
    drive(&net, &mut tasks, 60 * SECOND);
    outcome.take()
}

#[test]
fn an_end_that_missed_the_reset_learns_it_by_its_next_probe() {
    let (at_ns, end) = left_half_open(quiet()).expect("it has ended");
    assert_eq!(end, Err(ConnectionReset));
    assert!(at_ns < 2 * SECOND + SECOND * 11 / 10);
    assert_eq!(left_half_open(SimNetOptions { bug_never_probe: true, ..quiet() }), None);
}

#[test]
fn a_cut_in_one_direction_ends_the_connection_at_both_ends() {
    let mut told = 0;
    for seed in 0..20 {
        let (net, client, server) = connected(seed, quiet());
        is_between_brokers(&net);
        let ((client, deaf), (server, heard)) = (reading(&net, client), reading(&net, server));
        net.cut(SERVER, CLIENT);
        drive(&net, &mut vec![client, server], 20 * SECOND);
        assert_eq!(error(&deaf), Some(TimedOut));
        let (at_ns, end) = heard.take().expect("it has ended");
        match end {
            // The other kernel sent no reset, and does not answer any more.
            Err(TimedOut) => assert!(at_ns >= 2 * SILENCE_NS_MAX),
            end => {
                assert_eq!(end, Err(ConnectionReset));
                told += 1;
            }
        }
    }
    assert!((3..17).contains(&told), "both happen: {told}");
}

#[test]
fn a_write_times_out_if_the_window_stays_full() {
    let options = SimNetOptions { window_bytes: 1000, ..quiet() };
    let (net, (_read, mut write), _server) = connected(1, options);
    let end = run(&net, async move { write.write_all_vectored(&[&[7; 1500]]).await });
    assert_eq!(end.err().map(|error| error.kind()), Some(TimedOut));
    assert!(lock(&net.0).now_ns >= SILENCE_NS_MAX);
}

#[test]
fn lost_packets_are_sent_again_in_order() {
    let (net, (read, mut write), (peer_read, _peer_write)) = connected(1, quiet());
    net.lose(CLIENT, SERVER, 2);
    let bytes: Vec<u8> = (0..20).collect();
    let sent = bytes.clone();
    let got = run(&net, async move {
        let _read = read;
        for byte in sent {
            write.write_all_vectored(&[&[byte]]).await.expect("it is open");
        }
        write.shutdown();
        read_all(peer_read).await.0
    });
    assert_eq!(got, bytes);
    assert!(lock(&net.0).now_ns > SECOND / 5);
}

#[test]
fn an_idle_connection_schedules_no_events_without_a_cut() {
    let (net, _client, _server) = connected(1, quiet());
    is_between_brokers(&net);
    drive(&net, &mut Vec::new(), SECOND);
    assert_eq!(net.next_due(), None);
}
