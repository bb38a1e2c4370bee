//! The connections that carry calls to other brokers. A frame has many questions or answers, each with its number.
//!
//! *Invariants*: a shard has at most one connection to each broker, from its first call on. Answers come in any order.
//! When a connection ends, its calls end without answers.
//! *Why* one shard of the other broker passes on all calls: connections between all pairs of shards would be too many.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;

use cluster::peer::hello::Purpose;
use futures_lite::future::or;
use metadata::request::wire;
use model::BrokerId;
use net::peer_frame::{self, PeerFrameReader};
use net::stream::{Accepted, WriteHalf};
use runtime::local::{OneshotSender, oneshot};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Answer, Calls, Question};
use crate::shard::outbox::Outbox;

/// The protocol version that has added calls.
const VERSION: u32 = 6;
const CALLS_PER_FRAME: usize = 32;
/// Room for that many questions, each about the partitions of a whole produce request.
const FRAME_BYTES_MAX: usize = 64 << 20;

type Ended = Result<(), Box<dyn Error>>;

#[derive(Default)]
pub(super) struct Link {
    questions: Outbox<(u64, Question)>,
    callers: RefCell<BTreeMap<u64, OneshotSender<Answer>>>,
    last_number: Cell<u64>,
}

impl Link {
    /// The future does not keep the link alive.
    pub(super) fn ask(self: Rc<Self>, question: Question) -> impl Future<Output = Option<Answer>> {
        let (number, (caller, answer)) = (self.last_number.get() + 1, oneshot());
        self.last_number.set(number);
        self.callers.borrow_mut().insert(number, caller);
        self.questions.push((number, question));
        answer
    }
}

impl Calls {
    pub(super) fn link(self: &Rc<Self>, broker: BrokerId) -> Rc<Link> {
        let open = || {
            let (calls, link) = (self.clone(), Rc::<Link>::default());
            let carried = link.clone();
            self.cx.rt.spawn(async move {
                if let Err(error) = calls.carry(broker, &carried).await {
                    tracing::debug!("the connection for calls to broker {} ended: {error}", broker.0);
                }
                calls.links.borrow_mut().remove(&broker);
            });
            link
        };
        self.links.borrow_mut().entry(broker).or_insert_with(open).clone()
    }

    async fn carry(&self, broker: BrokerId, link: &Link) -> Ended {
        let other = self.cx.image().brokers().get(&broker).cloned().ok_or("it is not registered")?;
        let address = other.peer.as_ref().ok_or("it has no address for peers")?;
        let hello = self.cx.hello(broker, Purpose::Calls { to_shard: self.cx.id.0 as u32 % other.shards.max(1) })?;
        let mut connection =
            self.dialer.dial(&self.cx.rt, (&address.host, address.port), &hello, FRAME_BYTES_MAX).await?;
        let on_answer = |number, answer| {
            if let Some(caller) = link.callers.borrow_mut().remove(&number) {
                caller.send(answer);
            }
        };
        or(send(&link.questions, &mut connection.writer), receive(&mut connection.reader, on_answer)).await
    }

    /// Answers another broker's questions until the connection ends.
    pub(in crate::shard) async fn serve(self: &Rc<Self>, connection: Accepted, broker: BrokerId) {
        let answers = Rc::new(Outbox::default());
        let on_question = |number, question| {
            let (calls, answers) = (self.clone(), answers.clone());
            self.cx.rt.spawn(async move { answers.push((number, calls.answer(question).await)) });
        };
        let served = async {
            let (read, mut write) = connection.bind()?;
            or(send(&answers, &mut write), receive(&mut PeerFrameReader::new(read, FRAME_BYTES_MAX), on_question)).await
        };
        if let Err(error) = served.await {
            tracing::debug!("the connection for calls from broker {} ended: {error}", broker.0);
        }
    }
}

async fn send<T: Serialize>(outbox: &Outbox<(u64, T)>, write: &mut WriteHalf) -> Ended {
    loop {
        for some in outbox.take().chunks(CALLS_PER_FRAME) {
            peer_frame::write(write, &[&wire::encode(&some, VERSION)]).await?;
        }
        outbox.filled().await;
    }
}

async fn receive<T: DeserializeOwned>(reader: &mut PeerFrameReader, on_each: impl Fn(u64, T)) -> Ended {
    while let Some(frame) = reader.next().await? {
        wire::decode::<Vec<(u64, T)>>(&frame, VERSION)?.into_iter().for_each(|(number, item)| on_each(number, item));
    }
    Ok(())
}
