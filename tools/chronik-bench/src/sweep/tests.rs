//! Tests of a sweep's order and descriptions, and a whole sweep against librdkafka's mock clusters.

mod agreement;

use std::fs;

use rdkafka::mocking::MockCluster;
use serde_json::Value;

use super::*;
use crate::bottleneck::{Cause, Verdict};
use crate::figures::{Figures, Interval};

fn parse(line: &str) -> (Options, Vec<String>) {
    let arguments: Vec<String> = ["chronik-bench"].into_iter().chain(line.split_whitespace()).map(Into::into).collect();
    (Options::from_arguments(&arguments).unwrap(), arguments)
}

fn steps(options: &Options, arguments: &[String]) -> Result<Vec<Options>> {
    swept_combinations(options, arguments)?.iter().map(|point| options_with(options, arguments, point)).collect()
}

/// Returns made-up results for a command line with `--target`, as from brokers that keep any rate.
pub(crate) fn results(line: &str) -> SweepResults {
    let (options, arguments) = parse(line);
    let points = swept_combinations(&options, &arguments).unwrap();
    let run = |(step, cluster): (usize, usize)| {
        let swept = points[step % points.len()].clone();
        let options = Options { partitions: Some(4), ..options_with(&options, &arguments, &swept).unwrap() };
        let msgs_per_s = options.rate().unwrap_or(12_345.6);
        let mut figures = Figures {
            msgs_per_s,
            messages: msgs_per_s as u64,
            elapsed_s: 1.0,
            p50_ms: Some(0.25),
            p99_ms: Some(4.0),
            ..Figures::default()
        };
        figures.histograms.latency.record(250_000, 1000);
        let mut interval = Interval { msgs_per_s, ..Interval::default() };
        interval.add_latencies(&figures.histograms.latency);
        figures.timeline.intervals = vec![interval; 5];
        FinishedRun::new(SweepCase { target: Some(options.targets[cluster].name.clone()), swept }, &options, figures)
            .unwrap()
    };
    let runs =
        measuring_order(points.len() * usize::from(options.study.repeat), options.targets.len()).map(run).collect();
    let clusters = options.targets.into_iter().map(|target| Cluster { target, brokers: Some(3) }).collect();
    SweepResults { clusters, runs, ..SweepResults::default() }
}

#[test]
fn every_step_has_the_brokers_of_any_spelling_or_the_default() {
    let servers = |flags: &str| {
        let (options, arguments) = parse(&format!("{flags} --sweep rate=1"));
        steps(&options, &arguments).unwrap().remove(0).bootstrap_servers
    };
    assert_eq!(servers(""), "localhost:9092");
    assert_eq!(
        ["--bootstrap-server x:1", "--bootstrap-servers x:1", "--bootstrap-servers y:1 -b x:1"].map(servers),
        ["x:1"; 3]
    );
    assert_eq!(parse("--target a=x:1 --target b=y:1").0.targets.len(), 2);
}

#[test]
fn each_step_overrides_the_swept_flag_of_the_command_line() {
    let (options, arguments) = parse("-b x:1 --concurrency 3 --sweep concurrency=1,8 --svg a.svg");
    assert_eq!(steps(&options, &arguments).unwrap().iter().map(Options::concurrency).collect::<Vec<_>>(), [1, 8]);
}

#[test]
fn a_value_that_cannot_be_run_is_refused_before_the_first_run() {
    for wrong in [
        "concurrency=1,0",
        "concurrency=1,x",
        "no-such-flag=1",
        "probe=1",
        "repeat=1,2",
        "seed=1 --sweep seed=2",
        "seed=1 --sweep rate=1 --sweep acks=1",
        "rate=1 --max-p99 5ms",
        "records=1 --max-p99 5ms",
        "mode=consume --max-p99 5ms",
        "acks=all,1 --sweep idempotence=false,true",
    ] {
        let (options, arguments) = parse(&format!("-b x:1 --sweep {wrong}"));
        assert!(steps(&options, &arguments).is_err(), "{wrong}");
    }
}

#[test]
fn the_targets_take_turns_to_be_first() {
    assert_eq!(measuring_order(3, 2).collect::<Vec<_>>(), [(0, 0), (0, 1), (1, 1), (1, 0), (2, 0), (2, 1)]);
}

#[test]
fn the_setup_lists_what_all_runs_share() {
    let setup = |line: &str| results(&format!("--target a=x:1 {line}")).common_settings().join(", ");
    assert_eq!(
        setup("--sweep rate=10,20"),
        "produce, open loop, client librdkafka, 30 s a run, 4 partitions, 256 B, acks all, linger 0 ms"
    );
    let raw = setup("--client raw --records 5 --sweep acks=1,all");
    assert!(raw.contains("128 outstanding, client raw, 5 records a run") && !raw.contains("acks"), "{raw}");
    assert!(!setup("--client raw --sweep in-flight=1,2").contains("outstanding"));
    assert!(!setup("--mode consume --sweep threads=1,2").contains("acks"));
}

