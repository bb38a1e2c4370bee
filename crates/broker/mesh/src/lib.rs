//! Communication between executors. Each executor has one inbox, a lock-free queue to which all others send. Each call
//! is numbered and gets one reply.
//!
//! *Which core*: each executor has its own [`Mesh`].
//! *Invariants*: messages between two executors keep their order. Callers limit their outstanding calls, which bounds
//! the inboxes: a connection has one request in progress at a time, except for those that hold their part
//! of a memory budget until the reply.
//! *Modules*: `message` defines the calls, `meter` charges their time to a client's quota, and `admin_link` connects
//! the executors to the admin thread. A `feed` carries new records to a consumer's connection without a call.
//! In `copy_links`, the shards take turns at copying to a follower.
//! *Why* not a queue for each pair of executors: memory and tasks would grow with the square of the cores.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod admin_link;
pub mod cluster_clock;
pub mod copy_links;
pub mod disk_status;
pub mod feed;
pub mod message;
pub mod meter;
mod queue;
pub mod tally;

use std::cell::RefCell;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use runtime::Rt;
use runtime::local;
use slab::Slab;

use crate::message::{Call, Core, Reply, Request};
use meter::Payer;

enum Envelope {
    /// `from` is the index of the caller's inbox; the caller has chosen `number`.
    Call {
        from: usize,
        number: usize,
        request: Request,
        payer: Payer,
        group_waker: Option<Arc<WakeOnLastReply>>,
    },
    Return {
        number: usize,
        reply: Reply,
    },
    /// All calls of a [`CallGroup`] have ended. This wakes the executor for their replies, which are already in its
    /// inbox.
    AllReturned,
}

/// A group of calls whose replies wake the caller's executor only once, when all have arrived. Drop this before
/// awaiting the replies.
pub struct CallGroup<'a> {
    mesh: &'a Mesh,
    group_waker: Option<Arc<WakeOnLastReply>>,
}

/// Wakes the executor that made the calls of a [`CallGroup`] when this is dropped. Each call holds an `Arc` of it until
/// the call is answered or dropped.
struct WakeOnLastReply {
    inbox: queue::Sender<Envelope>,
}

impl Drop for WakeOnLastReply {
    fn drop(&mut self) {
        self.inbox.send(Envelope::AllReturned, 1);
    }
}

impl CallGroup<'_> {
    /// Like [`Mesh::call`], as part of this group. The permit `held` is kept until the reply arrives, even if the
    /// caller stops waiting.
    pub fn call<C: Call>(&self, to: Core, call: C, held: Option<Rc<local::Permit>>) -> ReplyFuture<C> {
        let Inner { index, inboxes, calls } = &*self.mesh.0;
        let (sender, receiver) = local::oneshot();
        let envelope = Envelope::Call {
            from: *index,
            number: calls.borrow_mut().insert(OpenCall { sender, held }),
            request: call.into_request().into(),
            payer: meter::payer(),
            group_waker: self.group_waker.clone(),
        };
        let to = match to {
            Core::Metadata => 0,
            Core::Shard(shard) => 1 + shard.0,
        };
        inboxes[to].send(envelope, 1);
        ReplyFuture(receiver, PhantomData)
    }
}

/// One executor's part of the mesh, before that executor has started.
pub struct MeshEnds {
    index: usize,
    inbox: queue::Receiver<Envelope>,
    inboxes: Arc<[queue::Sender<Envelope>]>,
}

/// Connects the metadata executor and `shards` shard executors. Element 0 of the result is the metadata executor's.
pub fn full_mesh(shards: usize) -> Vec<MeshEnds> {
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..=shards).map(|_| queue::new()).unzip();
    let inboxes = Arc::<[_]>::from(senders);
    receivers
        .into_iter()
        .enumerate()
        .map(|(index, inbox)| MeshEnds { index, inbox, inboxes: inboxes.clone() })
        .collect()
}

