//! Consumers in one group. They join and leave while records are produced, and a ledger tracks which member owns each
//! partition and which records were processed.
//!
//! Invariants: a partition has one owner at a time, and only the owner processes its records; no record is skipped.
//! `progress` has those of the committed offsets.
//! Not here: producing the records (`pump`). Record n of a partition has offset n.

mod progress;
pub(crate) mod sole;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ::groups::record::{Key, OffsetValue};
use rdkafka::client::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{Message, Offset, TopicPartitionList};

use super::background::{Offsets, Stop, Worker};
use super::eventually;
use super::load::{LIMIT, QUICK_RECONNECT, config, config_with, read_all};
use progress::Progress;

/// How many records a member processes between two commits.
const COMMIT_EVERY: usize = 500;
/// `offsets.topic.num.partitions` of the brokers.
const OFFSETS_PARTITIONS: i32 = 50;

/// A consumer group that reads one topic.
pub(crate) struct Group {
    bootstrap: String,
    topic: String,
    name: String,
    strategy: String,
    ledger: Arc<Ledger>,
    /// The committed offsets at the last check.
    committed: Vec<i64>,
    next_member: AtomicUsize,
}

/// A member of the group; it leaves when this is dropped.
pub(crate) struct Member(Worker);

struct Ledger {
    owners: Mutex<Vec<Option<usize>>>,
    progress: Progress,
    /// How many commits have no response yet.
    commits_in_flight: AtomicUsize,
    /// The errors that the members got from their clients.
    errors: Mutex<Vec<String>>,
}

struct Context {
    /// librdkafka still reports assignments to a consumer that is closing, but does not accept them.
    is_closing: AtomicBool,
    member: usize,
    /// The highest positions that the member has had. It never commits less, because librdkafka 2.12 may go back to the
    /// start of a partition: it repeats a ListOffsets that a rebalance has outdated, even after it has begun to fetch.
    reached: Offsets,
    ledger: Arc<Ledger>,
}

impl ClientContext for Context {}

impl ConsumerContext for Context {
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let Rebalance::Revoke(partitions) = rebalance {
            // Commit so that the next owner does not reprocess records. Lost partitions may already have a new owner,
            // so the member releases them at once instead of spending time on a commit.
            if !consumer.assignment_lost() {
                self.ledger.commit(consumer);
            }
            self.ledger.on_revoked(self.member, partitions);
        }
    }

    fn post_rebalance(&self, _consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let Rebalance::Assign(partitions) = rebalance
            && !self.is_closing.load(Ordering::SeqCst)
        {
            self.ledger.on_assigned(self.member, partitions);
        }
    }
}

impl Ledger {
    fn on_error(&self, error: &KafkaError) {
        // librdkafka reports each closed connection in this way. No operation has failed.
        if error.rdkafka_error_code() != Some(RDKafkaErrorCode::BrokerTransportFailure) {
            self.errors.lock().expect("no holder panics").push(error.to_string());
        }
    }

    fn on_assigned(&self, member: usize, partitions: &TopicPartitionList) {
        let owners = &mut *self.owners.lock().expect("no holder panics");
        for partition in partitions.elements() {
            let owner = &mut owners[partition.partition() as usize];
            if let Some(other) = owner.replace(member).filter(|other| *other != member) {
                let index = partition.partition();
                self.progress.violation.note(format!("partition {index} belongs to members {other} and {member}"));
            }
        }
    }

    fn on_revoked(&self, member: usize, partitions: &TopicPartitionList) {
        let owners = &mut *self.owners.lock().expect("no holder panics");
        for partition in partitions.elements() {
            owners[partition.partition() as usize].take_if(|owner| *owner == member);
        }
    }

