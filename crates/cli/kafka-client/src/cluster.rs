//! Takes a request to the broker that can answer it: any broker, a partition's leader, or a coordinator.
//!
//! *Invariants*: no request creates a topic by naming it. After a failure, leaders and coordinators are looked up again.
//! A name means one topic for the whole command: it is a failure if another topic takes the name.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};
use serde::Serialize;
use uuid::Uuid;

use crate::retry::Caller;
use crate::wire::{address, text};
use crate::{Client, Failure, check, requests};

type Result<T> = std::result::Result<T, Failure>;

const LOOK_PAUSE: Duration = Duration::from_secs(2);
/// A longer wait is explained to the user.
pub const SILENT_WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Partition {
    pub topic: String,
    #[serde(rename = "partition")]
    pub index: i32,
}

pub type Each<T> = BTreeMap<Partition, T>;
pub type Topics = BTreeMap<String, MetadataResponseTopic>;
/// What one leader says about its partitions.
pub type Answers<T> = Result<Each<Result<T>>>;

/// The kind of coordinator to find: that of a group, or that of a transactional id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Of {
    Group,
    Transaction,
}

pub struct Cluster {
    pub any: Client,
    brokers: BTreeMap<i32, Client>,
    id: String,
    /// With their leader epochs.
    leaders: Each<(i32, i32)>,
    /// The address of each group's or transactional id's coordinator.
    coordinator_addresses: BTreeMap<(Of, String), String>,
    /// By address. They have connections of their own, which no quota of bytes holds up.
    coordinators: BTreeMap<String, Client>,
    topic_ids: BTreeMap<String, Uuid>,
    looked_at: Instant,
    note: fn(String),
}

impl Cluster {
    /// Tries each address once, so that a mistyped one gets a quick error. `note` shows a line to the user.
    pub fn connect(any: Client, note: fn(String)) -> Result<Cluster> {
        let mut cluster = Cluster::over(any, note);
        cluster.metadata(Some(&[]))?;
        Ok(cluster)
    }

    /// The same cluster, for another thread.
    pub fn twin(&self) -> Cluster {
        let mut any = self.any.to(self.any.address());
        any.time_left = None;
        any.also(self.brokers.values().map(|it| it.address().to_owned()));
        Cluster { id: self.id.clone(), ..Cluster::over(any, self.note) }
    }

    fn over(any: Client, note: fn(String)) -> Cluster {
        Cluster {
            any,
            brokers: BTreeMap::new(),
            id: String::new(),
            leaders: Each::new(),
            coordinator_addresses: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            looked_at: Instant::now(),
            note,
        }
    }

    /// For a request's own timeout. It ends before the client's, so that the broker can still say what went wrong.
    pub fn timeout_ms(&self) -> i32 {
        (self.any.limit().as_millis() * 3 / 4) as i32
    }

    /// Repeats `attempt` while it fails for a passing reason, until the timeout is over.
    pub fn persist<T>(&mut self, attempt: impl FnMut(&mut Cluster) -> Result<T>) -> Result<T> {
        let (timeout, mut has_explained) = (self.any.timeout(), false);
        self.retry(timeout, attempt, |cluster, why, waited| {
            if waited > SILENT_WAIT_MAX && !std::mem::replace(&mut has_explained, true) {
                (cluster.note)(format!(
                    "{why}; trying again for up to {} s",
                    timeout.saturating_sub(waited).as_secs() + 1
                ));
            }
            cluster.forget_coordinators();
            cluster.any.move_on();
        })
    }

    /// One attempt of a caller that has its own loop, and has used up `waited` of the timeout.
    pub fn try_once<T>(&mut self, waited: Duration, attempt: impl FnOnce(&mut Cluster) -> T) -> T {
        self.attempt(waited, attempt)
    }

