//! Adds up the runs of several load generators.
//!
//! Invariants: percentiles come from the sum of the histograms. Timelines are aligned by the machines' clocks. The sum
//!   names a bottleneck only if all generators name the same one.

use super::GeneratorRun;
use crate::audit::Audit;
use crate::bottleneck::Verdict;
use crate::figures::{Figures, Timeline};
use crate::sweep::FinishedRun;
use crate::traffic::BacklogFigures;

const GENERATORS_LABEL: &str = "load generators (the settings are those of each)";

pub(super) fn sum(parts: &[GeneratorRun]) -> FinishedRun {
    let mut sum = parts[0].run.clone();
    for GeneratorRun { run, .. } in &parts[1..] {
        add_figures(&mut sum.figures, &run.figures);
        sum.offered_per_s = sum.offered_per_s.zip(run.offered_per_s).map(|(one, other)| one + other);
        sum.setting_labels
            .retain(|setting| run.setting_labels.contains(setting) && !setting.ends_with(GENERATORS_LABEL));
        sum.generators.extend_from_slice(&run.generators);
        sum.merge_warnings.extend_from_slice(&run.merge_warnings);
    }
    sum.setting_labels.insert(0, format!("{} {GENERATORS_LABEL}", sum.generators.len()));
    sum.figures.timeline = sum_timelines(parts);
    sum.figures.bottleneck = merge_verdicts(parts);
    FinishedRun { figures: sum.figures.with_percentiles(), ..sum }
}

fn add_figures(sum: &mut Figures, other: &Figures) {
    sum.add_failures(other);
    sum.messages += other.messages;
    sum.msgs_per_s += other.msgs_per_s;
    sum.mb_per_s += other.mb_per_s;
    if sum.msgs_per_s > 0.0 {
        // The runs may differ in length. The merged length is chosen so that the rate still equals the count divided by
        // the time.
        sum.elapsed_s = sum.messages as f64 / sum.msgs_per_s;
    }
    sum.client_cpu_s += other.client_cpu_s;
    // The generators of one run see the same changes.
    sum.changes = sum.changes.max(other.changes);
    sum.pauses.extend_from_slice(&other.pauses);
    sum.histograms.latency.add(&other.histograms.latency);
    sum.histograms.send_late.add(&other.histograms.send_late);
    sum.histograms.ack.add(&other.histograms.ack);
    sum.histograms.probe.add(&other.histograms.probe);
    if let Some(traffic) = &other.traffic {
        sum.traffic.get_or_insert_default().add(traffic);
    }
    if let Some(backlog) = &other.backlog {
        add_backlog(sum.backlog.get_or_insert_default(), backlog);
    }
    if let Some(audit) = &other.audit {
        add_audit(sum.audit.get_or_insert_default(), audit);
    }
}

fn add_backlog(sum: &mut BacklogFigures, other: &BacklogFigures) {
    let mb = sum.mb_per_s * sum.elapsed_s + other.mb_per_s * other.elapsed_s;
    sum.records += other.records;
    sum.records_read += other.records_read;
    sum.elapsed_s = sum.elapsed_s.max(other.elapsed_s);
    sum.mb_per_s = if sum.elapsed_s > 0.0 { mb / sum.elapsed_s } else { 0.0 };
}

fn add_audit(sum: &mut Audit, other: &Audit) {
    *sum = Audit {
        acknowledged: sum.acknowledged + other.acknowledged,
        read: sum.read + other.read,
        missing: sum.missing + other.missing,
        replaced: sum.replaced + other.replaced,
        corrupted: sum.corrupted + other.corrupted,
        duplicated: sum.duplicated + other.duplicated,
        offsets_given_twice: sum.offsets_given_twice + other.offsets_given_twice,
        reordered: sum.reordered + other.reordered,
        misplaced: sum.misplaced + other.misplaced,
        gaps: sum.gaps + other.gaps,
        unacknowledged: sum.unacknowledged + other.unacknowledged,
        foreign: sum.foreign + other.foreign,
        unread_partitions: sum.unread_partitions + other.unread_partitions,
    };
}

/// Adds up the timelines of the runs. The sum starts when the first load generator started, and its warm-up ends when
/// the last one began to measure.
fn sum_timelines(parts: &[GeneratorRun]) -> Timeline {
    let timelines = || parts.iter().map(|part| &part.run.figures.timeline);
    let start_unix_ms = timelines().map(|timeline| timeline.start_unix_ms).min().unwrap_or(0);
    let mut sum = Timeline { start_unix_ms, ..Timeline::default() };
    for timeline in timelines() {
        let start_delay_s = timeline.start_unix_ms.abs_diff(start_unix_ms) as f64 / 1e3;
        sum.warm_up_s = sum.warm_up_s.max(start_delay_s + timeline.warm_up_s);
        sum.add(timeline, start_delay_s);
    }
    sum
}

fn merge_verdicts(parts: &[GeneratorRun]) -> Option<Verdict> {
    let verdicts = || parts.iter().filter_map(|part| Some((part.file, part.run.figures.bottleneck.as_ref()?)));
    let (_, first) = verdicts().next()?;
    // The load generators agree only if their verdicts have the same headline. Comparing `cause` is not enough: two
    // verdicts may name the same cause on different brokers, and `cause` is `None` both for a run that reached its rate
    // and for one that had faults.
    let is_agreed = verdicts().filter(|(_, verdict)| verdict.headline == first.headline).count() == parts.len();
    let mut sum = match is_agreed {
        true => Verdict { cause: first.cause, headline: first.headline.clone(), ..Verdict::default() },
        false => {
            Verdict { headline: "The load generators disagree about the bottleneck.".to_owned(), ..Verdict::default() }
        }
    };
    for (file, verdict) in verdicts() {
        let attributed = |sentence: &String| format!("{file}: {sentence}");
        sum.evidence.extend((verdict.headline != sum.headline).then(|| attributed(&verdict.headline)));
        sum.evidence.extend(verdict.evidence.iter().map(attributed));
        sum.unknown.extend(verdict.unknown.iter().map(attributed));
    }
    Some(sum)
}
