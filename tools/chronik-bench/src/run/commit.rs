//! Commits offsets of groups with one member each. The groups take turns, and each outstanding commit has a connection
//! of its own.
//!
//! Invariants: every member has its assignment before the clock starts. If a coordinator fails, the commit is retried
//!   on the new coordinator, and its latency still counts from its due time. Nothing else is sent during the retry.
//! Why one request at a time on a connection: consumers do the same, and some brokers handle one request after the
//!   other on each connection.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use kafka_client::group::Member;
use kafka_client::wire::Wire;
use kafka_protocol::ResponseError;

use super::elapsed_s;
use super::progress::ProgressLine;
use crate::bottleneck::Observer;
use crate::client::Plan;
use crate::clock::{nanoseconds, now_ns};
use crate::figures::{Counts, Figures, SharedRecorder, merged};
use crate::group::{self, Connections, Coordinators, SESSION_TIMEOUT_MS_MAX};
use crate::load::{Load, Step, Window};
use crate::sys;
use crate::topic::Topics;

/// Maximum time to wait for responses before checking again whether a commit is due.
const WAIT_NS_MAX: u64 = 20_000_000;
const RETRY: Duration = Duration::from_millis(5);

/// A group with one member, and its coordinator's address.
struct Group {
    member: Member,
    coordinator: String,
}

/// A set of connections that carries at most one outstanding commit.
struct CommitSlot {
    connections: Connections,
    /// The address of the coordinator to which this slot sent its last commit. The response must be read from there,
    /// even if another slot has since found a new coordinator for the group.
    last_coordinator: String,
    pending: Option<PendingCommit>,
}

#[derive(Clone, Copy)]
struct PendingCommit {
    group_index: usize,
    due_ns: u64,
}

/// The response to a commit: the first error, if there is one. `Err` if the coordinator does not answer.
type CommitOutcome = Result<Option<ResponseError>>;

struct Committers<'a> {
    plan: &'a Plan,
    groups: Vec<Group>,
    slots: Vec<CommitSlot>,
    /// Indexes of the slots without an outstanding commit.
    idle: Vec<usize>,
    coordinators: Coordinators,
}

/// Commits offsets until the configured duration or number of commits is reached.
pub(crate) fn run(plan: &Plan) -> Result<Figures> {
    let mut committers = Committers::join(plan)?;
    let window = Window::new(&plan.options, now_ns());
    let recorder = SharedRecorder::new(window);
    let observer = Observer::start(&plan.options, &plan.topics, window);
    let progress = ProgressLine::new(plan, window, vec![recorder.clone()]);
    let (stopped_ns, client_cpu_s) = thread::scope(|scope| {
        let progress = progress.start(scope);
        let stopped_ns = committers.commit(window, &recorder);
        (stopped_ns, progress.stop())
    });
    let sum = merged(&[recorder], window);
    let figures = Figures { client_cpu_s, ..Figures::new(&sum, elapsed_s(&sum, window, stopped_ns?)) };
    Ok(observer.stop().add_verdict(&plan.options, figures))
}

impl CommitSlot {
    fn send(&mut self, topic: &Topics, group: &Group, due_ns: u64) -> Result<()> {
        self.last_coordinator.clone_from(&group.coordinator);
        let wire = self.connections.to(&group.coordinator)?;
        group::send_commit(&group.member, wire, topic, (due_ns / 1_000_000) as i64)
    }

    fn receive(&mut self) -> CommitOutcome {
        group::receive_commit(self.connections.to(&self.last_coordinator)?)
    }
}

impl<'a> Committers<'a> {
    /// Creates the groups, each with one member. The members join concurrently, one per slot.
    fn join(plan: &'a Plan) -> Result<Self> {
        let options = &plan.options;
        let mut coordinators = Coordinators::connect(options)?;
        let group = |number| {
            let member = Member::new(&format!("{}-{:x}-{number}", options.topic, plan.run));
            let coordinator = coordinators.find(&member)?;
            Ok(Group { member, coordinator })
        };
        let mut groups = (0..options.groups()).map(group).collect::<Result<Vec<_>>>()?;
        let mut slots: Vec<CommitSlot> = (0..options.concurrency())
            .map(|_| CommitSlot {
                connections: Connections::new(options),
                last_coordinator: String::new(),
                pending: None,
            })
            .collect();
        for some in groups.chunks_mut(slots.len()) {
            let mut each = |act: fn(&mut Member, &mut Wire, &Topics) -> Result<()>| {
                let mut pairs = some.iter_mut().zip(&mut slots);
                pairs.try_for_each(|(group, slot)| {
                    act(&mut group.member, slot.connections.to(&group.coordinator)?, &plan.topics)
                })
            };
            each(|member, wire, topic| group::send_join(member, wire, topic, SESSION_TIMEOUT_MS_MAX))?;
            each(group::send_sync_when_joined)?;
            each(|_, wire, _| group::receive_sync(wire).map(drop))?;
        }
        let idle = (0..slots.len()).collect();
        Ok(Self { plan, groups, slots, idle, coordinators })
    }

