//! The threads that copy records, and the queue of partitions that they take turns on.
//!
//! A worker takes partitions that are due at the same time and have the same leaders. So a turn is one fetch and one
//! import, and a slow broker holds up only its own partitions. A partition has its turns alone if it has a backlog,
//! if Kafka sends nothing for it, or if its imports are refused.
//! *Invariants*: a partition is in the queue or with one worker. The memory for records depends only on the workers.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use kafka_client::cluster::Partition;
use operator::Failure;
use takeover::partition::{PartitionCopy, Stop};
use takeover::topic::CaughtUp;
use units::size;
use uuid::Uuid;

use super::Clusters;
use super::requests::{FETCH_BYTES_MAX, FETCH_BYTES_MIN};
use super::steps::{Copies, Round};
use super::topics::Pair;

const PARTITIONS_PER_TURN: usize = 500;
/// How often a partition that has caught up is fetched; less often once it has been idle for a while.
const POLL: Duration = Duration::from_millis(100);
const IDLE_POLL: Duration = Duration::from_millis(500);
const IDLE_AFTER: Duration = Duration::from_secs(30);
/// The pause doubles with each refused import, because each attempt fetches the records from Kafka again.
const DOUBLINGS_MAX: u32 = 7;
/// So many refusals in a row are more than a change of leader causes, and may be due to the size of the import.
const REFUSALS_SUSPECT: u32 = 3;
/// Kafka reads only one partition of a fetch from its remote store, and the others wait for that read.
const SILENCE_MS_SUSPECT: i64 = 2_000;
/// Every broker takes such a batch, unless its settings say otherwise.
const BATCH_BYTES_USUAL: usize = 1 << 20;
/// The pause after a [`Stop`] that may pass.
const STOPPED_POLL: Duration = Duration::from_secs(30);
/// How often a copy's end is listed again.
const LOCATE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Workers {
    started: Instant,
    bytes_per_second: Option<u64>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
pub(super) struct State {
    /// By the ids of the copies. A partition of any other topic leaves the queue at its next turn.
    pub topics: BTreeMap<Uuid, Topic>,
    pub imported_bytes: u64,
    /// What the user has not been told yet.
    pub notices: Vec<String>,
    pub failures: Vec<Failure>,
    queue: BTreeMap<Turn, Vec<Waiting>>,
    /// No turn begins earlier, because of the rate limit.
    paused_until: Duration,
    /// How many topics have been added.
    added: u64,
    is_over: bool,
}

pub(super) struct Topic {
    pub name: String,
    pub partitions: Vec<Progress>,
    kafka_id: Uuid,
    delete_retention_ms: Option<i64>,
    /// Tells this topic's partitions from those that are left from an earlier time in which it was copied.
    number: u64,
}

#[derive(Clone)]
pub(super) struct Progress {
    pub lag: Option<i64>,
    pub is_complete: bool,
    /// A cluster has refused a request, and the copy has not gone on since.
    pub is_refused: bool,
    pub caught_up: CaughtUp,
    pub stop: Option<Stop>,
    pub shorter_source: Option<i64>,
}

/// Times count from the start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    due: Duration,
    /// In Kafka, and here.
    leaders: [Option<i32>; 2],
    /// The topic and index of a partition that has its turn alone.
    alone: Option<(Uuid, i32)>,
}

struct Waiting {
    partition: Partition,
    our_id: Uuid,
    topic_number: u64,
    copy: PartitionCopy,
    imported_at: Duration,
    /// How many imports in a row were refused.
    refusals: u32,
    /// A broker closes the connection if a request exceeds its limit, which depends on its memory. So this halves with
    /// each suspect refusal, and grows slowly with each import.
    fetch_bytes: i32,
}

