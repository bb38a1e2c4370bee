//! The receiving side of an end-to-end run: latency from a record's due time until a consumer has it.
//!
//! Invariants: every consumer has its partitions before the clock starts. Only this run's records count, once for each
//!   group. The consumers stop when all acknowledged records have arrived, or when none arrives for a while.

use std::num::NonZero;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::client::Plan;
use crate::client::consumer::{self, Assignment, Consumer, Group};
use crate::clock::now_ns;
use crate::figures::{Counts, SharedRecorder};
use crate::group::Coordinators;
use crate::load::Window;
use crate::payload::Identity;
use crate::traffic::Traffic;
use crate::{interrupt, wait};

/// Once sending has finished, the missing records count as lost if none arrives for `--timeout` plus this time. A
/// consumer may need that long to give up on a frozen leader, or to wait out a quota's pause.
const MISSING_RECORDS_GRACE: Duration = Duration::from_secs(10);
/// Time that the consumers get to send their first fetches before anything is produced.
const FIRST_FETCH_WAIT: Duration = Duration::from_millis(500);
/// How long the consumers may take to stop. It covers the wait for librdkafka's last statistics.
const STOP_TIME_MAX: Duration = Duration::from_secs(20);
const ARRIVAL_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The consumers of an end-to-end run, which read the records while the producers send them. Each has a thread.
/// Dropping this value stops them, and deletes their groups.
pub(super) struct Receivers {
    shared: Arc<ReceiversState>,
    groups: Vec<Arc<Group>>,
    threads: Vec<JoinHandle<Traffic>>,
}

/// The state that the run's main thread shares with the consumers' threads.
struct ReceiversState {
    plan: Arc<Plan>,
    /// The status of each consumer. The members of a group are adjacent.
    statuses: Vec<ConsumerStatus>,
    /// Where the consumers count their records. Unset until the run's clock starts.
    recorders: OnceLock<Vec<SharedRecorder>>,
    /// The first error that a consumer had before the run's clock started.
    startup_error: OnceLock<String>,
    must_stop: AtomicBool,
}

#[derive(Default)]
struct ConsumerStatus {
    /// The number of partitions that are assigned to the consumer.
    assigned_partitions: AtomicUsize,
    /// The number of this run's records that the consumer has received.
    received_records: AtomicU64,
}

impl Receivers {
    /// Starts the consumers at `start_offsets`, and returns once all partitions are assigned.
    pub(super) fn start(plan: &Arc<Plan>, start_offsets: &[i64]) -> Result<Self> {
        let options = &plan.options;
        let group_count = options.groups.unwrap_or(1);
        let shared = Arc::new(ReceiversState {
            plan: plan.clone(),
            statuses: (0..group_count * u64::from(options.consumers)).map(|_| ConsumerStatus::default()).collect(),
            recorders: OnceLock::new(),
            startup_error: OnceLock::new(),
            must_stop: AtomicBool::new(false),
        });
        let mut receivers = Self { shared, groups: Vec::new(), threads: Vec::new() };
        for number in 0..group_count {
            let group = Arc::new(Group::new(format!("{}-{:x}-{number}", options.topic, plan.run), start_offsets));
            let assignments = if options.has_consuming_groups() {
                Coordinators::connect(options)?.create_group(&group.name, &plan.topics, start_offsets)?;
                receivers.groups.push(group.clone());
                (0..options.consumers).map(|_| Assignment::ByGroup(group.clone())).collect()
            } else {
                consumer::assign_round_robin(start_offsets, &vec![i64::MAX; start_offsets.len()], options.consumers)
            };
            assignments.into_iter().try_for_each(|assignment| receivers.spawn_consumer(assignment, group.clone()))?;
        }
        wait::until("the consumer groups do not assign all partitions", || {
            match receivers.shared.startup_error.get() {
                Some(error) => bail!("a consumer cannot start: {error}"),
                None => Ok(receivers.are_all_partitions_assigned().then_some(())),
            }
        })?;
        thread::sleep(FIRST_FETCH_WAIT);
        Ok(receivers)
    }

    fn spawn_consumer(&mut self, assignment: Assignment, group: Arc<Group>) -> Result<()> {
        interrupt::check()?;
        let consumer = consumer::connect(&self.shared.plan, assignment)?;
        let shared = self.shared.clone();
        let index = self.threads.len();
        let thread = thread::Builder::new().name("consumer".to_owned());
        self.threads
            .push(thread.spawn(move || shared.run_consumer(consumer, index, &group)).context("cannot start a thread")?);
        Ok(())
    }

