//! Unclean elections back and forth under a share group, whose topic has just got a second partition. The group must get
//! every record of the logs that survive, although their offsets have had other records.
//!
//! *Why* the operator uses a topic and a group of its own: the clients' checkers would not forgive the lost records.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use kafka_client::requests::{self, text};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;
use model::{PartitionId, TopicId};
use rand::RngExt;
use records::batch::batches;

use super::{Operator, PATIENCE_NS, Step};
use crate::check::Checker;
use crate::check::history::History;
use crate::check::queue::{Delivery, Verdict, check_all};
use crate::client::queue::protocol::{self, Ack, Acks, Session, Then, acquired};
use crate::client::rpc::{self, TIMEOUT_MS};
use crate::console::Console;
use crate::record::Record;
use crate::replicas::{Journals, ReplicaLog};
use crate::wire::Wire;
use crate::world::{Crash, SECOND};

/// Of the topic and of the group. The group has the default configs, so it would begin a new topic at its end.
const NAME: &str = "jobs";
const DELIVERY_LIMIT: i16 = 5;
/// How long a step may take while a broker is down. The coordinator may need that broker.
const STEP_NS: u64 = 5 * SECOND;

/// What the group has got from a partition, in any of its histories.
struct Jobs {
    id: PartitionId,
    accepted: RefCell<Vec<(i64, Record, Delivery)>>,
}

impl Operator<'_> {
    pub(super) fn lose_queued_records(&mut self) -> Step {
        if self.image().voters().len() < 3 {
            return Ok(());
        }
        let brokers = self.shuffled(self.all());
        let pair = [brokers[0], brokers[1]];
        if let Some(topic_id) = self.create_jobs(pair)? {
            let jobs = |partition| Jobs { id: PartitionId { topic_id, partition }, accepted: RefCell::default() };
            let all = [0, 1].map(jobs).map(Rc::new);
            self.lead_by_turns(&all, pair)?;
            self.start(&brokers);
            if self.until_whole()? {
                all.iter().try_for_each(|jobs| self.check_jobs(jobs))?;
            }
        }
        self.delete_own_topic(brokers[2], NAME)
    }

    /// Creates the topic and the group, and then adds a partition.
    fn create_jobs(&mut self, pair: [i32; 2]) -> Step<Option<TopicId>> {
        self.ask(pair[0], rpc::create_on(NAME, 1, &pair, &[("min.insync.replicas", "1")]), 4)?;
        let seek = async move |it| protocol::reset(&mut coordinator(&it, pair[0]).await?, NAME, NAME, &[0]).await;
        if !self.until("the group exists", STEP_NS, |it| it.succeeds(seek))? {
            return Ok(None);
        }
        let replicas = CreatePartitionsAssignment::default().with_broker_ids(pair.map(Into::into).to_vec());
        let mut add = requests::create_partitions(NAME, 2);
        add.topics[0].assignments = Some(vec![replicas]);
        self.ask(pair[0], add.with_timeout_ms(TIMEOUT_MS), 3)?;
        Ok(self.image().topic_by_name(NAME).filter(|topic| topic.partition_count() == 2).map(|topic| topic.id))
    }

    /// The two brokers never run together, so each goes on with its own history.
    fn lead_by_turns(&mut self, all: &[Rc<Jobs>], [mut up, mut down]: [i32; 2]) -> Step {
        self.work_at_random(all)?;
        self.crash(&[down], Crash::Kill);
        for _ in 0..self.run.world.dice.random_range(1..=3) {
            self.work_at_random(all)?;
            self.crash(&[up], Crash::Kill);
            self.start(&[down]);
            (up, down) = (down, up);
            self.until("the stale replicas lead", PATIENCE_NS, |it| {
                it.elect_uncleanly(up, NAME)?;
                Ok(all.iter().all(|jobs| it.running_leader(jobs.id).is_some()))
            })?;
        }
        self.work_at_random(all)
    }

    fn work_at_random(&mut self, all: &[Rc<Jobs>]) -> Step {
        for jobs in all {
            let mut left = self.run.world.dice.random_range(0..6);
            self.until("the jobs are written", STEP_NS, |it| {
                while left > 0 && it.add_job(jobs.id)?.is_some() {
                    left -= 1;
                }
                Ok(left == 0)
            })?;
            if self.run.world.chance(2) {
                self.until("the group has caught up", STEP_NS, |it| Ok(it.catch_up(jobs)?.is_some()))?;
            }
        }
        Ok(())
    }

    fn check_jobs(&mut self, jobs: &Rc<Jobs>) -> Step {
        let (name, mut survivor) = (format!("{NAME}-{}", jobs.id.partition), None);
        self.until("the group has caught up", PATIENCE_NS, |it| {
            survivor =
                it.catch_up(jobs)?.and_then(|last| it.leaders_log(jobs.id).filter(|log| log.end_offset == last + 1));
            Ok(survivor.is_some())
        })?;
        let log = survivor.ok_or_else(|| Checker::Progress.breach(format_args!("{name}: its group is stuck")))?;
        Ok(Checker::QueueAll.of(&name, jobs.check(&log))?)
    }

    /// Writes a record, and returns its offset if the group gets it and then has no lag. The lag alone proves nothing:
    /// the leader may not have corrected the progress yet.
    fn catch_up(&mut self, jobs: &Rc<Jobs>) -> Step<Option<i64>> {
        let Some((offset, leader)) = self.add_job(jobs.id)?.zip(self.running_leader(jobs.id)) else { return Ok(None) };
        let jobs = jobs.clone();
        Ok(self.succeeds(async move |console| jobs.accept_up_to(&console, leader, offset).await)?.then_some(offset))
    }

    fn add_job(&mut self, id: PartitionId) -> Step<Option<i64>> {
        self.running_leader(id).map_or(Ok(None), |leader| self.produce_to(leader, NAME, id.partition))
    }

    fn running_leader(&self, id: PartitionId) -> Option<i32> {
        Some(self.image().partition(id)?.leader?.0).filter(|leader| self.is_up(*leader))
    }

    fn leaders_log(&self, id: PartitionId) -> Option<ReplicaLog> {
        let (world, machine) = (&self.run.world, self.machine(self.running_leader(id)?));
        let name = format!("{}-{}", self.image().topic(id.topic_id)?.directory, id.partition);
        ReplicaLog::durable(world, machine, &name, id, &Journals::durable(world.disk(machine)).ok()?).ok()
    }

    fn succeeds(&mut self, work: impl AsyncFnOnce(Console) -> Result<()> + 'static) -> Step<bool> {
        let outcome = self.finish(self.console.begin(work))?;
        Ok(outcome.is_some_and(|it| it.inspect_err(|error| self.log(format_args!("{error:#}"))).is_ok()))
    }
}