    /// `None` asks for all topics. Each topic has an error code of its own.
    pub fn metadata(&mut self, names: Option<&[String]>) -> Result<Topics> {
        let named = |name: &String| MetadataRequestTopic::default().with_name(Some(text(name).into()));
        let topics = names.map(|names| BTreeSet::from_iter(names).into_iter().map(named).collect());
        let response =
            self.any.call(&MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false))?;
        let id = response.cluster_id.as_deref().unwrap_or_default();
        if !self.id.is_empty() && !id.is_empty() && self.id != id {
            return Err(format!("{} now belongs to cluster {id}, not {}", self.any.address(), self.id).into());
        }
        self.id = self.id.as_str().max(id).to_owned();
        self.brokers.retain(|id, _| response.brokers.iter().any(|it| it.node_id == *id));
        for broker in &response.brokers {
            self.learn(*broker.node_id, address(&broker.host, broker.port));
        }
        let mut topics = Topics::new();
        for mut topic in response.topics {
            let name = topic.name.take().unwrap_or_default().to_string();
            if !topic.topic_id.is_nil()
                && *self.topic_ids.entry(name.clone()).or_insert(topic.topic_id) != topic.topic_id
            {
                return Err(format!("topic {name} was deleted meanwhile, and another topic has its name").into());
            }
            topic.partitions.sort_by_key(|it| it.partition_index);
            let leaders = topic.partitions.iter().map(|it| (it.partition_index, (*it.leader_id, it.leader_epoch)));
            self.leaders.extend(leaders.map(|(index, leader)| (Partition::new(&name, index), leader)));
            topics.insert(name, topic);
        }
        Ok(topics)
    }

    pub fn topic_ids(&self) -> &BTreeMap<String, Uuid> {
        &self.topic_ids
    }

    /// Lets names stand for other topics than before.
    pub fn forget_topic_ids(&mut self) {
        self.topic_ids.clear();
    }

    /// Closes their connections.
    pub fn forget_coordinators(&mut self) {
        self.coordinator_addresses.clear();
        self.coordinators.clear();
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    pub fn leader(&self, partition: &Partition) -> Option<i32> {
        self.leaders.get(partition).map(|(leader, _)| *leader)
    }

    /// Whether a live broker led the partition at the last look.
    pub fn has_leader(&self, partition: &Partition) -> bool {
        self.leader(partition).is_some_and(|id| self.brokers.contains_key(&id))
    }

    /// -1 if it is unknown.
    pub fn leader_epoch(&self, partition: &Partition) -> i32 {
        self.leaders.get(partition).map_or(-1, |(_, leader_epoch)| *leader_epoch)
    }

    /// True every few seconds: a command that runs for long should then look for new partitions.
    pub fn is_look_due(&mut self) -> bool {
        let is_due = self.looked_at.elapsed() > LOOK_PAUSE;
        if is_due {
            self.looked_at = Instant::now();
        }
        is_due
    }

    fn learn(&mut self, id: i32, address: String) {
        if self.brokers.get(&id).is_none_or(|known| known.address() != address) {
            self.brokers.insert(id, self.any.to(&address));
            self.any.also([address]);
        }
    }

    /// Fails unless all these topics exist.
    pub fn topics(&mut self, names: &[String]) -> Result<Topics> {
        self.persist(|cluster| {
            let topics = cluster.metadata(Some(names))?;
            for (name, topic) in &topics {
                if topic.error_code == ResponseError::UnknownTopicOrPartition.code() {
                    return Err(format!("there is no topic {name}; see `chronik topic list`").into());
                }
                check(&format!("topic {name}"), topic.error_code, None)?;
            }
            Ok(topics)
        })
    }

    /// The partitions of these topics that have one of `indexes`, or all if there are none.
    pub fn partitions(&mut self, names: &[String], indexes: &[i32]) -> Result<Vec<Partition>> {
        let topics = self.topics(names)?;
        for (name, topic) in &topics {
            let last = topic.partitions.len() as i32 - 1;
            if let Some(index) = indexes.iter().find(|index| !(0..=last).contains(index)) {
                return Err(format!("topic {name} has no partition {index}: its last is {last}").into());
            }
        }
        Ok(partitions_of(&topics).into_iter().filter(|it| indexes.is_empty() || indexes.contains(&it.index)).collect())
    }

    /// The brokers that were live at the last look.
    pub fn broker_ids(&self) -> Vec<i32> {
        self.brokers.keys().copied().collect()
    }

    pub fn broker(&mut self, id: i32) -> Result<&mut Client> {
        self.brokers.get_mut(&id).ok_or_else(|| format!("the cluster has no live broker {id}").into())
    }

    /// Joins the lists of all live brokers.
    pub fn ask_brokers<T>(&mut self, ask: impl Fn(i32, &mut Client) -> Result<Vec<T>>) -> Result<Vec<T>> {
        self.persist(|cluster| {
            let mut all = Vec::new();
            cluster.metadata(Some(&[]))?;
            for (id, broker) in &mut cluster.brokers {
                all.extend(ask(*id, broker)?);
            }
            Ok(all)
        })
    }

    /// Waits until every broker that answers has a change, so that the next command of a script may go to any.
    pub fn await_spread(&mut self, has_it: impl Fn(&mut Client) -> Result<bool>) {
        let mut behind = self.broker_ids();
        let spread = self.persist(|cluster| {
            behind.retain(|id| matches!(cluster.broker(*id).and_then(&has_it), Ok(false)));
            behind
                .first()
                .map_or(Ok(()), |id| Err(Failure::Transient(format!("broker {id} does not have the change yet"))))
        });
        spread.unwrap_or_else(|failure| (self.note)(failure.to_string()));
    }

    pub fn ask_coordinator<T>(
        &mut self,
        of: Of,
        name: &str,
        mut ask: impl FnMut(&mut Client) -> Result<T>,
    ) -> Result<T> {
        self.persist(|cluster| ask(cluster.coordinator(of, name)?))
    }

    pub fn coordinator(&mut self, of: Of, name: &str) -> Result<&mut Client> {
        let address = match self.coordinator_addresses.entry((of, name.to_owned())) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let request = match of {
                    Of::Group => requests::find_group_coordinator(name),
                    Of::Transaction => requests::find_transaction_coordinator(name),
                };
                let found = self.any.call_in(1..=3, &request)?;
                check(
                    &format!("cannot find the coordinator of {name}"),
                    found.error_code,
                    found.error_message.as_ref(),
                )?;
                place.insert(address(&found.host, found.port))
            }
        };
        Ok(self.coordinators.entry(address.clone()).or_insert_with(|| self.any.to(address)))
    }

    /// Asks again for the partitions that have no answer yet, until all have one.
    pub fn ask_leaders<T: Send>(
        &mut self,
        partitions: &[Partition],
        ask: impl Fn(&mut Client, &[Partition]) -> Answers<T> + Sync,
    ) -> Result<Each<T>> {
        let mut answers = Each::new();
        self.persist(|cluster| cluster.ask_leaders_once(partitions, &mut answers, &ask))?;
        Ok(answers)
    }

    /// Asks all leaders at the same time for what `answers` lacks. Adds what it gets, and fails if that is not all.
    pub fn ask_leaders_once<T: Send>(
        &mut self,
        partitions: &[Partition],
        answers: &mut Each<T>,
        ask: &(impl Fn(&mut Client, &[Partition]) -> Answers<T> + Sync),
    ) -> Result<()> {
        let open = Vec::from_iter(partitions.iter().filter(|it| !answers.contains_key(it)));
        let unknown =
            Vec::from_iter(open.iter().filter(|it| !self.leaders.contains_key(it)).map(|it| it.topic.clone()));
        if !unknown.is_empty() {
            self.metadata(Some(&unknown))?;
        }
        let mut shares: BTreeMap<Option<i32>, Vec<Partition>> = BTreeMap::new();
        for &partition in &open {
            shares.entry(self.leader(partition)).or_default().push(partition.clone());
        }
        let mut failures = Vec::new();
        thread::scope(|scope| {
            let mut leaders =
                self.brokers.iter_mut().filter_map(|(id, client)| Some((client, shares.get(&Some(*id))?)));
            let first = leaders.next();
            let others = Vec::from_iter(leaders.map(|(client, share)| scope.spawn(|| ask(client, share))));
            let others = others.into_iter().map(|call| call.join().expect("a call does not panic"));
            for share in first.map(|(client, share)| ask(client, share)).into_iter().chain(others) {
                let share = share.map_err(|failure| failures.push(failure));
                for (partition, answer) in share.unwrap_or_default() {
                    answers.extend(answer.map(|answer| (partition, answer)).map_err(|failure| failures.push(failure)));
                }
            }
        });
        for partition in open.into_iter().filter(|it| !answers.contains_key(it)) {
            let why = if self.leaders.remove(partition).is_some() { "has no leader" } else { "does not exist" };
            failures.push(Failure::Transient(format!("partition {partition} {why}")));
        }
        failures.into_iter().min_by_key(|failure| matches!(failure, Failure::Transient(_))).map_or(Ok(()), Err)
    }
}

