//! Tests both ends of a connection for calls, on a simulated network.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::Buf;
use futures_lite::future::{or, poll_once};
use futures_util::future::{join, join_all};
use model::BrokerId;
use net::peer_frame::PeerFrameReader;
use net::stream::Net;
use net::stream::sim::{SimNet, SimNetOptions};
use runtime::Rt;
use runtime::sim::SimRuntime;

use super::*;
use crate::peer::Connection;
use crate::peer::hello::{PEER_FORMAT, Welcome};
use crate::peer::supported::Supported;

/// A question has a delay in seconds and a size. The answer comes after the delay, and repeats it.
struct Echo;

impl Protocol for Echo {
    type Question = (u8, usize);
    type Answer = u8;
    const CALLS_MAX: usize = 4;
    const BYTES_MAX: usize = 10_000;
    const TIME_MAX: Duration = Duration::from_secs(10);

    fn encode_question(number: u64, (delay, bytes): &(u8, usize), _: u32) -> Option<Vec<u8>> {
        Some([vec![number as u8], vec![*delay; bytes - 1]].concat())
    }
    fn decode_questions(frame: Bytes, _: u32) -> Decoded<(u8, usize)> {
        Ok(vec![(frame[0].into(), (frame[1], frame.len()))])
    }
    fn encode_answer(number: u64, delay: u8, _: u32) -> Vec<u8> {
        vec![number as u8, delay]
    }
    fn decode_answers(mut frame: Bytes, _: u64, _: u32) -> Decoded<u8> {
        Ok(vec![(frame.get_u8().into(), frame.get_u8())])
    }
}

fn address(host: u8) -> SocketAddr {
    ([10, 0, 0, host], 9192).into()
}

async fn dial(net: Net) -> Result<Connection, Failure> {
    let (read, writer) = net.connect(address(2)).await?;
    let (cluster_id, directory_id, status) = Default::default();
    let peer =
        Welcome { format: PEER_FORMAT, cluster_id, node: BrokerId(2), directory_id, supports: Supported::OURS, status };
    Ok(Connection { reader: PeerFrameReader::new(read, 2), writer, peer, version: 1 })
}

struct Rig {
    rt: Rt,
    sim: SimNet,
    client: Client<Echo>,
    /// How many questions the server has begun to answer.
    begun: Rc<Cell<usize>>,
}

impl Rig {
    async fn call(&self, question: (u8, usize)) -> Result<u8, CallError> {
        self.client.call(BrokerId(2), || dial(self.sim.host(address(1).ip())), &question).await
    }
}

/// The server takes one connection at a time.
fn run(test: impl AsyncFnOnce(Rig) + 'static) {
    let (runtime, sim) = (SimRuntime::new(1), SimNet::new(1, SimNetOptions::default()));
    let ((_executor, rt), is_done) = (runtime.new_executor("both"), Rc::new(Cell::new(false)));
    let listener = sim.host(address(2).ip()).listen(address(2), 8).unwrap();
    let rig = Rig { rt: rt.clone(), sim: sim.clone(), client: Client::new(rt.clone()), begun: Rc::default() };
    let (begun, done) = (rig.begun.clone(), is_done.clone());
    rt.clone().spawn(async move {
        let answer = async |(delay, _): (u8, usize)| {
            begun.update(|count| count + 1);
            rt.sleep(Duration::from_secs(delay.into())).await;
            delay
        };
        let serving = async {
            loop {
                _ = serve::<Echo>(&rt, listener.accept().await.unwrap().bind().unwrap(), 1, &answer).await;
            }
        };
        or(test(rig), serving).await;
        done.set(true);
    });
    runtime.run_ready();
    while !is_done.get() {
        let due = [runtime.next_due(), sim.next_due()].into_iter().flatten().min().unwrap().max(runtime.now_ns());
        sim.run_due(due);
        runtime.run_due(due);
        runtime.run_ready();
    }
}

#[test]
fn calls_are_answered_in_any_order_within_their_bounds() {
    run(async |rig| {
        let questions = [(11, 2), (2, 9_998), (1, 600), (1, 10_001), (1, 2), (0, 2), (0, 2)];
        let answers = join_all(questions.map(|question| rig.call(question))).await;
        use CallError::{Busy, TooLarge, Unanswered};
        assert_eq!(answers, [Err(Unanswered), Ok(2), Err(Busy), Err(TooLarge(10_001)), Ok(1), Ok(0), Err(Busy)]);
        assert_eq!(rig.call((3, 10_000)).await, Ok(3), "the late answer goes to no other call");
    });
}

#[test]
fn an_abandoned_call_is_forgotten_and_not_sent() {
    run(async |rig| {
        assert_eq!(rig.call((0, 2)).await, Ok(0));
        for _ in 0..10 {
            assert_eq!(poll_once(rig.call((1, 10_000))).await, None);
        }
        assert_eq!((rig.call((0, 2)).await, rig.begun.get()), (Ok(0), 2));
    });
}

#[test]
fn the_server_stops_reading_at_its_bounds() {
    for (bytes, begun) in [(2, 4), (10_000, 2)] {
        run(async move |rig| {
            for _ in 0..6 {
                assert_eq!(rig.call((100, bytes)).await, Err(CallError::Unanswered));
            }
            assert_eq!(rig.begun.get(), begun);
            rig.rt.sleep(Duration::from_secs(300)).await;
            assert_eq!((rig.call((0, 2)).await, rig.begun.get()), (Ok(0), 7));
        });
    }
}

#[test]
fn a_connection_ends_with_a_failure_or_its_client_and_the_next_call_dials_again() {
    run(async |mut rig| {
        let reset = async {
            rig.rt.sleep(Duration::from_secs(1)).await;
            rig.sim.reset_between(address(1).ip(), address(2).ip())
        };
        assert_eq!(join(rig.call((5, 2)), reset).await, (Err(CallError::Unanswered), 1));
        assert_eq!((rig.call((0, 2)).await, rig.begun.get()), (Ok(0), 2));
        rig.client = Client::new(rig.rt.clone());
        let refused = rig.client.call(BrokerId(2), async || Err("refused".into()), &(0, 2)).await;
        assert_eq!((refused, rig.call((0, 2)).await), (Err(CallError::Unreachable("refused".into())), Ok(0)));
    });
}
