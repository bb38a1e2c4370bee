//! This broker's session with the controller: registration, heartbeats and controlled shutdown.
//!
//! *Which core*: metadata.
//! *Invariants*: a heartbeat reports only metadata that every shard has already applied. One heartbeat is in flight at
//! a time. A heartbeat times out after two intervals, which limits how long a dead controller can delay the next
//! heartbeat.
//! *Not here*: how the controller handles heartbeats (`metadata::controller::brokers`).

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::node::Node;
use cluster::quorum::Control;
use futures_lite::future::or;
use metadata::controller::{BrokerRegistration, DiskPace, HeartbeatReply, IncarnationError, MissingLog, STORE};
use metadata::image::{Configs, Image};
use metadata::request::{
    ControllerCall, DeclareDefaults, DeclareSettings, HandOver, Heartbeat, RegisterBroker, ReleaseReplica,
    ReportMissingLogs, SubmitError,
};
use metrics::{Metrics, State};
use model::{BrokerEpoch, BrokerId, Monotonic, PartitionId, ReplicationDefaults};
use runtime::Rt;
use runtime::local::Pulse;

use super::OwnDisks;
use crate::server::Setup;

pub struct Session {
    rt: Rt,
    node: Rc<Node>,
    control: Rc<Control>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    interval: Duration,
    wants_to_leave: Cell<bool>,
    /// The controller's last answer to a heartbeat.
    last_reply: Cell<Option<HeartbeatReply>>,
    replied: Pulse,
    stopping: Pulse,
    metrics: Arc<Metrics>,
}

impl Session {
    /// Registers this incarnation of the broker. Retries while there is no controller, for instance during an election.
    pub(super) async fn begin(
        rt: &Rt,
        node: Rc<Node>,
        control: Rc<Control>,
        registration: BrokerRegistration,
        interval: Duration,
        setup: &Setup,
    ) -> Result<Rc<Session>, String> {
        let broker = registration.broker;
        let epoch = register(rt, &control, registration).await?;
        // Older metadata may name this broker as a leader, or lack topics whose directories would then be set aside.
        node.reached(epoch.0.unsigned_abs()).await;
        Ok(Rc::new(Session {
            rt: rt.clone(),
            node,
            control,
            broker,
            epoch,
            interval,
            wants_to_leave: Cell::new(false),
            last_reply: Cell::new(None),
            replied: Pulse::default(),
            stopping: Pulse::default(),
            metrics: setup.metrics.clone(),
        }))
    }

    /// Sends heartbeats for as long as the broker runs. Exits the process if another process has
    /// registered with its id. `defaults` gives those that follow from this broker's settings, and `deleting` has its
    /// settings that delete.
    pub(super) async fn keep(
        self: Rc<Self>,
        defaults: impl Fn(&Image) -> ReplicationDefaults,
        deleting: Configs,
        disks: OwnDisks,
    ) {
        loop {
            let (begun, pace) = (self.rt.now(), disks.pace());
            match self.ask(self.heartbeat(pace)).await {
                Ok(Ok(last_reply)) => {
                    disks.on_advice(pace, last_reply.disks);
                    self.last_reply.set(Some(last_reply));
                    self.replied.beat();
                }
                // The other members tell the node, which ends the process.
                Ok(Err(IncarnationError::NotRegistered(_))) => return,
                Ok(Err(error)) => {
                    self.rt.die(&format!("another process has taken this broker's place: {error}"));
                }
                Err(SubmitError::Stopping) => return,
                Err(error) => tracing::debug!(%error, "a heartbeat was not answered"),
            }
            self.declare(defaults(&self.node.image())).await;
            self.declare_deleting(&deleting).await;
            if disks.have_trouble() {
                self.hand_over().await;
            }
            or(self.next_is_due(begun), self.leaves()).await;
        }
    }

    /// Reports logs until the metadata shows the consequence. Called before the first heartbeat: until then this broker
    /// is fenced, so none of them can be elected or count as in sync.
    pub(super) async fn report_missing(&self, mut logs: Vec<MissingLog>) -> Result<(), String> {
        let (broker, epoch) = (self.broker, self.epoch);
        loop {
            let image = self.node.image();
            logs.retain(|log| !log.is_known(&image, broker));
            if logs.is_empty() {
                return Ok(());
            }
            for some in logs.chunks(limits::FAILED_LOGS_PER_REPORT_MAX) {
                match self.control.ask(ReportMissingLogs { broker, epoch, logs: some.to_vec() }).await {
                    Ok(reply) => reply.map_err(|error| error.to_string())?,
                    Err(_) => break,
                }
            }
            self.rt.sleep(limits::METADATA_RETRY).await;
        }
    }

    /// Asks the controller to do without a replica of this broker. The metadata shows whether it has agreed.
    pub async fn release(&self, partition: PartitionId) {
        if let Err(error) = self.ask(ReleaseReplica { broker: self.broker, epoch: self.epoch, partition }).await {
            tracing::debug!(%error, "the release of a replica was not answered");
        }
    }

    /// Tells the controller this broker's defaults, unless the metadata has them.
    async fn declare(&self, defaults: ReplicationDefaults) {
        let (image, broker, epoch) = (self.node.image(), self.broker, self.epoch);
        if image.defaults_of(broker) != Some(defaults)
            && let Err(error) = self.ask(DeclareDefaults { broker, epoch, defaults }).await
        {
            tracing::debug!(%error, "cannot declare the replication defaults; retrying after the next heartbeat");
        }
    }

    /// As [`Session::declare`], for the settings that delete.
    async fn declare_deleting(&self, settings: &Configs) {
        let (image, broker, epoch) = (self.node.image(), self.broker, self.epoch);
        if image.declared_settings(broker) != Some(settings)
            && let Err(error) =
                self.ask(DeclareSettings { broker, epoch, settings: Vec::from_iter(settings.clone()) }).await
        {
            tracing::debug!(%error, "cannot declare the settings that delete; retrying after the next heartbeat");
        }
    }