    /// Runs the load. Returns the time at which the last commit was sent.
    fn commit(&mut self, window: Window, recorder: &SharedRecorder) -> Result<u64> {
        let mut load = Load::new(&self.plan.options, window, 0);
        let mut next = 0;
        let mut stopped_ns = None;
        loop {
            self.plan.check_may_wait(recorder)?;
            let now_ns = now_ns();
            let outstanding = self.slots.len() - self.idle.len();
            match load.step(now_ns, outstanding as u64, 1) {
                Step::Send { due_ns } => {
                    self.send(next, due_ns, recorder)?;
                    next = (next + 1) % self.groups.len();
                    continue;
                }
                Step::AwaitAnswer | Step::AwaitTime(_) => {}
                Step::Done => {
                    let stopped_ns = *stopped_ns.get_or_insert(now_ns);
                    if outstanding == 0 {
                        return Ok(stopped_ns);
                    }
                }
            }
            self.receive(recorder)?;
        }
    }

    fn send(&mut self, group: usize, due_ns: u64, recorder: &SharedRecorder) -> Result<()> {
        let place = self.idle.pop().context("there are as many lanes as commits outstanding")?;
        match self.slots[place].send(&self.plan.topics, &self.groups[group], due_ns) {
            Ok(()) => {
                self.slots[place].pending = Some(PendingCommit { group_index: group, due_ns });
                Ok(())
            }
            Err(error) => self.finish(place, group, due_ns, Err(error), recorder),
        }
    }

    /// Waits for responses, and handles all that have come.
    fn receive(&mut self, recorder: &SharedRecorder) -> Result<()> {
        let slots = self.slots.iter().enumerate();
        let waiting: Vec<(usize, PendingCommit)> =
            slots.filter_map(|(place, slot)| Some((place, slot.pending?))).collect();
        let interests = waiting.iter().map(|(place, _)| {
            let slot = &self.slots[*place];
            sys::interest(slot.connections.socket(&slot.last_coordinator), false)
        });
        let sockets = sys::wait(interests.collect(), WAIT_NS_MAX).context("cannot wait for responses")?;
        for ((place, PendingCommit { group_index: group, due_ns }), ready) in waiting.into_iter().zip(sockets) {
            if ready.read {
                self.slots[place].pending = None;
                let outcome = self.slots[place].receive();
                self.finish(place, group, due_ns, outcome, recorder)?;
            } else if now_ns().saturating_sub(due_ns) > nanoseconds(self.plan.options.timeout) {
                self.give_up(place, group, recorder);
            }
        }
        Ok(())
    }

    /// Counts a commit as failed whose coordinator is silent. Another broker may coordinate the group by now.
    fn give_up(&mut self, place: usize, group: usize, recorder: &SharedRecorder) {
        let (slot, group) = (&mut self.slots[place], &mut self.groups[group]);
        slot.pending = None;
        slot.connections.close(&slot.last_coordinator);
        self.idle.push(place);
        recorder.lock().on_failure("NotAnswered", 1);
        if let Some(coordinator) = self.coordinators.find_again(&group.member) {
            group.coordinator = coordinator;
        }
    }

    /// Records the outcome of a commit. If the coordinator has failed or moved, first retries on the new coordinator.
    fn finish(
        &mut self,
        place: usize,
        group: usize,
        due_ns: u64,
        mut outcome: CommitOutcome,
        recorder: &SharedRecorder,
    ) -> Result<()> {
        let group = &mut self.groups[group];
        let slot = &mut self.slots[place];
        let options = &self.plan.options;
        self.idle.push(place);
        let until = Instant::now() + options.timeout;
        loop {
            match outcome {
                Ok(None) => {
                    recorder.lock().on_answer(due_ns, now_ns(), Counts { messages: 1, bytes: 0 });
                    return Ok(());
                }
                Ok(Some(error)) if !is_elsewhere(error) || Instant::now() > until => {
                    recorder.lock().on_failure(&error.to_string(), 1);
                    return Ok(());
                }
                Ok(Some(_)) => {}
                Err(error) if Instant::now() > until => return Err(error),
                Err(_) => slot.connections.close(&slot.last_coordinator),
            }
            thread::sleep(RETRY);
            crate::interrupt::check()?;
            if let Some(coordinator) = self.coordinators.find_again(&group.member) {
                group.coordinator = coordinator;
            }
            outcome = slot.send(&self.plan.topics, group, due_ns).and_then(|()| slot.receive());
        }
    }
}

/// Whether the group's coordinator has changed or is still loading, so that the commit must be repeated.
fn is_elsewhere(error: ResponseError) -> bool {
    use ResponseError::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(error, CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator)
}
