//! Rebalances one group again and again: measures the time from the last member's join until every member has its
//! assignment.
//!
//! Invariants: all members have joined and have their assignments before the clock starts; each has its own connection.
//! Why one thread: with a thread per member, the time to wake a hundred threads would count as broker latency.

use std::thread;

use anyhow::{Context, Result};
use kafka_client::group::Member;
use kafka_client::wire::Wire;

use super::elapsed_s;
use super::progress::ProgressLine;
use crate::bottleneck::Observer;
use crate::client::Plan;
use crate::client::connect;
use crate::clock::now_ns;
use crate::figures::{Counts, Figures, SharedRecorder, merged};
use crate::group::{self, Coordinators, SESSION_TIMEOUT_MS_MAX};
use crate::interrupt;
use crate::load::{Load, Step, Window};
use crate::topic::Topics;

/// Triggers rebalances until the configured duration or number of rebalances is reached.
pub(crate) fn run(plan: &Plan) -> Result<Figures> {
    let options = &plan.options;
    let group_id = format!("{}-{:x}", options.topic, plan.run);
    let coordinator = Coordinators::connect(options)?.find(&Member::new(&group_id))?;
    let mut members = Vec::new();
    for _ in 0..options.concurrency() {
        members.push((Member::new(&group_id), connect(&coordinator, &options.login())?));
        let newest = members.len() - 1;
        rebalance(&mut members, newest, &plan.topics)?;
    }
    let window = Window::new(options, now_ns());
    let recorder = SharedRecorder::new(window);
    let observer = Observer::start(&plan.options, &plan.topics, window);
    let progress = ProgressLine::new(plan, window, vec![recorder.clone()]);
    let (stopped_ns, client_cpu_s) = thread::scope(|scope| {
        let progress = progress.start(scope);
        let stopped_ns = rebalance_all(plan, &mut members, window, &recorder);
        (stopped_ns, progress.stop())
    });
    let sum = merged(&[recorder], window);
    let figures = Figures { client_cpu_s, ..Figures::new(&sum, elapsed_s(&sum, window, stopped_ns?)) };
    Ok(observer.stop().add_verdict(&plan.options, figures))
}

/// Runs the load. Returns the time at which the last rebalance ended.
fn rebalance_all(
    plan: &Plan,
    members: &mut [(Member, Wire)],
    window: Window,
    recorder: &SharedRecorder,
) -> Result<u64> {
    let mut load = Load::new(&plan.options, window, 0);
    while matches!(load.step(now_ns(), 0, 1), Step::Send { .. }) {
        // The first member is the group leader, so its rejoin forces all other members to rejoin.
        let last_join_ns = rebalance(members, 0, &plan.topics)?;
        recorder.lock().on_answer(last_join_ns, now_ns(), Counts { messages: 1, bytes: 0 });
    }
    Ok(now_ns())
}

/// Runs one rebalance, which the member at the index `initiator` begins. Returns the time at which the last member
/// joined.
fn rebalance(members: &mut [(Member, Wire)], initiator: usize, topic: &Topics) -> Result<u64> {
    interrupt::check()?;
    let (member, wire) = &mut members[initiator];
    let mut last_join_ns = now_ns();
    group::send_join(member, wire, topic, SESSION_TIMEOUT_MS_MAX)?;
    let mut others =
        members.iter_mut().enumerate().filter(|(place, _)| *place != initiator).map(|(_, it)| it).peekable();
    if let Some((member, wire)) = others.peek_mut() {
        // The other members must not join before the broker has seen the first join: it would answer them at once, with
        // the old assignments.
        while !group::must_rejoin(member, wire).context("a member that waits for a rebalance")? {}
    }
    for (member, wire) in others {
        last_join_ns = now_ns();
        group::send_join(member, wire, topic, SESSION_TIMEOUT_MS_MAX)?;
    }
    for (member, wire) in members.iter_mut() {
        group::send_sync_when_joined(member, wire, topic)?;
    }
    members.iter_mut().try_for_each(|(_, wire)| group::receive_sync(wire).map(drop))?;
    Ok(last_join_ns)
}
