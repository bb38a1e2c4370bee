//! Keeps `chronik consume` in its group: joins, assigns partitions as the leader, commits, sends heartbeats and leaves.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, TrySendError};
use std::time::Duration;

use groups::subscription;
use kafka_client::cluster::{Cluster, Each, Of, Partition};
use kafka_client::group::{Assignment, Member};
use kafka_client::{Client, Failure, check, check_allowed};
use kafka_protocol::messages::SyncGroupRequest;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use operator::note;

use crate::Result;
use crate::group::commits::{self, is_current};

/// The default of Kafka's clients, for which a rebalance may wait.
const REBALANCE_TIME_MAX: Duration = Duration::from_secs(300);
const SESSION_TIMEOUT_MS: i32 = 20_000;
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Membership {
    member: Member,
    topics: Vec<String>,
    committed: Each<i64>,
    /// What the heartbeats of this generation have returned.
    heartbeats: Option<Receiver<Result<bool>>>,
    /// As the group's leader: the number of partitions of each topic that it has assigned.
    sizes: BTreeMap<String, usize>,
}

impl Membership {
    pub(super) fn new(group: &str, topics: &[String]) -> Membership {
        let (committed, heartbeats, sizes) = Default::default();
        Membership { member: Member::new(group), topics: topics.to_vec(), committed, heartbeats, sizes }
    }

    /// Takes part in a rebalance, and returns this member's partitions. `None`: it must join again.
    pub(super) fn join(&mut self, cluster: &mut Cluster) -> Result<Option<Vec<Partition>>> {
        self.heartbeats = None;
        let what = format!("cannot join group {}", self.member.group().as_str());
        let rebalance_timeout_ms = REBALANCE_TIME_MAX.as_millis() as i32;
        let request = self.member.join_request(&self.topics, SESSION_TIMEOUT_MS, rebalance_timeout_ms)?;
        let joined = cluster.ask_coordinator(Of::Group, self.member.group(), |coordinator| {
            let joined = coordinator.call_held(REBALANCE_TIME_MAX, &request)?;
            is_current(&what, joined.error_code).map(|_| joined)
        })?;
        self.member.on_joined(&joined);
        if joined.error_code != 0 {
            return Ok(None);
        }
        let request = self.assign(cluster, joined.members)?;
        self.committed.clear();
        self.heartbeats = Some(self.beat(cluster.twin()));
        cluster.ask_coordinator(Of::Group, self.member.group(), |coordinator| {
            let synced = coordinator.call_in(0..=4, &request)?;
            Ok(is_current(&what, synced.error_code)?.then(|| assigned(&synced.assignment)))
        })
    }

