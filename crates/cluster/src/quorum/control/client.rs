//! Both ends of a control connection: numbered calls on one side, answers on the other.
//!
//! *Which core*: metadata.
//! *Invariants*: when a connection closes, every call in flight on it fails without an answer.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bytes::Bytes;
use metadata::request::SubmitError;
use net::peer_frame;
use net::stream::WriteHalf;
use runtime::Rt;
use runtime::local::{OneshotSender, Pulse, oneshot};

use super::frame::{self, ReplyFrame};
use crate::limits;
use crate::peer::Connection;

/// The frames that wait to be sent on one connection.
#[derive(Default)]
struct Outbox {
    frames: RefCell<VecDeque<Vec<u8>>>,
    changed: Pulse,
    is_closed: Cell<bool>,
}

impl Outbox {
    fn push(&self, frame: Vec<u8>) {
        self.frames.borrow_mut().push_back(frame);
        self.changed.beat();
    }

    fn close(&self) {
        self.is_closed.set(true);
        self.changed.beat();
    }

    async fn send_all(&self, mut writer: WriteHalf) {
        let next = || match self.frames.borrow_mut().pop_front() {
            None if self.is_closed.get() => Some(None),
            frame => frame.map(Some),
        };
        while let Some(frame) = self.changed.until(next).await {
            if peer_frame::write(&mut writer, &[&frame]).await.is_err() {
                break;
            }
        }
        // This also ends the task that reads from the connection.
        writer.shutdown();
    }
}

pub(super) struct ControlClient {
    outbox: Outbox,
    calls: RefCell<BTreeMap<u64, OneshotSender<ReplyFrame>>>,
    last_number: Cell<u64>,
    /// The protocol version that both ends speak.
    version: u32,
}

impl ControlClient {
    pub(super) fn start(rt: &Rt, connection: Connection) -> Rc<ControlClient> {
        let Connection { mut reader, writer, version, .. } = connection;
        let (outbox, calls, last_number) = (Outbox::default(), RefCell::default(), Cell::new(0));
        let client = Rc::new(ControlClient { outbox, calls, last_number, version });
        let (sending, hearing) = (client.clone(), client.clone());
        rt.spawn(async move { sending.outbox.send_all(writer).await });
        rt.spawn(async move {
            while let Ok(Some(body)) = reader.next().await {
                let Ok(answer) = ReplyFrame::from_bytes(&body, version) else { break };
                let call = hearing.calls.borrow_mut().remove(&answer.number);
                if let Some(call) = call {
                    call.send(answer);
                }
            }
            hearing.outbox.close();
            hearing.calls.take();
        });
        client
    }

    pub(super) fn version(&self) -> u32 {
        self.version
    }

    pub(super) fn is_open(&self) -> bool {
        !self.outbox.is_closed.get()
    }

    /// Sends an encoded request and waits for the answer. If the future is dropped, the answer is ignored.
    pub(super) async fn call(&self, request: Bytes) -> Result<ReplyFrame, SubmitError> {
        if !self.is_open() {
            return Err(SubmitError::NotController { controller: None });
        }
        if self.calls.borrow().len() >= limits::CONTROL_CALLS_MAX {
            return Err(SubmitError::Busy);
        }
        let number = self.last_number.get() + 1;
        self.last_number.set(number);
        let (sender, receiver) = oneshot();
        self.calls.borrow_mut().insert(number, sender);
        let _forget = Forget { client: self, number };
        self.outbox.push(frame::call_to_bytes(number, request));
        receiver.await.ok_or(SubmitError::Unknown)
    }
}

/// Removes a call when it ends or its caller stops waiting.
struct Forget<'a> {
    client: &'a ControlClient,
    number: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.client.calls.borrow_mut().remove(&self.number);
    }
}

#[derive(Clone)]
pub(super) struct Replies(Rc<RepliesInner>);

struct RepliesInner {
    outbox: Outbox,
    in_flight: Cell<usize>,
}

impl Replies {
    pub(super) fn start(rt: &Rt, writer: WriteHalf) -> Replies {
        let answers = Replies(Rc::new(RepliesInner { outbox: Outbox::default(), in_flight: Cell::new(0) }));
        let sending = answers.clone();
        rt.spawn(async move { sending.0.outbox.send_all(writer).await });
        answers
    }

    /// Registers a new call. Returns false if too many calls are already in flight.
    pub(super) fn begin(&self) -> bool {
        // Answers that a slow peer has not read yet count, too.
        let count = self.0.in_flight.get() + self.0.outbox.frames.borrow().len();
        let begins = count < limits::CONTROL_CALLS_MAX;
        self.0.in_flight.set(self.0.in_flight.get() + usize::from(begins));
        begins
    }

    pub(super) fn end(&self, frame: Vec<u8>) {
        self.0.in_flight.set(self.0.in_flight.get() - 1);
        if !self.0.outbox.is_closed.get() {
            self.0.outbox.push(frame);
        }
    }

    pub(super) fn close(&self) {
        self.0.outbox.close();
    }
}
