//! Tests the verdict on the recorded measurements of real runs, each with a deliberate bottleneck, and on variations of
//! those measurements.

use std::collections::BTreeMap;

use super::*;
use crate::bottleneck::Cause::{AllProcessors, Drive, Follower, LoadGenerator, OneShard, Quota};
use crate::bottleneck::Changes;
use crate::bottleneck::facts::{ClientMeasurements, LatencySummary, ProcessUsage, ThreadUsage};

/// For each recorded run: its name in `recorded.json`, the expected cause, and a part of the expected headline.
const RECORDED: [(&str, Option<Cause>, &str); 20] = [
    ("idle", None, "kept its rate"),
    // In the next run, librdkafka compresses with gzip.
    ("generator", Some(LoadGenerator), "a thread of the load generator"),
    ("window", Some(LoadGenerator), "Raise --concurrency"),
    ("linger", Some(LoadGenerator), "Lower --linger-ms"),
    ("quota", Some(Quota), "a quota"),
    // The next run writes one partition of a broker with 16 shards.
    ("shard", Some(OneShard), "shard 1 of broker 1. Spread"),
    ("commit", Some(OneShard), "--shards"),
    // In the next four runs, flush cycles are long although the data directory is in memory.
    ("processors", Some(AllProcessors), "all processors of broker 1"),
    ("shared", Some(AllProcessors), "brokers and load generator share"),
    ("keyed", Some(AllProcessors), "brokers and load generator share"),
    ("cpu_limit", Some(AllProcessors), "CPU limit"),
    // A cgroup limits the drive's bandwidth, in `tail_drive` only for a moment.
    ("drive", Some(Drive), "the drive of broker 1"),
    ("drive_java", Some(Drive), "the drive of broker 1"),
    ("tail_drive", Some(Drive), "the drive of broker 1"),
    ("follower_drive", Some(Follower), "broker 3. Its drive is slow"),
    // In the next three runs, a network link is limited to 20 Mbit/s.
    ("follower", Some(Follower), "broker 3. Check the network"),
    ("tail_follower", Some(Follower), "broker 3. Check the network"),
    ("client_link", None, "check the network"),
    // In the next two runs, SIGSTOP pauses the broker, also within flush cycles.
    ("frozen", None, "a stall"),
    ("tail_frozen", None, "Short stalls"),
];

fn recorded(name: &str) -> RunMeasurements {
    let mut all: BTreeMap<String, RunMeasurements> = serde_json::from_str(include_str!("tests/recorded.json")).unwrap();
    all.remove(name).unwrap()
}

fn judge_with_change(name: &str, change: impl FnOnce(&mut RunMeasurements)) -> Verdict {
    let mut facts = recorded(name);
    change(&mut facts);
    judge(&facts)
}

/// A process with a machine of its own, in which the first `busy` threads are saturated.
fn process(processors: usize, threads: usize, busy: usize) -> ProcessUsage {
    let thread = |number| ThreadUsage { working: if number < busy { 0.97 } else { 0.2 }, waiting: 0.0 };
    let threads = Vec::from_iter((0..threads).map(thread));
    let processors_used = threads.iter().map(|thread| thread.working).sum();
    ProcessUsage {
        threads,
        processors_used,
        allowed_processors: Vec::from_iter(0..processors),
        allowed_busy: processors_used / processors as f64,
    }
}

#[test]
fn each_recorded_run_gets_its_cause() {
    for (name, cause, words) in RECORDED {
        let verdict = judge(&recorded(name));
        assert!(verdict.cause == cause && verdict.headline.contains(words), "{name}: {verdict:#?}");
    }
}

#[test]
fn without_the_brokers_only_what_clients_see_is_named() {
    for (name, cause, _) in RECORDED {
        for (reason, words) in [(UnmeasuredReason::Unsupported, "Kafka"), (UnmeasuredReason::Denied, "Describe")] {
            let verdict = judge_with_change(name, |it| {
                it.unmeasured_brokers.extend(it.brokers.drain(..).map(|it| (it.id, reason.clone())))
            });
            assert_eq!(verdict.cause, cause.filter(|_| ["generator", "linger", "quota"].contains(&name)), "{name}");
            assert!(verdict.unknown[0].contains(words), "{verdict:#?}");
        }
    }
}