#[test]
fn a_missed_rate_and_failures_are_troubles() {
    let mut run = results("--target a=x:1 --sweep rate=1000").runs.remove(0);
    run.figures.messages = 990;
    assert!(run.troubles().is_empty());
    let errors = [("RequestTimedOut".to_owned(), 7)].into();
    run.figures = Figures { messages: 500, msgs_per_s: 500.0, unsent: 1200, errors, ..run.figures };
    assert_eq!(run.troubles(), ["missed the rate: reached 50 %", "1,200 never sent", "7 failed with RequestTimedOut"]);
}

#[test]
fn the_table_has_a_line_for_each_run() {
    for (targets, count) in [("--target a=x:1", 3), ("--target a=x:1 --target the-other=y:1", 5)] {
        let table = table::final_report(&results(&format!("{targets} --sweep concurrency=1,256")));
        let lines: Vec<&str> = table.lines().collect();
        assert_eq!(lines.len(), count);
        assert!(lines[2].contains("12,346") && lines[2].contains("0.250") && lines[2].contains(" - "));
        assert!(lines.iter().all(|line| line.len() == lines[0].len()), "{table}");
    }
}

#[test]
fn repeats_of_every_combination_have_their_spread() {
    let mut results = results("--target a=x:1 --sweep rate=100,200 --sweep acks=1,all --repeat 3");
    results.runs[1].figures.p99_ms = Some(90.0);
    let rows = results.repeats_table_rows().unwrap();
    assert_eq!((results.runs.len(), rows.len()), (12, 5));
    assert_eq!([&rows[2][0], &rows[2][4]], ["--rate=200 --acks=1 on a", "4.00 (4.00 to 90.0)"]);
}

#[test]
fn an_answer_has_the_nearest_bottleneck_above_it_that_names_a_cause() {
    let mut steps = results("--target a=x:1 --sweep rate=100,800,400,200").runs;
    let mut search = RateSearch::new(None, Duration::from_secs(1));
    for (step, cause) in steps.iter_mut().zip([Some(Cause::Quota), Some(Cause::OneShard), Some(Cause::Drive), None]) {
        step.max_p99_ms = Some(150.0);
        step.figures.p99_ms = step.offered_per_s;
        step.figures.bottleneck = Some(Verdict { cause, ..Verdict::default() });
        search.record_step(step.offered_per_s.unwrap(), step.troubles().is_empty());
    }
    let answer = SearchResult::new(&SweepCase::default(), 150.0, &search, &steps);
    assert_eq!([answer.rate, answer.failed_rate, answer.bottleneck_rate], [100.0, 200.0, 400.0].map(Some));
    assert_eq!(answer.failed_because, ["p99 of 200 ms is above 150 ms"]);
    assert!(!answer.is_complete);
}

#[test]
fn a_hopeless_search_fails_and_files_change_only_after_a_run() {
    let mock = MockCluster::new(1).unwrap();
    mock.create_topic("t", 2, 1).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().display();
    let search = |partitions: u32| {
        let (options, arguments) = parse(&format!(
            "-b {} --topic t --partitions {partitions} --client raw --warm-up 0s --duration 100ms --rate 500 --quiet \
             --max-p99 1us --html {at}/page --json {at}/lines",
            mock.bootstrap_servers()
        ));
        run(&options, &arguments)
    };
    let read = || ["page", "lines"].map(|name| fs::read_to_string(format!("{at}/{name}")).unwrap());
    assert!(search(5).is_err());
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    assert!(!search(2).unwrap());
    let [page, lines] = read();
    assert!(page.contains("no rate passed") && !page.contains("ended early"), "{page}");
    let last: Value = serde_json::from_str(lines.lines().last().unwrap()).unwrap();
    assert!(last["search"]["rate"].is_null() && last["search"]["failed_rate"] == 500.0, "{last}");
    assert!(search(5).is_err());
    assert_eq!(read(), [page, lines]);
}

#[test]
fn a_sweep_over_two_clusters_writes_its_files_even_if_it_ends_early() {
    let mocks = [1, 3].map(|brokers| MockCluster::new(brokers).unwrap());
    mocks.iter().for_each(|mock| mock.create_topic("t", 2, 1).unwrap());
    mocks[1].create_topic("wide", 5, 1).unwrap();
    let [small, large] = mocks.each_ref().map(|mock| mock.bootstrap_servers());
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().display();
    // The second step cannot be run: its topic has five partitions.
    let (options, arguments) = parse(&format!(
        "--target small={small} --target large={large} --partitions 2 --client raw --warm-up 0s --records 200 --quiet \
         --sweep topic=t,wide --html {at}/page --svg {at}/plot --json {at}/lines"
    ));
    assert_eq!(run(&options, &arguments).unwrap_err().to_string(), "--topic=wide on large");
    let [page, plot, lines] = ["page", "plot", "lines"].map(|name| fs::read_to_string(format!("{at}/{name}")).unwrap());
    let lines: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.iter().map(|line| &line["target"]).collect::<Vec<_>>(), ["small", "large"]);
    assert_eq!(lines[1]["config"]["bootstrap_servers"], large);
    assert!(plot.contains("small: 1 broker") && plot.contains("large: 3 brokers"), "{plot}");
    assert!(page.contains("ended early") && page.contains("has 5 partitions, not 2"), "{page}");
    assert!(page.contains("Latency by percentile") && page.contains("replication factor 1"), "{page}");
}