    fn statuses_by_group(&self) -> impl Iterator<Item = &[ConsumerStatus]> {
        self.shared.statuses.chunks(self.shared.plan.options.consumers as usize)
    }

    fn are_all_partitions_assigned(&self) -> bool {
        self.statuses_by_group().all(|members| {
            let counts =
                Vec::from_iter(members.iter().map(|member| member.assigned_partitions.load(Ordering::Relaxed)));
            !counts.contains(&0) && counts.iter().sum::<usize>() == self.shared.plan.topics.leaders.len()
        })
    }

    /// Makes the consumers start counting, and returns their recorders. Several consumers share a recorder, because
    /// each recorder has large histograms.
    pub(super) fn start_recording(&self, window: Window) -> &[SharedRecorder] {
        let count = self.threads.len().min(thread::available_parallelism().map_or(1, NonZero::get));
        self.shared.recorders.get_or_init(|| (0..count).map(|_| SharedRecorder::new(window)).collect())
    }

    /// Waits until each group has received `acknowledged_records` records, or no more arrive. Returns how many the
    /// slowest group still lacks.
    pub(super) fn await_records(&self, acknowledged_records: u64) -> Result<u64> {
        let mut missing = u64::MAX;
        let mut progressed_at = Instant::now();
        while missing > 0 && progressed_at.elapsed() < self.shared.plan.options.timeout + MISSING_RECORDS_GRACE {
            interrupt::check()?;
            thread::sleep(ARRIVAL_POLL_INTERVAL);
            let received = self
                .statuses_by_group()
                .map(|members| members.iter().map(|it| it.received_records.load(Ordering::Acquire)).sum());
            let still_missing = acknowledged_records.saturating_sub(received.min().unwrap_or(0));
            if std::mem::replace(&mut missing, still_missing) != still_missing {
                progressed_at = Instant::now();
            }
        }
        Ok(missing)
    }

    /// Stops the consumers, and returns their traffic. A consumer that does not stop in time is left behind, because
    /// librdkafka waits without a limit when it leaves a group whose coordinator is frozen.
    pub(super) fn stop(&mut self) -> Traffic {
        self.shared.must_stop.store(true, Ordering::Relaxed);
        let deadline = Instant::now() + STOP_TIME_MAX;
        while !self.threads.iter().all(JoinHandle::is_finished) && Instant::now() < deadline {
            thread::sleep(ARRIVAL_POLL_INTERVAL);
        }
        let (stopped, stuck): (Vec<_>, Vec<_>) = self.threads.drain(..).partition(JoinHandle::is_finished);
        if !stuck.is_empty() {
            eprintln!("chronik-bench: consumers that did not stop, and whose traffic is not counted: {}", stuck.len());
        }
        stopped.into_iter().filter_map(|thread| thread.join().ok()).sum()
    }
}

impl Drop for Receivers {
    fn drop(&mut self) {
        self.stop();
        let options = &self.shared.plan.options;
        let delete = |it: &Arc<Group>| Coordinators::connect(options)?.delete_group(&it.name).context(it.name.clone());
        if let Err(error) = self.groups.iter().try_for_each(delete) {
            eprintln!("chronik-bench: the run's groups stay until they expire: {error:#}");
        }
    }
}

impl ReceiversState {
    fn run_consumer(&self, mut consumer: Box<dyn Consumer>, index: usize, group: &Group) -> Traffic {
        let recorder = || self.recorders.get().map(|all| all[index % all.len()].lock());
        let mut records = 0;
        while !self.must_stop.load(Ordering::Relaxed) {
            let polled = consumer.poll(&mut |record| {
                let now_ns = now_ns();
                if group.advance_if_new(&record)
                    && let Some(identity) = Identity::read(record.value).filter(|it| it.run == self.plan.run)
                    && let Some(mut recorder) = recorder()
                {
                    recorder.on_answer(
                        identity.due_ns,
                        now_ns,
                        Counts { messages: 1, bytes: record.value.len() as u64 },
                    );
                    records += 1;
                }
            });
            if let Err(error) = polled {
                match recorder() {
                    Some(mut recorder) => recorder.on_failure(&error, 1),
                    None => drop(self.startup_error.set(error)),
                }
            }
            self.statuses[index].received_records.store(records, Ordering::Release);
            self.statuses[index].assigned_partitions.store(consumer.unfinished_partition_count(), Ordering::Relaxed);
        }
        consumer.close()
    }
}