#[test]
fn a_disturbed_run_and_a_kept_rate_have_no_cause() {
    for (name, cause, _) in RECORDED {
        for reason in [UnmeasuredReason::Restarted, UnmeasuredReason::NoAnswer] {
            assert_eq!(judge_with_change(name, |it| it.unmeasured_brokers.extend([(9, reason)])).cause, None, "{name}");
        }
        assert_eq!(judge_with_change(name, |it| it.run.outcome = RunOutcome::MetTargets).cause, None, "{name}");
        assert_eq!(judge_with_change(name, |it| it.run.failed = 1).cause, cause.filter(|it| *it == Quota), "{name}");
    }
}

#[test]
fn a_second_explanation_withholds_the_name() {
    type Change = fn(&mut RunMeasurements);
    let cases: [(&str, &str, Change); 19] = [
        ("shard", "a backlog's reader", |it| it.run.reads_backlog = true),
        ("shard", "slow consumers", |it| it.run.outruns_consumers = true),
        ("window", "slow consumers", |it| it.run.outruns_consumers = true),
        ("linger", "slow consumers", |it| it.run.outruns_consumers = true),
        ("linger", "full batches", |it| it.run.batch_fill = 0.9),
        ("shard", "polling shards that have time to spare", |it| {
            let threads = vec![ThreadUsage { working: 0.72, waiting: 0.0 }; 127];
            it.brokers[0].process =
                ProcessUsage { threads, processors_used: 127.0, allowed_busy: 1.0, ..process(128, 127, 0) };
        }),
        ("shard", "a saturated generator", |it| it.generator = Some(process(8, 4, 1))),
        ("shard", "other producers", |it| it.brokers[0].produced_mb_per_s *= 10.0),
        ("shard", "an older broker", |it| it.unmeasured_brokers.extend([(2, UnmeasuredReason::Unsupported)])),
        ("generator", "a backlog's reader", |it| it.run.reads_backlog = true),
        ("quota", "a single pause", |it| it.run.throttled_share = 0.01),
        ("drive", "a busy shard", |it| it.brokers[0].process.threads[0].working = 0.88),
        ("drive", "slow consumers", |it| it.run.latency.typical_ms *= 10.0),
        ("tail_drive", "waits for a processor", |it| it.brokers[0].drive_p99_ms = 1.0),
        ("window", "a large window", |it| it.run.window_bytes = Some(4e6)),
        ("follower", "acks=1", |it| it.run.awaits_followers = false),
        // Broker 2 is the leader.
        ("follower_drive", "out of sync", |it| it.brokers[1].under_replicated_partitions = 1),
        ("follower_drive", "out of sync for a while", |it| it.run.changes.isr_changes = 2),
        ("follower_drive", "the leader's link", |it| {
            it.brokers[1].followers.values_mut().for_each(|lag| lag.typical_ms = 150.0);
        }),
    ];
    for (name, doubt, change) in cases {
        let verdict = judge_with_change(name, change);
        assert_eq!(verdict.cause, None, "{name} with {doubt}: {verdict:#?}");
    }
}

#[test]
fn under_overload_a_drive_counts_only_if_it_is_slow_and_the_queue_begins_there() {
    for (flush_ms, held_requests, cause) in [(62.0, 4.9, Some(Drive)), (8.0, 1.0, None), (0.3, 4.9, None)] {
        let verdict = judge_with_change("drive_java", |it| {
            it.brokers[0].flush.typical_ms = flush_ms;
            it.brokers[0].produce.typical_ms = flush_ms;
            it.brokers[0].held_requests = held_requests;
        });
        assert_eq!(verdict.cause, cause, "{verdict:#?}");
    }
}

/// Three brokers get far more than they take. Their drives are always busy with flush cycles of `cycle_ms`, and a
/// record takes `waits_ms` until the broker with that index has flushed it. The rest waits in the clients.
fn overloaded(cycle_ms: f64, waits_ms: [f64; 3]) -> RunMeasurements {
    let time = |typical_ms| LatencySummary { typical_ms, p99_ms: 1.5 * typical_ms };
    let mut it = recorded("follower");
    it.run = ClientMeasurements { requests_max: Some(80.0), ..recorded("drive_java").run };
    for broker in &mut it.brokers {
        broker.process = process(8, 2, 0);
        (broker.flush, broker.drive_p99_ms, broker.flushing_share) = (time(cycle_ms), 1.5 * cycle_ms, 1.0);
        broker.produce = time(waits_ms.into_iter().fold(0.0, f64::max));
        broker.followers.iter_mut().for_each(|(id, lag)| *lag = time(waits_ms[*id as usize - 1]));
    }
    it
}