    /// Declares the settings of a standalone broker, which sends no heartbeats, if it has or once had a store.
    pub(super) async fn declare_store(self: &Rc<Self>, settings: Configs) {
        if !settings.contains_key(STORE) && self.node.image().declared_settings(self.broker).is_none() {
            return;
        }
        self.declare_deleting(&settings).await;
        let session = self.clone();
        // The metadata level may rise only later.
        self.rt.spawn(async move {
            while session.node.image().declared_settings(session.broker) != Some(&settings) {
                session.rt.sleep(session.interval).await;
                session.declare_deleting(&settings).await;
            }
        });
    }

    /// Asks the controller to move leaderships away while the local disk is failing. Repeated with each heartbeat,
    /// because the controller may have changed.
    async fn hand_over(&self) {
        self.node.transfer_leadership();
        let (broker, epoch) = (self.broker, self.epoch);
        if let Err(error) = self.ask(HandOver { broker, epoch }).await {
            // This broker does not need the result, and its failing disk may prevent it from applying the change
            // anyway.
            tracing::debug!(%error, "a hand-over was not answered");
        }
    }

    async fn next_is_due(&self, begun: Monotonic) {
        let interval = if self.wants_to_leave.get() { limits::LEAVE_HEARTBEAT } else { self.interval };
        self.rt.sleep(interval.saturating_sub(self.rt.now().since(begun))).await;
    }

    /// Waits until this broker is told to stop. The next heartbeat is then sent at once, to tell the controller.
    async fn leaves(&self) {
        let said = self.wants_to_leave.get();
        self.stopping.until(|| (self.wants_to_leave.get() != said).then_some(())).await;
    }

    fn heartbeat(&self, disk: DiskPace) -> Heartbeat {
        let wants_to_leave = self.wants_to_leave.get();
        let stalled = self.metrics.link_totals().into_iter().filter(|(_, link)| link.is_stalled);
        let stalled_followers = stalled.map(|(follower, _)| follower).collect();
        Heartbeat {
            broker: self.broker,
            epoch: self.epoch,
            wants_to_leave,
            applied: self.node.acted_on(),
            stalled_followers,
            sheds_leaders: !wants_to_leave && self.metrics.process.health.state() == State::Stopping,
            disk,
        }
    }

    /// Sends a request, and waits for its reply for at most two intervals.
    async fn ask<C: ControllerCall>(&self, request: C) -> Result<C::Reply, SubmitError> {
        let late = async {
            self.rt.sleep(self.interval * 2).await;
            Err(SubmitError::Unknown)
        };
        or(self.control.ask(request), late).await
    }

    /// Waits until the controller has unfenced this broker.
    pub(super) async fn unfenced(&self) {
        self.replied.until(|| self.last_reply.get().filter(|last_reply| !last_reply.fenced).map(|_| ())).await;
    }

    /// Waits until the controller has unfenced this broker and it is in sync in every partition that it follows, except
    /// those whose data directory `is_missing`.
    pub(super) async fn caught_up(&self, is_missing: impl Fn(PartitionId) -> bool) {
        let is_caught_up = || {
            self.last_reply.get().is_some_and(|last_reply| !last_reply.fenced)
                && is_in_sync(&self.node.image(), self.broker, &is_missing)
        };
        self.replied.until(|| is_caught_up().then_some(())).await;
    }

    /// Asks the controller to move this broker's leaderships away, and waits until that is done. The wait is bounded,
    /// because there may be no controller.
    pub(super) async fn leave(&self) {
        self.wants_to_leave.set(true);
        self.stopping.beat();
        let gone = async {
            self.replied.until(|| self.last_reply.get().filter(|last_reply| last_reply.may_leave).map(|_| true)).await
        };
        // Also watch the metadata for this broker's fencing: if all brokers stop at once, the controller may end before
        // its reply arrives.
        let fenced_or_late = async {
            let deadline = self.rt.now().after(limits::LEAVE_MAX);
            while self.rt.now() < deadline {
                self.rt.sleep(limits::LEAVE_HEARTBEAT).await;
                if self.node.image().brokers().get(&self.broker).is_some_and(|it| it.fenced && it.leaving.is_some()) {
                    return true;
                }
            }
            false
        };
        if !or(gone, fenced_or_late).await {
            tracing::warn!(
                "the controller did not move this broker's leaderships within {} ms; stopping anyway",
                limits::LEAVE_MAX.as_millis()
            );
        }
    }
}

fn is_in_sync(image: &Image, broker: BrokerId, is_missing: impl Fn(PartitionId) -> bool) -> bool {
    let mut partitions = image.listed_topics().flat_map(|topic| topic.partitions.iter().map(|it| (topic.id, it)));
    partitions.all(|(topic_id, (index, partition))| {
        let follows =
            partition.leader.is_some_and(|leader| leader != broker) && partition.established().contains(&broker);
        !follows || partition.isr.contains(&broker) || is_missing(PartitionId { topic_id, partition: *index })
    })
}

async fn register(rt: &Rt, control: &Control, registration: BrokerRegistration) -> Result<BrokerEpoch, String> {
    loop {
        match control.ask(RegisterBroker { registration: registration.clone() }).await {
            Ok(reply) => return reply.map_err(|error| error.to_string()),
            Err(SubmitError::NotController { .. } | SubmitError::Busy | SubmitError::Unknown) => {
                rt.sleep(limits::METADATA_RETRY).await;
            }
            Err(error @ (SubmitError::TooLarge(_) | SubmitError::Stopping)) => return Err(error.to_string()),
        }
    }
}
