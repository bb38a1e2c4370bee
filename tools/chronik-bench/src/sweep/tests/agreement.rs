//! Feeds the search and the headlines with random runs, stalls included. No answer may contradict a run.

use proptest::prelude::*;

use super::results;
use crate::figures::{Counts, Figures, Recorder};
use crate::load::Window;
use crate::sweep::search::RateSearch;
use crate::sweep::{FinishedRun, SearchResult, SweepCase, SweepResults, format_figure};

const MS: u64 = 1_000_000;
const WINDOW: Window = Window { start_ns: 0, from_ns: 500 * MS, until_ns: 1_500 * MS };
const P99_MS_MAX: f64 = 50.0;

/// The beginning and the length of a stall, in milliseconds.
type Stall = Option<(u64, u64)>;

fn stalls() -> impl Strategy<Value = Vec<Stall>> {
    prop::collection::vec(prop::option::weighted(0.25, (0..1_500_u64, 1..900_u64)), 1..40)
}

/// A run at `rate` against a broker that answers `capacity` records a second, in order.
fn run(like: &FinishedRun, rate: f64, capacity: f64, stall: Stall) -> FinishedRun {
    let stall = stall.map_or(0..0, |(from_ms, ms)| from_ms * MS..(from_ms + ms) * MS);
    let mut recorder = Recorder::new(WINDOW);
    let mut answered_ns = 0;
    for due_ns in (0..WINDOW.until_ns).step_by((1e9 / rate) as usize) {
        answered_ns = due_ns.max(answered_ns) + (1e9 / capacity) as u64;
        if stall.contains(&answered_ns) {
            answered_ns = stall.end;
        }
        recorder.on_answer(due_ns, answered_ns, Counts { messages: 1, bytes: 100 });
    }
    let figures = Figures::new(&recorder, 1.0).without_surplus(Some(rate));
    FinishedRun { offered_per_s: Some(rate), figures, ..like.clone() }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn no_answer_of_a_search_contradicts_a_step(capacity in 150.0..900.0, stalls in stalls()) {
        let like = FinishedRun { max_p99_ms: Some(P99_MS_MAX), ..results("--target a=x:1 --rate 1").runs.remove(0) };
        let mut search = RateSearch::new(Some(300.0), std::time::Duration::from_secs(1));
        let mut stalls = stalls.into_iter();
        let mut steps = Vec::new();
        while let Some(rate) = search.next_rate() {
            let step = run(&like, rate, capacity, stalls.next().flatten());
            prop_assert!(step.figures.msgs_per_s <= rate && step.figures.mb_per_s <= rate * 100.001 / 1e6);
            search.record_step(rate, step.troubles().is_empty());
            steps.push(step);
            prop_assert!(steps.len() < 100);

            let answer = SearchResult::new(&SweepCase::default(), P99_MS_MAX, &search, &steps);
            let passed = Vec::from_iter(steps.iter().filter(|it| it.troubles().is_empty()).map(|it| it.offered_per_s));
            let has_higher = passed.iter().any(|rate| *rate > answer.rate);
            prop_assert_eq!(answer.headline().contains("reliably"), has_higher);
            if answer.rate.is_some() {
                let passes = passed.iter().filter(|rate| **rate == answer.rate).count();
                prop_assert!(passes > usize::from(answer.is_complete));
                prop_assert!(answer.p99_ms.is_some_and(|ms| ms <= P99_MS_MAX));
                prop_assert!(!answer.is_complete || answer.failed_rate <= answer.rate.map(|rate| rate * 1.05));
            }
        }
    }

    #[test]
    fn a_stall_never_makes_a_run_the_best(capacity in 2_000.0..9_000.0, stalls in stalls()) {
        let seeds = Vec::from_iter((0..stalls.len()).map(|seed| seed.to_string())).join(",");
        let made_up = results(&format!("--target a=x:1 --rate 1000 --sweep seed={seeds}"));
        let runs = made_up.runs.iter().zip(stalls).map(|(like, stall)| run(like, 1_000.0, capacity, stall)).collect();
        let results = SweepResults { runs, ..made_up };
        let headline = results.headlines().remove(0);
        let (best, text) = (headline.best, headline.text());
        prop_assert!(best.figures.msgs_per_s <= 1_000.0 && !text.contains("fastest"), "{text}");
        prop_assert!(text.contains(&format!("a p99 of {} ms", format_figure(best.figures.p99_ms.unwrap()))), "{text}");
        for other in results.runs.iter().filter(|it| it.troubles().is_empty()) {
            prop_assert!(best.troubles().is_empty() && best.figures.p99_ms <= other.figures.p99_ms);
        }
    }
}

#[test]
fn the_headline_is_the_median_run_of_the_highest_rate_that_was_kept() {
    let mut results = results("--target a=x:1 --sweep rate=100,200,400 --repeat 3");
    for (run, p99_ms) in results.runs.iter_mut().zip([1.0, 9.0, 1.0, 1.0, 2.0, 1.0, 1.0, 5.0, 1.0]) {
        run.figures.p99_ms = Some(p99_ms);
        run.figures.messages = run.figures.messages.min(300);
    }
    let headline = results.headlines().remove(0);
    assert_eq!(headline.text(), "--rate=200 on a: a p99 of 5.00 ms at 200 records/s, the highest rate that was kept");
    assert_eq!(headline.next_higher.and_then(|run| run.offered_per_s), Some(400.0));
}

#[test]
fn neither_smaller_records_nor_a_failed_repeat_head_the_page() {
    let mut results = results("--target a=x:1 --rate 200kB --sweep message-size=100,500,1000 --repeat 3");
    for (run, p99_ms) in results.runs.iter_mut().zip([30.0, 1.0, 8.0].into_iter().cycle()) {
        run.figures.p99_ms = Some(p99_ms);
    }
    results.runs[1].figures.unsent = 1;
    assert!(results.headlines()[0].text().starts_with("--message-size=1000 on a: a p99 of 8.00 ms"));
}

#[test]
fn a_rate_in_bytes_is_compared_with_one_in_records_by_its_records() {
    let mut results = results("--target a=x:1 --message-size 1000 --sweep rate=500,20kB");
    results.runs[0].offered_per_s = Some(500.0);
    results.runs[1].offered_per_s = Some(20.0);
    assert!(results.headlines()[0].text().starts_with("--rate=500 on a"));
}
