//! Requests over a simulated network, from clients of various speeds.

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join;
use net::stream::WriteHalf;
use net::stream::sim::{SimNet, SimNetOptions};
use runtime::sim::SimRuntime;

use super::*;
use crate::Session;
use crate::connection::moves::MoveHistory;

const SERVER: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));
const MIB: usize = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);

/// One shard's request memory, and simulated clients that send requests.
struct Rig {
    runtime: SimRuntime,
    rt: Rt,
    net: SimNet,
    memory: Rc<RequestMemory>,
}

/// How long it took to read a request, or why it was not read.
type Outcome = Rc<RefCell<Option<Result<Duration, String>>>>;

impl Rig {
    fn new() -> Rig {
        let runtime = SimRuntime::new(1);
        let (_, rt) = runtime.new_executor("shard");
        let net = SimNet::new(1, SimNetOptions::default());
        let memory = Rc::new(RequestMemory::new(&ShardMemory::new(u64::MAX, 1)));
        Rig { runtime, rt, net, memory }
    }

    /// A client that sends a produce request of `bytes` bytes, one piece each second.
    fn send(&self, port: u16, bytes: usize, piece: usize) -> Outcome {
        let outcome = Outcome::default();
        let (rt, memory, place) = (self.rt.clone(), self.memory.clone(), outcome.clone());
        let (server, client) = (self.net.host(SERVER), self.net.host(CLIENT));
        let address = SocketAddr::from((CLIENT, port));
        self.rt.spawn(async move {
            // In the simulated network, the connecting side behaves like a broker: it closes the connection if the peer
            // stops reading for a long time. Real clients do not, so here the client is the listening side.
            let listener = client.listen(address, 1).expect("the port is free");
            let (connected, accepted) = join(server.connect(address), listener.accept()).await;
            let (read, _write) = connected.expect("it listens");
            let (_client_read, write) = accepted.expect("it connects").bind().expect("it is ours");
            rt.spawn(send(rt.clone(), write, bytes, piece));
            let begun = rt.now();
            let connection = Connection::new(
                0,
                Rc::new(Session::new(0, address)),
                MoveHistory::default(),
                &ShardMemory::new(u64::MAX, 1),
                begun,
            );
            let mut frames = FrameReader::new(read, usize::MAX).with_buffers(Budget::new(MIB));
            let read = memory.receive(&rt, &connection, &mut frames, (true, bytes)).await;
            let read = read.map(|_permit| assert_eq!(frames.buffered(), bytes));
            place.replace(Some(read.map(|()| rt.now().since(begun)).map_err(|why| why.to_string())));
        });
        outcome
    }

    fn run_until(&self, is_reached: impl Fn() -> bool) {
        while !is_reached() {
            self.runtime.run_ready();
            let due = [self.runtime.next_due(), self.net.next_due()].into_iter().flatten().min();
            let Some(due_ns) = due else { return assert!(is_reached(), "it waits for ever") };
            self.net.run_due(due_ns);
            self.runtime.run_due(due_ns);
        }
    }

    fn result(&self, outcome: &Outcome) -> Result<Duration, String> {
        self.run_until(|| outcome.borrow().is_some());
        outcome.take().expect("it is there")
    }
}

async fn send(rt: Rt, mut write: WriteHalf, bytes: usize, piece: usize) {
    let mut left = bytes;
    while left > 0 {
        let next = vec![7; piece.min(left)];
        if write.write_all_vectored(&[&next]).await.is_err() {
            return;
        }
        left -= next.len();
        rt.sleep(SECOND).await;
    }
}

#[test]
fn a_request_may_take_minutes_as_long_as_it_keeps_coming() {
    let rig = Rig::new();
    let slow = rig.send(1, MIB, 4096);
    let time = rig.result(&slow).expect("it is read");
    assert!(time > 200 * SECOND, "{time:?}");
    assert_eq!(rig.memory.used_and_total().0, 0);
}

#[test]
fn a_request_that_arrives_too_slowly_is_refused() {
    let rig = Rig::new();
    let too_slow = rig.send(1, MIB, 1000);
    let why = rig.result(&too_slow).expect_err("it is not read");
    assert_eq!(why, "its request arrived too slowly: 32768 bytes took longer than 10000 ms");
    assert_eq!(rig.memory.used_and_total().0, 0);
}

/// Together, the slow clients want more memory than there is for requests that are still arriving.
#[test]
fn slow_clients_delay_no_others() {
    let rig = Rig::new();
    let slow: Vec<Outcome> = (1..=100).map(|port| rig.send(port, MIB, 70_000)).collect();
    let (passed, rt) = (Rc::new(Cell::new(false)), rig.rt.clone());
    let place = passed.clone();
    rig.rt.spawn(async move {
        rt.sleep(5 * SECOND).await;
        place.set(true);
    });
    rig.run_until(|| passed.get());
    let fast = rig.send(1000, MIB, MIB);
    let time = rig.result(&fast).expect("it is read");
    assert!(time < SECOND, "{time:?}");
    assert!(slow.iter().all(|outcome| outcome.borrow().is_none()));
    slow.iter().for_each(|outcome| assert_eq!(rig.result(outcome).map(|_| ()), Ok(())));
}

#[test]
fn a_lone_produce_request_with_few_partitions_passes_those_that_wait_for_memory() {
    let (rig, session) = (Rig::new(), Rc::new(Session::new(0, SocketAddr::from((CLIENT, 1)))));
    let connection = Connection::new(0, session, MoveHistory::default(), &ShardMemory::new(u64::MAX, 1), rig.rt.now());
    let admit = |bytes, decoded_bytes| {
        futures_util::FutureExt::now_or_never(rig.memory.admit_produce(&connection, bytes, decoded_bytes, None))
    };
    let _unread = admit(1024 * MIB, MIB).expect("it takes the whole budget");
    assert!(admit(1_000, MIB).is_none());
    assert!(admit(MIB, 1_000).is_some());
}
