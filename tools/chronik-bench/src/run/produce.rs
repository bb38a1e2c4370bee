//! A run with producers: alone, or beside consumers that follow them (`end_to_end`) or read a backlog (`backlog`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::Result;

use super::consume::BacklogReaders;
use super::end_to_end::Receivers;
use super::progress::ProgressLine;
use super::{backlog, elapsed_s, joined};
use crate::audit::{Ledger, read_back};
use crate::bottleneck::{Observer, StoppedObserver};
use crate::client::{Plan, Sender, SenderOutcome};
use crate::clock::now_ns;
use crate::figures::{Figures, SharedRecorder, merged};
use crate::load::{Load, Window};
use crate::options::Mode;
use crate::topic::{self, OffsetKind};
use crate::traffic::Traffic;

pub(super) fn run(plan: &Arc<Plan>) -> Result<Figures> {
    let options = &plan.options;
    let backlog = options.backlog.map(|bytes| backlog::write(plan, bytes)).transpose()?;
    let start_offsets = match options.carries_identity() {
        true => topic::offsets(options, &plan.topics, OffsetKind::End)?,
        false => Vec::new(),
    };
    let mut receivers = (options.mode == Mode::EndToEnd).then(|| Receivers::start(plan, &start_offsets)).transpose()?;
    let senders = (0..options.threads).map(|thread| Sender::connect(plan, thread)).collect::<Result<_>>()?;
    let (mut figures, ledger, observed) = run_clients(plan, senders, receivers.as_ref(), backlog)?;
    figures.traffic = Some(figures.traffic.into_iter().chain(receivers.as_mut().map(Receivers::stop)).sum());
    if options.audit {
        eprintln!("chronik-bench: audit: reading everything back");
        figures.audit = Some(read_back::audit(plan, ledger, &start_offsets)?);
    }
    Ok(observed.add_verdict(options, figures))
}

/// Starts the run's warm-up and measured time, and runs the producers and any consumers until they have finished.
/// Returns the figures, the acknowledgements for the audit, and the observations from which the bottleneck is judged.
fn run_clients(
    plan: &Plan,
    senders: Vec<Sender>,
    receivers: Option<&Receivers>,
    backlog: Option<BacklogReaders>,
) -> Result<(Figures, Ledger, StoppedObserver)> {
    let window = Window::new(&plan.options, now_ns());
    let acknowledged = Vec::from_iter(senders.iter().map(|_| SharedRecorder::new(window)));
    let received = receivers.map(|receivers| receivers.start_recording(window));
    let observer = Observer::start(&plan.options, &plan.topics, window);
    let is_load_over = AtomicBool::new(false);
    let (sent, backlog, client_cpu_s) = thread::scope(|scope| {
        let progress = ProgressLine::new(plan, window, received.unwrap_or(&acknowledged).to_vec()).start(scope);
        let backlog = backlog.map(|readers| scope.spawn(|| backlog::read(readers, window, &is_load_over)));
        let sent = send_and_await_receipt(plan, senders, window, &acknowledged, receivers);
        is_load_over.store(true, Ordering::Relaxed);
        let client_cpu_s = progress.stop();
        (sent, backlog.map(|thread| joined(thread)?).transpose(), client_cpu_s)
    });
    let SenderOutcome { ledger, mut traffic, stopped_ns } = sent?;
    let figures_of = |recorders| {
        let sum = merged(recorders, window);
        Figures::new(&sum, elapsed_s(&sum, window, stopped_ns))
    };
    let mut figures = figures_of(&acknowledged);
    if let Some(received) = received {
        figures = figures_of(received).per_group(plan.options.groups.unwrap_or(1)).with_producer_figures(figures);
    }
    if let Some(of_backlog) = backlog? {
        figures.add_failures(&of_backlog);
        figures.backlog = of_backlog.backlog;
        traffic.add(&of_backlog.traffic.unwrap_or_default());
    }
    Ok((Figures { client_cpu_s, traffic: Some(traffic), ..figures }, ledger, observer.stop()))
}

/// Runs each sender on a thread. In an end-to-end run, then waits until the consumers have received every record that
/// the brokers have acknowledged.
fn send_and_await_receipt(
    plan: &Plan,
    senders: Vec<Sender>,
    window: Window,
    recorders: &[SharedRecorder],
    receivers: Option<&Receivers>,
) -> Result<SenderOutcome> {
    let mut all = SenderOutcome { ledger: Ledger::default(), traffic: Traffic::default(), stopped_ns: 0 };
    thread::scope(|scope| {
        let threads = (0..).zip(senders).zip(recorders).map(|((index, sender), recorder)| {
            let load = Load::new(&plan.options, window, index);
            let thread = thread::Builder::new().name("producer".to_owned());
            thread.spawn_scoped(scope, move || sender.run(load, window, recorder))
        });
        for thread in Vec::from_iter(threads) {
            let SenderOutcome { ledger, traffic, stopped_ns } = joined(thread?)??;
            all.ledger.add(ledger);
            all.traffic.add(&traffic);
            all.stopped_ns = all.stopped_ns.max(stopped_ns);
        }
        anyhow::Ok(())
    })?;
    let acknowledged = merged(recorders, window).all_counts;
    all.traffic.value_bytes = acknowledged.bytes;
    let missing = receivers.map_or(Ok(0), |receivers| receivers.await_records(acknowledged.messages))?;
    if missing > 0 {
        recorders[0].lock().on_failure("NotReceived", missing);
    }
    Ok(all)
}
