//! Connects the state machine of consumer groups to the shard's runtime for coordinators.

mod budgets;
mod metrics;
mod topics;
mod transactional;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use groups::{Effects, Error, Groups, Memory, Notice, Now, Rebalances, Removal, Response, WriteId};
use mesh::message::{CoordinateGroup, GroupStatuses};
use metadata::controller::offsets_topic;
use metadata::image::{Image, Topic};
use model::transaction::Marker;
use model::{LeaderEpoch, ProducerId};

use super::machine::{Event, Machine};
use super::{Coordinator, Coordinators, shortened};
use crate::context::Context;

pub(crate) use self::metrics::Published;

pub(crate) type GroupCoordinators = Coordinators<Groups>;

#[derive(Default)]
pub(crate) struct Shared {
    /// The sum of the coordinators' memory.
    memory_used: Cell<Memory>,
    memory_limit: Cell<Memory>,
    /// The groups as the admin thread gets them.
    shown: RefCell<GroupStatuses>,
}

impl Machine for Groups {
    type Response = Response;
    type Error = Error;
    type Action = Notice;
    type Call = CoordinateGroup;
    type Shared = Shared;
    type Counts = (Memory, Rebalances);
    const NAME: &str = "consumer groups";
    const LOADING: Error = Error::CoordinatorLoadInProgress;
    const HAS_PRODUCERS: bool = true;

    fn topic(image: &Image) -> Option<&Arc<Topic>> {
        offsets_topic(image)
    }

    fn create(cx: &Rc<Context>, _: LeaderEpoch) -> Groups {
        let settings = groups::Settings { injected: cx.config.injected, ..cx.running(&cx.image()).broker().groups() };
        Groups::new(settings, cx.clone())
    }

    fn has_bounded(&self, write: WriteId) -> bool {
        Groups::has_bounded(self, write)
    }

    fn apply(&mut self, offset: i64, transaction: Option<ProducerId>, key: &[u8], value: Option<&[u8]>) -> bool {
        match transaction {
            Some(producer) => self.replay_pending(offset, producer, key, value).is_ok(),
            None => self.replay(offset, key, value).is_ok(),
        }
    }

    fn apply_marker(&mut self, offset: i64, marker: &Marker) {
        self.replay_marker(offset, marker);
    }

    fn on(&mut self, event: Event, now: Now, effects: &mut Effects) {
        match event {
            Event::HighWatermark(offset) => self.on_high_watermark(offset),
            Event::Loaded => self.on_loaded(now, effects),
            Event::Timer => self.on_timer(now, effects),
            Event::Refused(id, error) => self.on_refused(id, error, now, effects),
            Event::Replicated(id) => self.on_replicated(id, now, effects),
            Event::NotReplicated(id, error) => self.on_not_replicated(id, error, now, effects),
            Event::Unload => self.unload(effects),
        }
    }

    fn next_deadline(&self) -> Option<u64> {
        Groups::next_deadline(self)
    }

    fn on_leaderships(all: &GroupCoordinators, led: usize) {
        all.limit_groups(led);
    }

    fn prepare(&mut self, all: &GroupCoordinators) {
        self.allow(all.allowance());
    }

    fn finish(all: &Rc<GroupCoordinators>, coordinator: &Rc<Coordinator<Groups>>, notices: Vec<Notice>) {
        let mut removals = Vec::new();
        for notice in notices {
            match notice {
                Notice::Removal(removal) => removals.push(removal),
                Notice::OverBudget { group_id, budget } => all.on_group_refused(&group_id, budget),
            }
        }
        report(&removals);
        let groups = &coordinator.state.borrow().machine;
        let (memory, rebalances) = coordinator.counted.replace((groups.memory(), groups.rebalances()));
        all.shared.memory_used.update(|used| used + groups.memory() - memory);
        let (metrics, more) = (&all.cx.metrics, groups.rebalances().since(rebalances));
        metrics.rebalances_started.add(more.started);
        metrics.rebalances_completed.add(more.completed);
        metrics.rebalances_failed.add(more.failed);
    }
}

impl GroupCoordinators {
    /// The settings in force may have changed.
    pub(crate) fn on_settings(&self) {
        let minutes = self.cx.running(&self.cx.image()).broker().offsets_retention_minutes;
        self.all().iter().for_each(|coordinator| coordinator.state.borrow_mut().machine.retain_offsets_for(minutes));
    }
}

/// Logs why groups rebalance. The number of lines is limited, because all clients of a partition's groups may be lost
/// at once. Names come from clients, so they are quoted, and shortened if they are long.
fn report(removals: &[Removal]) {
    const GROUPS_MAX: usize = 10;
    const MEMBERS_MAX: usize = 5;
    for Removal { group_id, missed, member_ids } in removals.iter().take(GROUPS_MAX) {
        let named: Vec<_> = member_ids.iter().take(MEMBERS_MAX).map(|id| shortened(id)).collect();
        let others = match member_ids.len() - named.len() {
            0 => String::new(),
            others => format!(" and {others} more"),
        };
        tracing::info!("group {:?}: members removed, {missed}: {named:?}{others}", shortened(group_id));
    }
    if removals.len() > GROUPS_MAX {
        tracing::info!("{} more groups removed members", removals.len() - GROUPS_MAX);
    }
}