impl Workers {
    pub(super) fn new(bytes_per_second: Option<u64>) -> Workers {
        keep_freed_buffers();
        Workers { started: Instant::now(), bytes_per_second, state: Mutex::default(), changed: Condvar::new() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no worker panics")
    }

    /// From now on, exactly the importing ones of these topics are copied.
    pub(super) fn assign(&self, pairs: &[Pair]) {
        let (state, now) = (&mut *self.state(), self.started.elapsed());
        let mut before = std::mem::take(&mut state.topics);
        for (pair, (kafka, here)) in pairs.iter().filter_map(|pair| Some((pair, pair.importing()?))) {
            let mut topic = before.remove(&here.id).unwrap_or_else(|| {
                state.added += 1;
                let (name, number) = (pair.name.clone(), state.added);
                Topic { name, partitions: Vec::new(), kafka_id: kafka.id, delete_retention_ms: None, number }
            });
            topic.delete_retention_ms = pair.delete_retention_ms();
            if topic.partitions.len() < here.partitions as usize {
                for (partition, copy) in Copies::of(pair).each.into_iter().skip(topic.partitions.len()) {
                    topic.partitions.push(Progress::of(&copy, None));
                    let waiting = Waiting {
                        partition,
                        our_id: here.id,
                        topic_number: topic.number,
                        copy,
                        imported_at: now,
                        refusals: 0,
                        fetch_bytes: FETCH_BYTES_MAX,
                    };
                    state.queue.entry(Turn { due: now, leaders: [None; 2], alone: None }).or_default().push(waiting);
                }
            }
            state.topics.insert(here.id, topic);
        }
        self.changed.notify_all();
    }

    pub(super) fn end(&self) {
        self.state().is_over = true;
        self.changed.notify_all();
    }

    /// The life of one worker.
    pub(super) fn work(&self, mut clusters: Clusters) {
        while let Some((waiting, mut copies)) = self.take_turn() {
            let began = self.started.elapsed();
            let fetch_bytes = waiting.iter().map(|it| it.fetch_bytes).min().unwrap_or(FETCH_BYTES_MAX);
            let round = copies.step(&mut clusters, true, fetch_bytes);
            self.give_back(waiting, copies, round, began, &clusters);
        }
    }

    fn take_turn(&self) -> Option<(Vec<Waiting>, Copies)> {
        let mut state = self.state();
        loop {
            let due = state.queue.keys().next().map_or(Duration::MAX, |turn| turn.due.max(state.paused_until));
            match due.saturating_sub(self.started.elapsed()) {
                _ if state.is_over => return None,
                Duration::ZERO => return Some(state.take_first()),
                wait => state = self.changed.wait_timeout(state, wait.min(IDLE_POLL)).expect("no worker panics").0,
            }
        }
    }

    fn give_back(&self, all: Vec<Waiting>, mut copies: Copies, round: Round, began: Duration, clusters: &Clusters) {
        let (state, now) = (&mut *self.state(), self.started.elapsed());
        let bytes = round.imported.values().sum::<usize>() as u64;
        state.imported_bytes += bytes;
        if let Some(rate) = self.bytes_per_second {
            let bytes = bytes + round.dropped.values().sum::<usize>() as u64;
            state.paused_until = state.paused_until.max(began) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        }
        state.notices.extend(round.missed.iter().map(|(partition, missed)| {
            let (first, last) = (missed.start, missed.end - 1);
            format!("{partition}: Kafka has deleted offsets {first} to {last} before they were copied")
        }));
        for mut waiting in all {
            let partition = &waiting.partition.clone();
            let Some(topic) = waiting.topic(&mut state.topics) else { continue };
            waiting.copy = copies.each.remove(partition).expect("it has had its turn");
            let (stop, bytes) = (round.stops.get(partition), round.imported.get(partition));
            let mut progress = Progress::of(&waiting.copy, stop.cloned());
            let was_refused = topic.partitions[partition.index as usize].is_refused;
            progress.is_refused =
                round.refused.contains_key(partition) || (was_refused && bytes.is_none() && !progress.is_complete);
            let refused_bytes = round.dropped.get(partition).filter(|_| !round.failures.is_empty());
            if bytes.is_some() {
                waiting.on_imported(now);
            } else if let Some(bytes) = refused_bytes {
                state.notices.extend(waiting.on_refused(*bytes));
            }
            // Other partitions may have taken the room in the response.
            let has_work = !progress.is_complete && !round.advanced.is_empty();
            let due = match stop {
                Some(stop) if stop.is_final() => Duration::MAX,
                Some(Stop::Silent(_)) => now + IDLE_POLL.max(now - began),
                Some(_) => now + STOPPED_POLL,
                None if refused_bytes.is_some() => next_multiple(now, POLL * (1 << waiting.refusals)),
                None if has_work => now,
                None if now - waiting.imported_at < IDLE_AFTER && round.failures.is_empty() => next_multiple(now, POLL),
                None => next_multiple(now, IDLE_POLL),
            };
            if progress.is_complete && next_multiple(began, LOCATE_INTERVAL) <= due {
                waiting.copy.doubt_copy();
            }
            let has_backlog = has_work && bytes.is_some_and(|bytes| *bytes >= waiting.fetch_bytes as usize / 4);
            let is_alone = has_backlog
                || waiting.copy.silent_ms() >= Some(SILENCE_MS_SUSPECT)
                || waiting.refusals >= REFUSALS_SUSPECT;
            let leaders = [&clusters.kafka, &clusters.here].map(|cluster| cluster.leader(partition));
            let turn = Turn { due, leaders, alone: is_alone.then_some((waiting.our_id, partition.index)) };
            topic.partitions[partition.index as usize] = progress;
            state.queue.entry(turn).or_default().push(waiting);
        }
        state.failures.extend(round.failures);
        self.changed.notify_all();
    }
}

impl State {
    fn take_first(&mut self) -> (Vec<Waiting>, Copies) {
        let mut first = self.queue.first_entry().expect("a turn is due");
        let mut all = match first.get().len().checked_sub(PARTITIONS_PER_TURN) {
            Some(rest @ 1..) => first.get_mut().split_off(rest),
            _ => first.remove(),
        };
        let mut copies = Copies::default();
        all.retain(|waiting| {
            let Some(topic) = waiting.topic(&mut self.topics) else { return false };
            if !copies.our_ids.contains_key(&topic.name) {
                copies.our_ids.insert(topic.name.clone(), waiting.our_id);
                copies.kafka_ids.insert(topic.name.clone(), topic.kafka_id);
            }
            let mut copy = waiting.copy.clone();
            copy.on_delete_retention(topic.delete_retention_ms);
            copies.each.insert(waiting.partition.clone(), copy);
            true
        });
        (all, copies)
    }
}

impl Waiting {
    fn on_imported(&mut self, now: Duration) {
        (self.imported_at, self.refusals) = (now, 0);
        self.fetch_bytes = FETCH_BYTES_MAX.min(self.fetch_bytes + self.fetch_bytes / 64);
    }