    /// Commits a member's positions. An error is no fault: the coordinator is unavailable or the group rebalances,
    /// and the next commit makes up for it.
    fn commit(&self, consumer: &BaseConsumer<Context>) {
        let Ok(positions) = consumer.position() else { return };
        let mut offsets = TopicPartitionList::new();
        for at in positions.elements() {
            let Offset::Offset(position) = at.offset() else { continue };
            let reached = consumer.context().reached.raise(at.partition() as usize, position).max(position);
            offsets
                .add_partition_offset(at.topic(), at.partition(), Offset::Offset(reached))
                .expect("an offset that is not negative");
        }
        if offsets.count() == 0 {
            return;
        }
        self.commits_in_flight.fetch_add(1, Ordering::SeqCst);
        if let Err(error) = self.progress.commit(consumer, &offsets) {
            self.on_error(&error);
        }
        self.commits_in_flight.fetch_sub(1, Ordering::SeqCst);
    }

    fn on_record(&self, member: usize, partition: i32, offset: i64) {
        let Progress { processed, violation, .. } = &self.progress;
        let owner = self.owners.lock().expect("no holder panics")[partition as usize];
        if owner != Some(member) {
            violation
                .note(format!("partition {partition}: member {member} processes offset {offset} of owner {owner:?}"));
        }
        let next = processed.get(partition as usize);
        if offset > next {
            violation.note(format!("partition {partition}: offset {offset} after {next}"));
        }
        processed.raise(partition as usize, offset + 1);
    }
}

impl Group {
    /// A group without members. `strategy`: with "cooperative-sticky", members continue during a rebalance; with
    /// "range" and others, all of them stop.
    pub(crate) fn new(bootstrap: &str, topic: &str, partitions: usize, strategy: &str) -> Self {
        let ledger = Ledger {
            owners: Mutex::new(vec![None; partitions]),
            progress: Progress::new(partitions),
            commits_in_flight: AtomicUsize::new(0),
            errors: Mutex::default(),
        };
        Self {
            bootstrap: bootstrap.to_owned(),
            topic: topic.to_owned(),
            name: super::fresh_name("group"),
            strategy: strategy.to_owned(),
            ledger: Arc::new(ledger),
            committed: vec![-1; partitions],
            next_member: AtomicUsize::new(1),
        }
    }

    /// The group's id.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Adds a member with the classic protocol.
    pub(crate) fn join(&self) -> Member {
        let strategy = ("partition.assignment.strategy", self.strategy.as_str());
        self.join_with(&[strategy, ("session.timeout.ms", "20000"), ("heartbeat.interval.ms", "200")])
    }

    /// Adds a member with KIP-848's protocol.
    pub(crate) fn join_with_assignor(&self, assignor: &str) -> Member {
        self.join_with(&[("group.protocol", "consumer"), ("group.remote.assignor", assignor)])
    }

    pub(crate) fn join_with(&self, settings: &[(&str, &str)]) -> Member {
        let member = self.next_member.fetch_add(1, Ordering::SeqCst);
        let mut config = config_with(&self.bootstrap, &[&[("group.id", &self.name)], settings, &QUICK_RECONNECT]);
        config.set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
        let reached = Offsets::new(&vec![0; self.committed.len()]);
        let context = Context { is_closing: AtomicBool::new(false), member, reached, ledger: Arc::clone(&self.ledger) };
        let consumer: BaseConsumer<Context> = config.create_with_context(context).expect("the settings are valid");
        consumer.subscribe(&[&self.topic]).expect("a subscription");
        Member(Worker::spawn(move |stop| consume(&consumer, stop)))
    }

    /// Waits until the members have processed this many more records of each partition.
    pub(crate) fn advance_each(&self, records: i64) {
        self.await_all(&Vec::from_iter(self.ledger.progress.processed.all().iter().map(|count| count + records)));
    }

    /// Waits until all records below these offsets, one for each partition, were processed.
    pub(crate) fn await_all(&self, ends: &[i64]) {
        let Progress { processed, violation, .. } = &self.ledger.progress;
        if let Err(error) = processed.await_all(ends, LIMIT * 3, violation) {
            let owners = self.ledger.owners.lock().expect("no holder panics").clone();
            panic!("{error} are processed, owners: {owners:?}");
        }
    }