/// One executor's side of the mesh. Cheap to clone.
#[derive(Clone)]
pub struct Mesh(Rc<Inner>);

struct Inner {
    /// The index of this executor's inbox.
    index: usize,
    inboxes: Arc<[queue::Sender<Envelope>]>,
    calls: RefCell<Slab<OpenCall>>,
}

struct OpenCall {
    sender: local::OneshotSender<Reply>,
    held: Option<Rc<local::Permit>>,
}

impl OpenCall {
    fn finish(self, reply: Reply) {
        drop(self.held);
        self.sender.send(reply);
    }
}

/// A caller that waits for one reply. Only a stopping executor drops this without a reply.
pub struct Caller(ReplyTo);

enum ReplyTo {
    /// A task of this executor.
    Here(OpenCall),
    /// Another executor, with the index of its inbox and the number that it assigned to the call.
    There { mesh: Mesh, from: usize, number: usize, group_waker: Option<Arc<WakeOnLastReply>> },
}

impl Caller {
    /// Creates a caller on this executor, and a future that resolves to the reply.
    pub fn here<C: Call>() -> (Caller, ReplyFuture<C>) {
        Caller::here_holding(None)
    }

    /// Like [`Caller::here`], but keeps the permit `held` until the call is answered, even if the future is dropped.
    pub fn here_holding<C: Call>(held: Option<Rc<local::Permit>>) -> (Caller, ReplyFuture<C>) {
        let (sender, receiver) = local::oneshot();
        (Caller(ReplyTo::Here(OpenCall { sender, held })), ReplyFuture(receiver, PhantomData))
    }

    pub fn reply<C: Call>(self, reply: C::Reply) {
        let reply = C::into_reply(reply);
        match self.0 {
            ReplyTo::Here(call) => call.finish(reply),
            ReplyTo::There { mesh, from, number, group_waker } => {
                mesh.0.inboxes[from].send(Envelope::Return { number, reply }, usize::from(group_waker.is_none()));
            }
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

impl Mesh {
    /// Passes every incoming call to `serve`; calls from one executor stay in order.
    pub fn start(rt: &Rt, ends: MeshEnds, serve: impl Fn(Request, Caller) + 'static) -> Mesh {
        let MeshEnds { index, inbox, inboxes } = ends;
        let mesh = Mesh(Rc::new(Inner { index, inboxes, calls: RefCell::default() }));
        rt.spawn(mesh.clone().receive(rt.clone(), inbox, serve));
        mesh
    }

    /// Calls an executor, which may be this one. The message is queued when this returns, so calls keep their order.
    pub fn call<C: Call>(&self, to: Core, call: C) -> ReplyFuture<C> {
        self.call_group(1).call(to, call, None)
    }

    /// Begins a group of about `count` calls, whose replies wake this executor only once.
    pub fn call_group(&self, count: usize) -> CallGroup<'_> {
        let group_waker =
            (count > 1).then(|| Arc::new(WakeOnLastReply { inbox: self.0.inboxes[self.0.index].clone() }));
        CallGroup { mesh: self, group_waker }
    }

    async fn receive(self, rt: Rt, mut inbox: queue::Receiver<Envelope>, serve: impl Fn(Request, Caller)) {
        loop {
            for _ in 0..limits::MESSAGES_PER_YIELD {
                match inbox.next().await {
                    Envelope::Call { from, number, request, payer, group_waker } => {
                        let caller = Caller(ReplyTo::There { mesh: self.clone(), from, number, group_waker });
                        meter::run(&rt, payer, || serve(request, caller));
                    }
                    Envelope::Return { number, reply } => {
                        let call = self.0.calls.borrow_mut().try_remove(number);
                        call.expect("a reply belongs to a call that was made").finish(reply);
                    }
                    Envelope::AllReturned => {}
                }
            }
            rt.yield_now().await;
        }
    }
}