    /// Returns a notice if a single batch may be too large.
    fn on_refused(&mut self, bytes: usize) -> Option<String> {
        let is_one_batch = bytes > self.fetch_bytes as usize;
        self.refusals = DOUBLINGS_MAX.min(self.refusals + 1);
        if self.refusals < REFUSALS_SUSPECT {
            return None;
        }
        self.fetch_bytes = FETCH_BYTES_MIN.max(self.fetch_bytes / 2);
        (is_one_batch && bytes > BATCH_BYTES_USUAL).then(|| {
            format!(
                "{}: a batch of {} may exceed the size of a produce request; see docs/reference/limits.md",
                self.partition,
                size(bytes as u64)
            )
        })
    }

    fn topic<'a>(&self, topics: &'a mut BTreeMap<Uuid, Topic>) -> Option<&'a mut Topic> {
        topics.get_mut(&self.our_id).filter(|topic| topic.number == self.topic_number)
    }
}

impl Progress {
    fn of(copy: &PartitionCopy, stop: Option<Stop>) -> Progress {
        let (lag, shorter_source) = (copy.lag(), copy.shorter_source());
        Progress {
            lag,
            is_complete: copy.is_complete(),
            is_refused: false,
            caught_up: copy.caught_up(),
            stop,
            shorter_source,
        }
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop.is_some() || self.shorter_source.is_some()
    }
}

/// Each turn frees the buffers that the next one needs. By default glibc returns them to the kernel, and their page
/// faults then take a third of the copier's CPU time. These are the highest values that glibc would choose by itself.
fn keep_freed_buffers() {
    #[cfg(target_env = "gnu")]
    // SAFETY: this only sets two numbers, under the allocator's lock.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 32 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 64 << 20);
    }
}

/// Partitions that rest become due together, and then share a request.
fn next_multiple(time: Duration, step: Duration) -> Duration {
    step * (time.as_millis() / step.as_millis() + 1) as u32
}
