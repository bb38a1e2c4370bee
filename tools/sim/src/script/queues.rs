//! What scripts need for a share group.

use std::cell::Cell;
use std::rc::Rc;

use kafka_client::requests::{self, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareGroupHeartbeatResponse;
use kafka_protocol::messages::share_fetch_response::PartitionData;

use super::client::outcome;
use super::{Cluster, TOPIC};
use crate::client::queue::protocol::{self, Ack, Acks, Session, Then, acquired};
use crate::client::reconfigure::GROUP_RESOURCE;
use crate::console::Pending;
use crate::world::MS;

const GROUP: &str = "queue";

/// A session with one partition. Dropping it closes its connection.
pub(crate) struct Worker {
    /// `None` during a request.
    pub session: Rc<Cell<Option<Session>>>,
    partition: i32,
}

fn error_of(error: anyhow::Error) -> ResponseError {
    error.downcast().unwrap_or(ResponseError::NetworkException)
}

impl Cluster {
    pub(crate) fn coordinator(&mut self) -> i32 {
        let request = requests::find_group_coordinator(GROUP);
        let mut coordinator = -1;
        let asked = self.brokers().into_iter().find(|it| self.is_up(*it)).expect("a broker runs");
        self.until("the group has a coordinator", |it| {
            coordinator = it.ask(asked, request.clone(), 3).node_id.0;
            coordinator > 0 && it.is_up(coordinator)
        });
        coordinator
    }

    pub(crate) fn alter_group(&mut self, configs: &[(&str, &str)]) {
        self.alter((GROUP_RESOURCE, GROUP), configs);
    }

    /// Sets configs of the share group, and waits until every broker has them.
    pub(crate) fn configure_group(&mut self, configs: &[(&str, &str)]) {
        self.alter_group(configs);
        let version = self.image().version();
        self.until("every broker has the configs", |it| {
            it.brokers().into_iter().filter_map(|broker| it.image_of(broker)).all(|image| image.version() >= version)
        });
    }

    /// Sends a heartbeat of the group's only member.
    pub(crate) fn heartbeat(&mut self, broker: i32, member_epoch: i32) -> ShareGroupHeartbeatResponse {
        self.ask(broker, protocol::heartbeat(GROUP, "member", member_epoch, TOPIC), 1)
    }

    /// Joins the group, and waits until the member has this partition.
    #[track_caller]
    pub(crate) fn join(&mut self, partition: i32) {
        let mut member_epoch = 0;
        self.until("the partition is assigned", |it| {
            it.pass(20 * MS);
            let coordinator = it.coordinator();
            let answer = it.heartbeat(coordinator, member_epoch);
            member_epoch = answer.member_epoch.max(0);
            answer.assignment.iter().flat_map(|it| &it.topic_partitions).any(|it| it.partitions.contains(&partition))
        });
    }

    /// The group's stored start offset, and its lag.
    pub(crate) fn progress(&mut self, partition: i32) -> Result<(i64, i64), ResponseError> {
        let broker = self.coordinator();
        self.run(async move |it| protocol::progress(&mut it.connect(broker).await?, GROUP, TOPIC, partition).await)
            .map_err(error_of)
    }

    /// Resets the group in partition 0.
    pub(crate) fn seek(&mut self, offset: i64) -> Result<(), ResponseError> {
        let broker = self.coordinator();
        self.run(async move |it| protocol::reset(&mut it.connect(broker).await?, GROUP, TOPIC, &[offset]).await)
            .map_err(error_of)
    }

    pub(crate) fn worker(&mut self, broker: i32, partition: i32) -> Worker {
        self.batching_worker(broker, partition, 1)
    }

    /// Connects a share consumer whose fetches wait for at least `bytes_min` bytes.
    pub(crate) fn batching_worker(&mut self, broker: i32, partition: i32, bytes_min: i32) -> Worker {
        let session = Session {
            wire: self.run(async move |console| console.connect(broker).await).expect("the broker listens"),
            group: text(GROUP),
            member: text(&self.console.rt.random_uuid().to_string()),
            topic_id: self.id(partition).topic_id,
            partitions: vec![partition],
            bytes_min,
            session_epoch: 0,
        };
        Worker { session: Rc::new(Cell::new(Some(session))), partition }
    }

    /// An error of the whole request is given as both errors of the partition.
    pub(crate) fn begin_call(&self, worker: &Worker, acks: Acks, then: Then) -> Pending<PartitionData> {
        let (mut session, slot) = (worker.session.take().expect("it has no other request"), worker.session.clone());
        self.console.begin(async move |_| {
            let answer = session.call(&acks, then).await.map_err(|error| error_of(error).code());
            slot.set(Some(session));
            match answer {
                Ok(mut parts) => parts.pop().unwrap_or_default(),
                Err(code) => PartitionData::default().with_error_code(code).with_acknowledge_error_code(code),
            }
        })
    }

    pub(crate) fn begin_take(&self, worker: &Worker, records: i32, wait_ms: i32) -> Pending<PartitionData> {
        self.begin_call(worker, Acks::new(), Then::Fetch { records, is_exact: true, bytes: 1 << 20, wait_ms })
    }

    /// Sends one fetch, which may wait for a second. Returns the offsets, with their delivery counts.
    pub(crate) fn take(&mut self, worker: &Worker, records: i32) -> Result<Vec<(i64, i16)>, ResponseError> {
        let part = self.finish(self.begin_take(worker, records, 1_000));
        outcome(part.error_code, 0).map(|_| acquired(&part).collect())
    }

    pub(crate) fn begin_ack(
        &self,
        worker: &Worker,
        offsets: impl IntoIterator<Item = i64>,
        ack: Ack,
    ) -> Pending<PartitionData> {
        let acks = [(worker.partition, offsets.into_iter().map(|offset| (offset, ack)).collect())];
        self.begin_call(worker, acks.into(), Then::Nothing)
    }

    pub(crate) fn ack(
        &mut self,
        worker: &Worker,
        offsets: impl IntoIterator<Item = i64>,
        ack: Ack,
    ) -> Result<(), ResponseError> {
        outcome(self.finish(self.begin_ack(worker, offsets, ack)).acknowledge_error_code, 0).map(drop)
    }

    /// Accepts records in a new session until the group has no lag. Returns them as [`Cluster::take`] does.
    #[track_caller]
    pub(crate) fn drain(&mut self, broker: i32, partition: i32) -> Vec<(i64, i16)> {
        let (worker, mut all) = (self.worker(broker, partition), Vec::new());
        self.until("the group has no lag", |it| {
            let taken = it.take(&worker, 500);
            it.world.log("script", format_args!("takes {taken:?}"));
            assert_ne!(taken, Err(ResponseError::OffsetOutOfRange));
            let Ok(taken) = taken.inspect_err(|_| it.pass(100 * MS)) else { return false };
            if !taken.is_empty() {
                assert_eq!(it.ack(&worker, taken.iter().map(|(offset, _)| *offset), Ack::Accept), Ok(()));
            }
            all.extend(taken);
            it.progress(partition).is_ok_and(|(_, lag)| lag == 0)
        });
        all
    }
}
