//! Keeps `chronik consume` in its share group. A thread sends the heartbeats, because the output may block for any time.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_client::cluster::{Cluster, Of, Partition};
use kafka_client::{RETRY_PAUSE, check, requests, text};
use kafka_protocol::ResponseError::{self, FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
use kafka_protocol::messages::share_group_heartbeat_response::TopicPartitions;
use kafka_protocol::messages::{GroupId, ShareGroupHeartbeatRequest};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::Result;
use crate::consume::membership::leave;

const JOINING_EPOCH: i32 = 0;
const LEAVING_EPOCH: i32 = -1;

type Assignment = Vec<TopicPartitions>;

/// Leaves the group when it is dropped.
pub(super) struct Member {
    pub group: GroupId,
    pub id: StrBytes,
    assignment: Assignment,
    changes: Receiver<Result<Assignment>>,
    thread: Option<(Sender<()>, JoinHandle<()>)>,
}

struct Heartbeats {
    cluster: Cluster,
    request: ShareGroupHeartbeatRequest,
    assignment: Assignment,
    pause: Duration,
}

impl Member {
    pub(super) fn join(cluster: &Cluster, group: &str, topics: &[String]) -> Result<Member> {
        // Kafka's leaders parse the id.
        let id = text(&URL_SAFE_NO_PAD.encode(Uuid::new_v4()));
        let topics = Vec::from_iter(topics.iter().map(String::as_str));
        let request = requests::join_share_group(group, &id, &topics);
        let mut heartbeats =
            Heartbeats { cluster: cluster.twin(), request, assignment: Vec::new(), pause: RETRY_PAUSE };
        let assignment = heartbeats.send()?.unwrap_or_default();
        let ((report, changes), (stay, end)) = (mpsc::channel(), mpsc::channel());
        let thread = thread::spawn(move || {
            while end.recv_timeout(heartbeats.pause) == Err(RecvTimeoutError::Timeout) {
                if let Some(change) = heartbeats.send().transpose() {
                    _ = report.send(change);
                }
            }
            heartbeats.leave();
        });
        Ok(Member { group: requests::group_id(group), id, assignment, changes, thread: Some((stay, thread)) })
    }

    /// Takes the newest assignment, or fails if a heartbeat has.
    pub(super) fn update(&mut self) -> Result<()> {
        for change in self.changes.try_iter() {
            self.assignment = change?;
        }
        Ok(())
    }

    /// Sorted by topic.
    pub(super) fn partitions(&self, topic_ids: &BTreeMap<String, Uuid>) -> Vec<Partition> {
        let assigned = topic_ids
            .iter()
            .filter_map(|(name, id)| Some((name, self.assignment.iter().find(|it| it.topic_id == *id)?)));
        assigned.flat_map(|(name, it)| Partition::all(name, &it.partitions)).collect()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some((stay, thread)) = self.thread.take() {
            drop(stay);
            _ = thread.join();
        }
    }
}

impl Heartbeats {
    /// Returns the assignment if it has changed.
    fn send(&mut self) -> Result<Option<Assignment>> {
        let (group, request) = (self.request.group_id.to_string(), &mut self.request);
        let response = self.cluster.ask_coordinator(Of::Group, &group, |coordinator| {
            let mut response = coordinator.call(&*request)?;
            if let Some(FencedMemberEpoch | UnknownMemberId | GroupIdNotFound) =
                ResponseError::try_from_code(response.error_code)
            {
                request.member_epoch = JOINING_EPOCH;
                response = coordinator.call(&*request)?;
            }
            // A join creates a missing group, so this one is of another kind.
            if response.error_code == GroupIdNotFound.code() {
                let remedy = "leave out --share, name another group, or run `chronik group delete` first";
                return Err(format!("group {group} is not a share group: {remedy}").into());
            }
            check(&format!("cannot join share group {group}"), response.error_code, response.error_message.as_ref())?;
            Ok(response)
        })?;
        request.member_epoch = response.member_epoch;
        let changed = response.assignment.map(|it| it.topic_partitions).filter(|it| *it != self.assignment);
        if let Some(assignment) = &changed {
            self.assignment.clone_from(assignment);
        }
        // Kafka assigns nothing at first.
        let interval_ms = if self.assignment.is_empty() { 0 } else { response.heartbeat_interval_ms.max(0) };
        self.pause = Duration::from_millis(interval_ms as u64).max(RETRY_PAUSE);
        Ok(changed)
    }

    fn leave(mut self) {
        let request = self.request.with_member_epoch(LEAVING_EPOCH).with_subscribed_topic_names(None);
        leave(&mut self.cluster, &request.group_id, |coordinator| Ok(coordinator.call(&request)?.error_code));
    }
}