    /// Gives each subscriber of a topic an equal range of it. Only the group's leader is told any members.
    fn assign(&mut self, cluster: &mut Cluster, mut members: Vec<JoinGroupResponseMember>) -> Result<SyncGroupRequest> {
        members.sort_by_key(|it| (it.group_instance_id.clone(), it.member_id.clone()));
        let mut subscribers: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            for topic in subscription::topics(&member.metadata).unwrap_or_default() {
                subscribers.entry(topic.to_owned()).or_default().push(index);
            }
        }
        self.sizes = sizes(cluster, subscribers.keys().cloned().collect())?;
        let mut shares = vec![Assignment::new(); members.len()];
        for (topic, readers) in &subscribers {
            let bound = |rank: usize| (rank * self.sizes.get(topic).unwrap_or(&0)).div_ceil(readers.len()) as i32;
            for (rank, reader) in readers.iter().enumerate() {
                shares[*reader].push((topic.as_str(), (bound(rank)..bound(rank + 1)).collect()));
            }
        }
        self.member.sync_request(members.into_iter().map(|it| it.member_id).zip(shares))
    }

    /// Commits offsets that have changed. `false`: it must join again.
    pub(super) fn report(&mut self, cluster: &mut Cluster, offsets: Each<i64>) -> Result<bool> {
        if offsets != self.committed {
            if !self.commit(cluster, &offsets)? {
                note("the group has gone on without this member, so the last records may be read again");
                return Ok(false);
            }
            self.committed = offsets;
        }
        let is_member = self.heartbeats.as_ref().and_then(|it| it.try_recv().ok()).unwrap_or(Ok(true))?;
        Ok(is_member && (!cluster.is_look_due() || sizes(cluster, self.sizes.keys().cloned().collect())? == self.sizes))
    }

    /// A commit names its topics without their ids. So each attempt first checks that they are still the same topics,
    /// and a second check covers the moment in between.
    fn commit(&self, cluster: &mut Cluster, offsets: &Each<i64>) -> Result<bool> {
        let is_member = cluster.persist(|cluster| {
            for (name, topic) in cluster.metadata(Some(&self.topics))? {
                check(&format!("cannot commit the offsets of topic {name}"), topic.error_code, None)?;
            }
            commits::write(cluster, &self.member, offsets)
        });
        let is_member =
            is_member.map_err(|why| format!("{why}\nthe last records that were printed are not committed"))?;
        match cluster.persist(|cluster| cluster.metadata(Some(&self.topics))) {
            Err(Failure::Final(why)) => {
                Err(format!("{why}\nthe group may have the old topic's offsets: see `chronik group describe`").into())
            }
            outcome => outcome.map(|_| is_member),
        }
    }

    /// Sends heartbeats until the receiver is dropped. A thread does that, because the output may block for any time.
    fn beat(&self, mut cluster: Cluster) -> Receiver<Result<bool>> {
        let request = self.member.heartbeat_request();
        let (sender, receiver) = mpsc::sync_channel(1);
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(HEARTBEAT_PAUSE);
                let outcome = cluster.ask_coordinator(Of::Group, &request.group_id, |it| {
                    is_current("cannot stay in the group", it.call(&request)?.error_code)
                });
                if let Err(TrySendError::Disconnected(_)) = sender.try_send(outcome) {
                    return;
                }
            }
        });
        receiver
    }

    /// Returns the act of leaving, so that another thread can do it during a join.
    pub(super) fn leaving(&self) -> impl FnOnce(&mut Cluster) + Send + use<> {
        let request = self.member.leave_request();
        move |cluster| {
            let Some(request) = request else { return };
            leave(cluster, &request.group_id, |coordinator| Ok(coordinator.call_in(0..=2, &request)?.error_code));
        }
    }
}

/// `ask` returns the error code. This does not persist, because the user waits, and the session expires anyway.
pub(super) fn leave(cluster: &mut Cluster, group: &str, ask: impl Fn(&mut Client) -> Result<i16>) {
    let mut attempt = || {
        let code = cluster.coordinator(Of::Group, group).and_then(&ask);
        cluster.forget_coordinators();
        is_current("cannot leave", code?)
    };
    // The second attempt finds a coordinator that has moved.
    if let Err(failure) = attempt().or_else(|_| attempt()) {
        note(format_args!("this member stays in group {group} until its session expires: {failure}"));
    }
}

/// Fails for a topic that this user may not see: as the leader, it would leave another member without its partitions.
fn sizes(cluster: &mut Cluster, topics: Vec<String>) -> Result<BTreeMap<String, usize>> {
    let topics = cluster.persist(|cluster| cluster.metadata(Some(&topics)))?.into_iter();
    topics
        .map(|(name, it)| check_allowed(&format!("topic {name}"), it.error_code).map(|()| (name, it.partitions.len())))
        .collect()
}

/// The partitions of a classic assignment; none if it is malformed.
pub(crate) fn assigned(assignment: &[u8]) -> Vec<Partition> {
    let topics = subscription::assigned(assignment).unwrap_or_default();
    topics.iter().flat_map(|(topic, indexes)| Partition::all(topic, indexes)).collect()
}
