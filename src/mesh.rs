//! Calls between executors. Each pair of executors has one ring in each direction. Each call is numbered and gets one
//! reply.
//!
//! *Which core*: each executor has its own [`Mesh`], with its ends of the rings.
//! *Invariants*: messages between two executors keep their order. Rings are bounded. Callers limit their outstanding
//! calls, which also bounds the messages waiting for room in a ring: a connection has one request in progress at a
//! time, except for produce requests, which are limited by a memory budget.
//! *Not here*: the calls themselves (`message`).
//! *Why* one task per ring end: only one task may receive, and only one may send.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use model::ShardId;
use runtime::Rt;
use runtime::local::{self, Notify};
use slab::Slab;

use crate::limits;
use crate::message::{Call, Core, Envelope, Reply, Request};

/// One executor's ring endpoints, before that executor has started.
pub struct MeshEnds {
    links: Vec<(Core, runtime::Sender<Envelope>, runtime::Receiver<Envelope>)>,
}

/// Creates the rings between the metadata executor and `shards` shard executors. Element 0 of the result holds the
/// metadata executor's endpoints.
pub fn full_mesh(shards: usize) -> Vec<MeshEnds> {
    let core = |index: usize| if index == 0 { Core::Metadata } else { Core::Shard(ShardId(index - 1)) };
    let mut ends: Vec<MeshEnds> = (0..=shards).map(|_| MeshEnds { links: Vec::new() }).collect();
    for a in 0..=shards {
        for b in a + 1..=shards {
            let (to_b, from_a) = runtime::channel(limits::RING_MESSAGES_MAX);
            let (to_a, from_b) = runtime::channel(limits::RING_MESSAGES_MAX);
            ends[a].links.push((core(b), to_b, from_b));
            ends[b].links.push((core(a), to_a, from_a));
        }
    }
    ends
}

/// One executor's side of the mesh. Cheap to clone.
#[derive(Clone)]
pub struct Mesh(Rc<Inner>);

struct Inner {
    outboxes: Vec<(Core, Rc<Outbox>)>,
    calls: RefCell<Slab<local::OneshotSender<Reply>>>,
}

/// Messages that wait for room in a ring.
#[derive(Default)]
struct Outbox {
    queue: RefCell<VecDeque<Envelope>>,
    filled: Notify,
}

/// A caller that waits for one reply. Only a stopping executor drops this without a reply.
pub struct Caller(ReplyTo);

enum ReplyTo {
    /// A task of this executor.
    Here(local::OneshotSender<Reply>),
    /// Another executor, with the number that it assigned to the call.
    There(u64, Rc<Outbox>),
}

impl Caller {
    /// Creates a caller on this executor, and a future that resolves to the reply.
    pub fn here<C: Call>() -> (Caller, ReplyFuture<C>) {
        let (sender, receiver) = local::oneshot();
        (Caller(ReplyTo::Here(sender)), ReplyFuture(receiver, PhantomData))
    }

    /// Replies to a call of type `C`.
    pub fn reply<C: Call>(self, reply: C::Reply) {
        let reply = C::into_reply(reply);
        match self.0 {
            ReplyTo::Here(sender) => sender.send(reply),
            ReplyTo::There(number, outbox) => outbox.push(Envelope::Return(number, reply)),
        }
    }
}

/// The executor that was called is gone: the broker is stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broker is stopping")]
pub struct Stopping;

/// Resolves to the reply to a call, whether this executor or another serves it.
pub struct ReplyFuture<C>(local::OneshotReceiver<Reply>, PhantomData<fn() -> C>);

impl<C: Call> Future for ReplyFuture<C> {
    type Output = Result<C::Reply, Stopping>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = ready!(Pin::new(&mut self.0).poll(context)).ok_or(Stopping)?;
        Poll::Ready(Ok(C::from_reply(reply).expect("a call is replied in its own type")))
    }
}

impl Outbox {
    fn push(&self, envelope: Envelope) {
        self.queue.borrow_mut().push_back(envelope);
        self.filled.notify();
    }

    async fn send_all(self: Rc<Self>, rt: Rt, mut sender: runtime::Sender<Envelope>) {
        sender.connect(&rt).await;
        loop {
            let next = self.queue.borrow_mut().pop_front();
            match next {
                Some(envelope) => {
                    if sender.send(envelope).await.is_err() {
                        return;
                    }
                }
                None => self.filled.notified().await,
            }
        }
    }
}

impl Mesh {
    /// Connects this executor's ends of the rings. Passes every incoming call to `serve`; calls from one executor stay
    /// in order.
    pub fn start(rt: &Rt, ends: MeshEnds, serve: impl Fn(Request, Caller) + Clone + 'static) -> Mesh {
        let mut outboxes = Vec::new();
        let mut receivers = Vec::new();
        for (core, sender, receiver) in ends.links {
            let outbox = Rc::new(Outbox::default());
            rt.spawn(outbox.clone().send_all(rt.clone(), sender));
            receivers.push((outbox.clone(), receiver));
            outboxes.push((core, outbox));
        }
        let mesh = Mesh(Rc::new(Inner { outboxes, calls: RefCell::new(Slab::new()) }));
        for (outbox, mut receiver) in receivers {
            let (mesh, rt_of_task, serve) = (mesh.clone(), rt.clone(), serve.clone());
            rt.spawn(async move {
                receiver.connect(&rt_of_task).await;
                while let Some(envelope) = receiver.recv().await {
                    match envelope {
                        Envelope::Call(number, request) => {
                            serve(request, Caller(ReplyTo::There(number, outbox.clone())));
                        }
                        Envelope::Return(number, reply) => mesh.on_return(number, reply),
                    }
                }
            });
        }
        mesh
    }

    /// Calls another executor. The message is queued when this returns, so calls keep their order.
    pub(crate) fn call<C: Call>(&self, to: Core, call: C) -> ReplyFuture<C> {
        let (sender, receiver) = local::oneshot();
        let number = self.0.calls.borrow_mut().insert(sender) as u64;
        let outbox = self.0.outboxes.iter().find(|(core, _)| *core == to).map(|(_, outbox)| outbox);
        let outbox = outbox.expect("an executor does not call itself");
        outbox.push(Envelope::Call(number, call.into_request().into()));
        ReplyFuture(receiver, PhantomData)
    }

    fn on_return(&self, number: u64, reply: Reply) {
        let sender = self.0.calls.borrow_mut().try_remove(number as usize);
        sender.expect("an answer to a call that was made").send(reply);
    }
}