#[test]
fn records_that_queue_for_short_flush_cycles_are_limited_by_the_drive() {
    for cycle_ms in [20.0, 60.0] {
        // The queue need not form at every drive.
        for waits_ms in [[1_000.0; 3], [cycle_ms, 1_000.0, 1_000.0], [cycle_ms, cycle_ms, 1_000.0]] {
            for outcome in [RunOutcome::MissedRate, RunOutcome::Unpaced] {
                let mut facts = overloaded(cycle_ms, waits_ms);
                facts.run.outcome = outcome;
                let verdict = judge(&facts);
                assert_eq!(verdict.cause, Some(Drive), "{cycle_ms}, {waits_ms:?}: {verdict:#?}");
                assert!(verdict.evidence[0].contains("records queued"), "{verdict:#?}");
            }
        }
    }
}

#[test]
fn the_queue_of_a_single_broker_is_at_its_drive() {
    let mut facts = overloaded(20.0, [1_000.0; 3]);
    facts.brokers.truncate(1);
    facts.brokers[0].followers.clear();
    assert_eq!(judge(&facts).cause, Some(Drive));
}

#[test]
fn a_queue_that_has_another_explanation_is_not_blamed_on_the_drives() {
    type Change = fn(&mut RunMeasurements);
    let cases: [(&str, Change); 5] = [
        ("idle drives", |it| it.brokers.iter_mut().for_each(|it| it.flushing_share = 0.3)),
        ("quick drives", |it| it.brokers.iter_mut().for_each(|it| it.flush.typical_ms = 1.0)),
        ("a follower with an idle drive", |it| it.brokers[2].flushing_share = 0.3),
        ("slow links", |it| it.brokers.iter_mut().for_each(|it| it.link_troubles = vec!["slow".to_owned()])),
        ("a saturated shard", |it| it.brokers[0].process = process(8, 2, 1)),
    ];
    for (explanation, change) in cases {
        let mut facts = overloaded(20.0, [1_000.0; 3]);
        change(&mut facts);
        assert_ne!(judge(&facts).cause, Some(Drive), "{explanation}");
    }
}

#[test]
fn a_slow_follower_among_busy_hard_disks_is_named() {
    let mut facts = overloaded(20.0, [30.0, 30.0, 1_000.0]);
    // Its own records do not wait, so its drive has no queue.
    facts.brokers[2].produce.typical_ms = 40.0;
    let verdict = judge(&facts);
    assert!(verdict.cause == Some(Follower) && verdict.headline.contains("broker 3"), "{verdict:#?}");
}

#[test]
fn changes_of_leaders_and_isrs_are_in_the_evidence_whatever_the_verdict() {
    for (failed, cause) in [(0, Some(Drive)), (1, None)] {
        let mut facts = overloaded(20.0, [1_000.0; 3]);
        assert!(!judge(&facts).evidence.concat().contains("Leaders changed"));
        (facts.run.failed, facts.run.changes) = (failed, Changes { leader_changes: 40, isr_changes: 1 });
        let verdict = judge(&facts);
        let line = "Leaders changed 40 times, and a replica left or joined an ISR 1 time.";
        assert!(verdict.cause == cause && verdict.evidence.concat().contains(line), "{verdict:#?}");
    }
}

#[test]
fn large_machines_tell_some_shards_from_all_processors() {
    let polling = ProcessUsage { processors_used: 127.0, allowed_busy: 1.0, ..process(128, 127, 0) };
    for (broker, generator, cause, words) in [
        (process(128, 127, 1), process(16, 8, 0), Some(OneShard), "shard 0 of broker 1. Spread"),
        (process(128, 127, 4), process(16, 8, 0), Some(OneShard), "with 3 other busy shards"),
        (process(128, 16, 16), process(16, 8, 0), Some(OneShard), "--shards"),
        (process(128, 63, 60), process(16, 8, 0), Some(AllProcessors), "of broker 1"),
        (process(128, 127, 0), process(16, 16, 16), Some(LoadGenerator), "machine"),
        (polling, process(16, 8, 0), None, "unclear"),
    ] {
        let verdict = judge_with_change("shard", |it| {
            it.brokers[0].is_local = false;
            it.brokers[0].process = broker;
            it.generator = Some(generator);
        });
        assert!(verdict.cause == cause && verdict.headline.contains(words), "{words}: {verdict:#?}");
    }
}

