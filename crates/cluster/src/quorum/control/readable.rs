//! Asks the leaders of partitions which offsets consumers can read, for the lag of consumer groups.
//!
//! *Which core*: metadata.
//! *Invariants*: these questions have their own connections, so that a broker that does not answer delays no heartbeat.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::{BoxedLocal, or};
use metadata::request::{ControllerCall, ListReadable, Request};
use model::{BrokerId, PartitionId};

use super::Control;
use super::client::ControlClient;
use super::frame::request_to_bytes;
use crate::limits;
use crate::peer::hello::Purpose;

/// How long a leader may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// For each partition, the log start and the high watermark; `None`: the broker does not lead it.
type Offsets = Vec<Option<Range<i64>>>;
type Lookup = Box<dyn Fn(Vec<PartitionId>) -> BoxedLocal<Offsets>>;

#[derive(Default)]
pub(super) struct Readable {
    pub(super) lookup: OnceCell<Lookup>,
    clients: RefCell<BTreeMap<BrokerId, Rc<ControlClient>>>,
}

impl Control {
    /// Answers other brokers with `lookup` from now on.
    pub fn serve_readable(&self, lookup: Lookup) {
        self.readable.lookup.get_or_init(|| lookup);
    }

    /// Returns nothing if the leader does not answer in time, or runs an earlier build.
    pub async fn list_readable(&self, leader: BrokerId, partitions: Vec<PartitionId>) -> Offsets {
        let asked = async {
            let (client, request) =
                (self.client_for_offsets(leader).await?, Request::from(ListReadable { partitions }));
            if client.version() < request.since_version() {
                return None;
            }
            let answer = client.call(request_to_bytes(&request, client.version()).ok()?).await.ok()?;
            ListReadable::from_reply(answer.outcome.ok()?).ok()
        };
        let late = async {
            self.peers.rt.sleep(ANSWER_MAX).await;
            None
        };
        or(asked, late).await.unwrap_or_default()
    }

    async fn client_for_offsets(&self, leader: BrokerId) -> Option<Rc<ControlClient>> {
        let open = || self.readable.clients.borrow().get(&leader).filter(|client| client.is_open()).cloned();
        if open().is_none() {
            let connection = self.peers.dial(leader, Purpose::Control, limits::CONTROL_FRAME_BYTES_MAX).await.ok()?;
            // Another shard's question may have connected meanwhile.
            if open().is_none() {
                self.readable.clients.borrow_mut().insert(leader, ControlClient::start(&self.peers.rt, connection));
            }
        }
        open()
    }
}