impl Jobs {
    async fn accept_up_to(&self, console: &Console, leader: i32, last_offset: i64) -> Result<()> {
        let PartitionId { topic_id, partition } = self.id;
        let (coordinator, member) = (&mut coordinator(console, leader).await?, "operator");
        coordinator.ask(&protocol::heartbeat(NAME, member, 0, NAME), 1).await?;
        let (wire, group, member) = (console.connect(leader).await?, text(NAME), text(member));
        let mut session =
            Session { wire, group, member, topic_id, partitions: vec![partition], bytes_min: 1, session_epoch: 0 };
        let mut counts = BTreeMap::new();
        while !counts.contains_key(&last_offset) {
            let fetch = Then::Fetch { records: 500, is_exact: false, bytes: 1 << 20, wait_ms: 1_000 };
            let part = session.call(&Acks::new(), fetch).await?.pop().unwrap_or_default();
            counts = acquired(&part).collect();
            ensure!(!counts.is_empty(), "{NAME}-{partition}: no records, and error {}", part.error_code);
            let fetched = part.records.context("no batches")?;
            for batch in batches(&fetched) {
                let (header, batch) = batch?;
                let records = Record::all_of(&header, fetched.slice_ref(batch))?.into_iter();
                let locked = records.filter_map(|(offset, it)| Some((offset, it, accepted(*counts.get(&offset)?))));
                self.accepted.borrow_mut().extend(locked);
            }
            let acks = counts.keys().map(|offset| (*offset, Ack::Accept)).collect();
            session.call(&[(partition, acks)].into(), Then::Nothing).await?;
        }
        let (_, lag) = protocol::progress(coordinator, NAME, NAME, partition).await?;
        ensure!(lag == 0, "{NAME}-{partition}: the lag is {lag}");
        Ok(())
    }

    /// A delivery counts only if `log` has the same record at its offset.
    fn check(&self, log: &ReplicaLog) -> Result<()> {
        let mut history = History::default();
        history.queue.begin_pass(0);
        log.records.iter().try_for_each(|(offset, record)| history.on_told(*offset, record))?;
        for (offset, record, delivery) in self.accepted.take() {
            if history.told().get(&offset) == Some(&record) {
                history.queue.deliveries(offset).push(delivery);
            }
        }
        check_all(&history, DELIVERY_LIMIT)
    }
}

/// `queue-all` needs neither leaders nor times.
fn accepted(count: i16) -> Delivery {
    Delivery { leadership: (0, 0), count, fetched_ns: 0..0, held_until_ns: 0, verdict: Verdict::Sent }
}

async fn coordinator(console: &Console, asked: i32) -> Result<Wire> {
    let found = console.ask(asked, &requests::find_group_coordinator(NAME), 3).await?;
    ensure!(found.error_code == 0, "FindCoordinator: error {}", found.error_code);
    console.connect(found.node_id.0).await
}