/// A closed loop with three brokers in which nothing is slow, except that broker 3 stalls for 200 ms again and again.
fn with_stalling_follower(it: &mut RunMeasurements) {
    let quick = LatencySummary { typical_ms: 0.5, p99_ms: 2.0 };
    let stalling = LatencySummary { p99_ms: 200.0, ..quick };
    it.run = ClientMeasurements { latency: quick, ack: quick, stall_ms: Some(200.0), ..recorded("window").run };
    it.run.awaits_followers = true;
    for broker in &mut it.brokers {
        (broker.flush, broker.drive_p99_ms, broker.produce) = (quick, quick.p99_ms, stalling);
        broker.followers.iter_mut().for_each(|(id, lag)| *lag = if *id == 3 { stalling } else { quick });
    }
}

#[test]
fn stalls_that_few_records_meet_are_not_blamed_on_the_window() {
    let verdict = judge_with_change("follower", with_stalling_follower);
    assert!(verdict.cause == Some(Follower) && verdict.headline.contains("broker 3"), "{verdict:#?}");
    assert_eq!(judge_with_change("window", |it| it.run.stall_ms = Some(200.0)).cause, None);
}

#[test]
fn a_run_that_keeps_its_rate_gets_the_cause_of_its_tail() {
    for (name, cause) in [("tail_drive", Drive), ("tail_follower", Follower)] {
        let verdict = judge_with_change(name, |it| it.run.outcome = RunOutcome::LongTail);
        assert!(verdict.cause == Some(cause) && verdict.headline.contains("kept its rate"), "{verdict:#?}");
    }
}

#[test]
fn the_times_of_a_leader_that_stood_still_blame_neither_its_drive_nor_a_follower() {
    for name in ["tail_drive", "tail_follower"] {
        for (is_measured, cause) in [(true, Some(Cause::Pause)), (false, None)] {
            let verdict = judge_with_change(name, |it| {
                it.brokers.truncate(1);
                it.brokers[0].longest_pause_ms = is_measured.then_some(it.run.latency.p99_ms);
            });
            assert_eq!(verdict.cause, cause, "{name}: {verdict:#?}");
        }
    }
}

#[test]
fn a_long_pause_is_in_the_evidence_whatever_the_verdict() {
    for outcome in [RunOutcome::MetTargets, RunOutcome::LongTail, RunOutcome::Unpaced] {
        let verdict = judge_with_change("shard", |it| {
            it.run.outcome = outcome;
            it.brokers[0].longest_pause_ms = Some(250.0);
        });
        assert_eq!(verdict.evidence.concat().matches("did not run for up to 250 ms").count(), 1, "{verdict:#?}");
    }
}

#[test]
fn a_risk_to_durability_is_in_the_headline() {
    let verdict = judge_with_change("drive", |it| it.brokers[0].durability_risks = vec!["It is memory".to_owned()]);
    assert!(verdict.headline.contains("durable") && verdict.evidence[0] == "It is memory.", "{verdict:#?}");
}

#[test]
fn a_slow_link_is_no_evidence_if_its_broker_lacks_processor_time() {
    for (working, is_shown) in [(0.1, true), (1.0, false)] {
        let verdict = judge_with_change("drive", |it| {
            it.brokers[0].link_troubles = vec!["The network is slow".to_owned()];
            it.brokers[0].process.threads[0].working = working;
        });
        assert_eq!(verdict.evidence.concat().contains("The network is slow"), is_shown, "{verdict:#?}");
    }
}

proptest::proptest! {
    #[test]
    fn a_named_follower_has_stalled_for_about_as_long_as_the_records(
        [stall_ms, second_ms, third_ms, flush_ms] in proptest::array::uniform4(1.0..2_000.0_f64),
    ) {
        let verdict = judge_with_change("follower", |it| {
            with_stalling_follower(it);
            it.run.stall_ms = Some(stall_ms);
            for broker in &mut it.brokers {
                (broker.flush.p99_ms, broker.drive_p99_ms) = (flush_ms / 20.0, flush_ms / 20.0);
                broker.produce.p99_ms = second_ms.max(third_ms);
                broker.followers.iter_mut().for_each(|(id, lag)| lag.p99_ms = if *id == 3 { third_ms } else { second_ms });
            }
        });
        proptest::prop_assert_ne!(verdict.cause, Some(LoadGenerator));
        if verdict.cause == Some(Follower) {
            let [named_ms, other_ms] = if verdict.headline.contains("broker 3") { [third_ms, second_ms] } else { [second_ms, third_ms] };
            proptest::prop_assert!(named_ms > 3.0 * other_ms && (0.5..4.0).contains(&(named_ms / stall_ms)));
        }
    }
}
