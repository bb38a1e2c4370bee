//! The calling end of calls between brokers. It keeps at most one connection to each broker, from the first call until
//! the connection fails or the client is dropped.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_lite::future::or;
use model::BrokerId;
use runtime::Rt;
use runtime::local::{Flag, Notify, OneshotSender, oneshot};

use super::{CallError, Failure, Protocol, framed};
use crate::peer::Connection;

/// Questions up to this size are bounded only in number, so that large ones cannot crowd out a heartbeat.
const SMALL_BYTES: usize = 512;

pub struct Client<P: Protocol> {
    rt: Rt,
    links: RefCell<BTreeMap<BrokerId, Rc<Link<P::Answer>>>>,
}

struct Link<A> {
    state: State,
    callers: RefCell<BTreeMap<u64, OneshotSender<A>>>,
}

#[derive(Default)]
struct State {
    dialed: Flag,
    version: Cell<u32>,
    unwanted: Flag,
    failure: OnceCell<String>,
    last_number: Cell<u64>,
    /// The size of the questions whose callers wait.
    bytes: Cell<usize>,
    unsent: RefCell<BTreeMap<u64, Vec<u8>>>,
    queued: Notify,
}

impl<P: Protocol> Client<P> {
    pub fn new(rt: Rt) -> Self {
        Client { rt, links: RefCell::default() }
    }

    /// If there is no connection to `broker`, `dial` runs in a task of its own: reaching a distant broker may take longer
    /// than any one caller waits.
    pub async fn call<D>(
        &self,
        broker: BrokerId,
        dial: impl FnOnce() -> D,
        question: &P::Question,
    ) -> Result<P::Answer, CallError>
    where
        D: Future<Output = Result<Connection, Failure>> + 'static,
    {
        let open = self.links.borrow().get(&broker).filter(|link| link.state.failure.get().is_none()).cloned();
        let link = open.unwrap_or_else(|| {
            let link = Rc::new(Link { state: State::default(), callers: RefCell::default() });
            self.links.borrow_mut().insert(broker, link.clone());
            self.rt.spawn(Self::run(link.clone(), broker, dial()));
            link
        });
        let late = async {
            self.rt.sleep(P::TIME_MAX).await;
            Err(CallError::Unanswered)
        };
        or(Self::ask(&link, question), late).await
    }

    async fn ask(link: &Link<P::Answer>, question: &P::Question) -> Result<P::Answer, CallError> {
        let Link { state, callers } = link;
        state.dialed.raised().await;
        if let Some(failure) = state.failure.get() {
            return Err(CallError::Unreachable(failure.clone()));
        }
        let number = state.last_number.get() + 1;
        let frame = P::encode_question(number, question, state.version.get()).ok_or(CallError::EarlierBuild)?;
        let bytes = frame.len();
        if bytes > P::BYTES_MAX {
            return Err(CallError::TooLarge(bytes));
        }
        if callers.borrow().len() >= P::CALLS_MAX || (bytes > SMALL_BYTES && state.bytes.get() + bytes > P::BYTES_MAX) {
            return Err(CallError::Busy);
        }
        let ((caller, answer), _forget) = (oneshot(), Forget { link, number, bytes });
        callers.borrow_mut().insert(number, caller);
        state.last_number.set(number);
        state.bytes.update(|held| held + bytes);
        state.unsent.borrow_mut().insert(number, frame);
        state.queued.notify();
        answer.await.ok_or(CallError::Unanswered)
    }

    async fn run(link: Rc<Link<P::Answer>>, broker: BrokerId, dial: impl Future<Output = Result<Connection, Failure>>) {
        let unwanted = async {
            link.state.unwanted.raised().await;
            Ok(())
        };
        if let Err(failure) = or(unwanted, async { Self::carry(&link, dial.await?).await }).await {
            tracing::debug!("calls cannot reach broker {}: {failure}", broker.0);
            link.state.failure.get_or_init(|| failure.to_string());
            link.state.dialed.raise();
            link.callers.take();
        }
    }

    async fn carry(Link { state, callers }: &Link<P::Answer>, connection: Connection) -> Result<(), Failure> {
        let Connection { mut reader, mut writer, version, .. } = connection;
        state.version.set(version);
        state.dialed.raise();
        let send = async {
            loop {
                let bytes = framed(std::iter::from_fn(|| Some(state.unsent.borrow_mut().pop_first()?.1)));
                match bytes.is_empty() {
                    true => state.queued.notified().await,
                    false => writer.write_all_vectored(&[&bytes]).await?,
                }
            }
        };
        let receive = async {
            let mut frame_number = 0;
            while let Some(frame) = reader.next().await? {
                frame_number += 1;
                for (number, answer) in P::decode_answers(frame, frame_number, version)? {
                    if let Some(caller) = callers.borrow_mut().remove(&number) {
                        caller.send(answer);
                    }
                }
            }
            Err("it has closed the connection".into())
        };
        or(receive, send).await
    }
}

impl<P: Protocol> Drop for Client<P> {
    fn drop(&mut self) {
        self.links.get_mut().values().for_each(|link| link.state.unwanted.raise());
    }
}

/// Removes a call when it ends, or when its caller stops waiting.
struct Forget<'a, A> {
    link: &'a Link<A>,
    number: u64,
    bytes: usize,
}

impl<A> Drop for Forget<'_, A> {
    fn drop(&mut self) {
        self.link.callers.borrow_mut().remove(&self.number);
        self.link.state.unsent.borrow_mut().remove(&self.number);
        self.link.state.bytes.update(|held| held - self.bytes);
    }
}