impl Caller for Cluster {
    fn clients(&mut self) -> impl Iterator<Item = &mut Client> {
        self.brokers.values_mut().chain(self.coordinators.values_mut()).chain([&mut self.any])
    }
}

impl Partition {
    pub fn new(topic: &str, index: i32) -> Partition {
        Partition { topic: topic.to_owned(), index }
    }

    pub fn all(topic: &str, indexes: &[i32]) -> impl Iterator<Item = Partition> {
        indexes.iter().map(|index| Partition::new(topic, *index))
    }

    /// An entry of [`Answers`].
    pub fn answer<T>(self, error_code: i16, value: T) -> (Partition, Result<T>) {
        let answer = check(&format!("partition {self}"), error_code, None).map(|()| value);
        (self, answer)
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

pub fn partitions_of(topics: &Topics) -> Vec<Partition> {
    topics
        .iter()
        .flat_map(|(name, topic)| topic.partitions.iter().map(|it| Partition::new(name, it.partition_index)))
        .collect()
}

pub fn keys<T>(each: &Each<T>) -> Vec<Partition> {
    each.keys().cloned().collect()
}

/// Nests sorted partitions under their topics, as requests have them.
pub fn by_topic<P, T>(
    partitions: &[Partition],
    entry: impl Fn(&Partition) -> P,
    topic: impl Fn(TopicName, Vec<P>) -> T,
) -> Vec<T> {
    let runs = partitions.chunk_by(|one, next| one.topic == next.topic);
    runs.map(|run| topic(text(&run[0].topic).into(), run.iter().map(&entry).collect())).collect()
}

/// The result in the response to a request with one entry.
pub fn only<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or_else(|| "the broker's response is empty".to_owned().into())
}
