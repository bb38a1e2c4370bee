//! Runs the balancer's planner on another thread, whenever the controller asks for a plan.
//!
//! *Which core*: metadata.
//! *Invariants*: one plan is made at a time. The log gets a line when the balancer finds work or trouble, not for
//! every plan.

use std::rc::Rc;
use std::time::Duration;

use metadata::controller::balancer::plan;

use super::Node;

/// How often the node checks whether a plan is due.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

impl Node {
    pub(super) async fn keep_planning(self: Rc<Node>) {
        let mut counts = [0; 3];
        loop {
            self.stats.on_plan(counts);
            // A single broker has nothing to balance, and no reason to wake up.
            self.state_changed.until(|| (self.stopping.get() || self.image().brokers().len() > 1).then_some(())).await;
            if self.stopping.get() {
                return;
            }
            self.rt.sleep(LOOK_INTERVAL).await;
            let asked = self.machine.borrow_mut().situation(self.rt.now());
            if let Some((term, situation)) = asked {
                let plan = self.rt.unblock(move || plan(&situation)).await;
                report(std::mem::replace(&mut counts, plan.counts()), counts);
                self.machine.borrow_mut().on_plan(term, plan, self.rt.now());
                self.work.beat();
            }
            if !self.is_controller() || self.image().brokers().len() == 1 {
                counts = [0; 3];
            }
        }
    }
}

fn report(before: [usize; 3], [moves, advised, stuck]: [usize; 3]) {
    if before[0] == 0 && moves > 0 {
        tracing::info!("the balancer moves {moves} partition(s): see `chronik balance plan`");
    }
    if before[1] == 0 && advised > 0 {
        tracing::info!("the balancer advises moving {advised} partition(s): see `chronik balance plan`");
    }
    if before[2] == 0 && stuck > 0 {
        tracing::warn!("{stuck} replica(s) must move, and cannot: `chronik balance plan` says why");
    }
}
