//! A machine from which the code that drives a world sends requests, and runs other work that takes virtual time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::Request;
use net::stream::Net;
use runtime::Rt;

use crate::process::KAFKA_PORT;
use crate::wire::Wire;
use crate::world::{Process, World};

/// Clones are cheap and share their connections.
#[derive(Clone)]
pub(crate) struct Console {
    pub rt: Rt,
    net: Net,
    answer_time: Duration,
    /// The connections without a request, by broker.
    idle: Rc<RefCell<BTreeMap<i32, Vec<Wire>>>>,
}

/// The result of work that has begun.
pub(crate) struct Pending<T>(Rc<RefCell<Option<T>>>);

impl<T> Pending<T> {
    pub(crate) fn is_done(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub(crate) fn take(self) -> Option<T> {
        self.0.take()
    }
}

impl Console {
    /// Adds the machine to the world. Its requests fail after `answer_time`.
    pub(crate) fn new(world: &mut World, answer_time: Duration) -> Console {
        let started = Rc::new(RefCell::new(None));
        let slot = started.clone();
        let machine = world.add_machine("console", Rc::new(move |process: Process| _ = slot.replace(Some(process))));
        world.start(machine, 1);
        let process = started.take().expect("it has started");
        Console { rt: process.executors[0].clone(), net: process.net, answer_time, idle: Rc::default() }
    }

    /// Starts work, which goes on while the world runs.
    pub(crate) fn begin<T: 'static>(&self, work: impl AsyncFnOnce(Console) -> T + 'static) -> Pending<T> {
        let (result, console) = (Rc::new(RefCell::new(None)), self.clone());
        let slot = result.clone();
        self.rt.spawn(async move {
            let value = work(console).await;
            slot.replace(Some(value));
        });
        Pending(result)
    }

    /// Closes the connections to a broker's earlier process.
    pub(crate) fn forget(&self, broker: i32) {
        self.idle.borrow_mut().remove(&broker);
    }

    /// Opens a connection that no other request uses.
    pub(crate) async fn connect(&self, broker: i32) -> anyhow::Result<Wire> {
        self.connect_at(broker, KAFKA_PORT).await
    }

    pub(crate) async fn connect_at(&self, broker: i32, port: u16) -> anyhow::Result<Wire> {
        let address = SocketAddr::from(([10, 0, 0, broker as u8], port));
        let mut wire = Wire::connect(&self.rt, &self.net, address).await?;
        wire.answer_time = self.answer_time;
        Ok(wire)
    }

    /// Sends a request to the broker with this node id. A broken connection is `NetworkException`.
    pub(crate) async fn ask<R: Request>(
        &self,
        broker: i32,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ResponseError> {
        let broken = |_| ResponseError::NetworkException;
        let idle = self.idle.borrow_mut().entry(broker).or_default().pop();
        let mut wire = match idle {
            Some(wire) => wire,
            None => self.connect(broker).await.map_err(broken)?,
        };
        let answer = wire.ask(request, version).await.map_err(broken)?;
        self.idle.borrow_mut().entry(broker).or_default().push(wire);
        Ok(answer)
    }
}
