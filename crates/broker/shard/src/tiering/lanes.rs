//! Queues and runs the steps that need the store.
//!
//! *Invariants*: a partition has one step at a time in each lane. The steps that are due take turns, and so do the
//! partitions.
//! *Why* lanes: a long sweep must not hold up the uploads, nor a slow upload the freeing of a disk.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use model::PartitionId;
use runtime::local::Pulse;
use tier::TierError;

use super::Tiering;
use super::job::{Failure, Job};
use crate::replicas::TierStep::{self, *};

/// The first lane has all steps that replace the manifest or the GC horizon, since each would outdate the others.
const LANES: [&[TierStep]; 3] =
    [&[CloseGap, Mend, Expire, Upload, Inherit, MoveHorizon], &[Evict], &[Sweep, FindLeftovers]];
const STEPS_PER_LANE: usize = 4;
const PAUSE_AFTER_FAILURE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Lanes([Lane; LANES.len()]);

#[derive(Default)]
struct Lane {
    queue: RefCell<VecDeque<PartitionId>>,
    /// The partitions that wait or run.
    busy: RefCell<BTreeSet<PartitionId>>,
    queued: Pulse,
}

impl Lanes {
    pub(super) fn queue(&self, job: &Job<'_>) {
        for (lane, steps) in self.0.iter().zip(LANES) {
            if steps.iter().any(|step| job.may_begin(*step)) && lane.busy.borrow_mut().insert(job.id) {
                lane.queue.borrow_mut().push_back(job.id);
                lane.queued.beat();
            }
        }
    }
}

impl Tiering {
    pub(super) fn start_lanes(self: &Rc<Self>) {
        (0..LANES.len() * STEPS_PER_LANE).for_each(|task| self.cx.rt.spawn(self.clone().run_lane(task % LANES.len())));
    }

    async fn run_lane(self: Rc<Self>, index: usize) {
        let lane = &self.lanes.0[index];
        while !self.cx.is_stopping() {
            let Some(id) = lane.queue.borrow_mut().pop_front() else {
                lane.queued.next().await;
                continue;
            };
            if Box::pin(self.take_turn(id, LANES[index])).await {
                lane.queue.borrow_mut().push_back(id);
            } else {
                lane.busy.borrow_mut().remove(&id);
            }
            self.cx.rt.yield_now().await;
        }
    }

    /// Runs each of the steps once, if it is due. Returns whether any has succeeded.
    async fn take_turn(&self, id: PartitionId, steps: &[TierStep]) -> bool {
        let mut has_succeeded = false;
        let mut current = Job::of(self, id, self.delayed_ms());
        for step in steps {
            let Some(job) = current.take_if(|job| job.may_begin(*step)) else { continue };
            match job.run(*step).await {
                Ok(()) => has_succeeded = true,
                // The other partitions would fail in the same way.
                Err(Failure::Tier(TierError::Store(_) | TierError::WrongStore { .. })) => {
                    self.cx.rt.sleep(self.intervals(1).min(PAUSE_AFTER_FAILURE_MAX)).await;
                }
                Err(_) => {}
            }
            current = Job::of(self, id, self.delayed_ms());
        }
        has_succeeded
    }
}