    /// Waits until every partition has an owner, and this many members own some.
    pub(crate) fn await_owners(&self, members: usize) {
        eventually(LIMIT * 3, "the members have their partitions", || {
            let owners = self.ledger.owners.lock().expect("no holder panics");
            let owners: BTreeSet<usize> = owners.iter().copied().collect::<Option<_>>()?;
            (owners.len() == members).then_some(())
        });
    }

    /// The errors of polls and commits since the last call.
    pub(crate) fn take_errors(&self) -> Vec<String> {
        std::mem::take(&mut self.ledger.errors.lock().expect("no holder panics"))
    }

    /// Waits until a member has sent a commit and has no response yet.
    pub(crate) fn await_commit(&self) {
        let deadline = Instant::now() + LIMIT;
        // This loop does not sleep, because a commit takes only a few ms.
        while self.ledger.commits_in_flight.load(Ordering::SeqCst) == 0 {
            assert!(Instant::now() < deadline, "no member commits");
            std::hint::spin_loop();
        }
    }

    /// Asserts that no committed offset was lost, has moved back, or is higher than what was processed.
    pub(crate) fn check_committed(&mut self) {
        self.committed = self.ledger.progress.check(&self.topic, |wanted| {
            let consumer: BaseConsumer =
                config(&self.bootstrap).set("group.id", &self.name).create().expect("valid settings");
            eventually(LIMIT, "committed offsets are known", || {
                consumer.committed_offsets(wanted.clone(), Duration::from_secs(5)).ok()
            })
        });
    }

    /// Asserts that in the coordinator's log no committed offset is lower than the one before it. Returns the number of
    /// commits.
    pub(crate) fn check_history(&self) -> usize {
        let partition = model::coordinator::partition_for(&self.name, OFFSETS_PARTITIONS);
        let (mut last, mut commits) = (vec![-1; self.committed.len()], 0);
        for record in read_all(&self.bootstrap, "__consumer_offsets", partition) {
            let key = record.key.expect("the topic is compacted");
            let Ok(Some(Key::Offset { group_id, topic, partition })) = Key::read(&key) else { continue };
            if (group_id, topic) != (&self.name, &self.topic) {
                continue;
            }
            let value = record.value.expect("an offset that is in use is not deleted");
            let offset = OffsetValue::read(&value).expect("a committed offset").offset;
            let last = &mut last[partition as usize];
            assert!(offset >= *last, "partition {partition}: {offset} was committed after {last}");
            (*last, commits) = (offset, commits + 1);
        }
        assert_eq!(last, self.committed);
        commits
    }
}

fn consume(consumer: &BaseConsumer<Context>, stop: &Stop) {
    let (member, ledger, mut uncommitted) = (consumer.context().member, &consumer.context().ledger, 0);
    while !stop.is_requested() {
        // The client recovers from most errors, but librdkafka 2.12 does not retry an OffsetFetch after NOT_COORDINATOR.
        // The errors are printed, so that a member that stands still for this reason can be told from a broker's fault.
        let polled = consumer.poll(Duration::from_millis(50)).transpose().inspect_err(|error| ledger.on_error(error));
        let Ok(Some(message)) = polled.inspect_err(|error| println!("member {member}: {error}")) else { continue };
        ledger.on_record(member, message.partition(), message.offset());
        uncommitted += 1;
        if uncommitted >= COMMIT_EVERY {
            uncommitted = 0;
            ledger.commit(consumer);
        }
    }
    // The member's partitions are revoked while it polls.
    consumer.unsubscribe();
    let owns_any = || ledger.owners.lock().expect("no holder panics").contains(&Some(member));
    let limit = Instant::now() + LIMIT;
    while owns_any() && Instant::now() < limit {
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(20)) {
            ledger.on_record(member, message.partition(), message.offset());
        }
    }
    consumer.context().is_closing.store(true, Ordering::SeqCst);
}

impl Drop for Member {
    fn drop(&mut self) {
        // The thread's result is ignored, because the ledger has its errors.
        let _ended = self.0.finish();
    }
}
