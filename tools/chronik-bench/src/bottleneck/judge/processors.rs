//! Rules that find a lack of processor time: in one thread, in a process, or on a machine that brokers and load
//! generator share.
//!
//! Why time spent waiting for a processor counts as busy: on an overloaded machine no thread gets near 100 %, although
//!   none of them ever sleeps.
//! Why busy processors alone do not count: shards that poll, and programs of low priority, keep them busy too.

use super::words::{self, format_percent};
use super::{Suspect, has_other_producers, max_by_f64};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{BrokerLoad, ProcessUsage, RunMeasurements, ThreadUsage};

/// A thread that runs or waits for a processor for this share of the time counts as exhausted. If a broker has an
/// exhausted shard, its slow flushes and slow replication are blamed on the lack of processor time.
const EXHAUSTED_BUSY_SHARE: f64 = 0.95;
/// A thread or a set of processors that is in use for this share of the time is at its limit.
const SATURATED_BUSY_SHARE: f64 = 0.85;
/// A thread that runs or waits for a processor for this share of the time may be the bottleneck. The durations that the
/// thread measures are then too long, because it notices the end of an operation late.
const STRAINED_BUSY_SHARE: f64 = 0.7;
/// A cgroup's CPU limit is suspected if it throttled the broker in at least this fraction of the scheduler's periods.
/// Even such rare throttling can determine the broker's p99.
const THROTTLED_PERIODS_SHARE_MIN: f64 = 0.02;

pub(super) fn cpu_suspects(facts: &RunMeasurements) -> Vec<Suspect> {
    let shared = facts.generator.as_ref().and_then(|generator| shared_machine_suspect(facts, generator));
    let is_on_shared_machine =
        |broker: &BrokerLoad| shared.is_some() && facts.generator.iter().any(|it| broker.shares_processors_with(it));
    let brokers =
        facts.brokers.iter().filter(|broker| !is_on_shared_machine(broker) && !is_follower_only(facts, broker));
    let mut suspects = Vec::from_iter(brokers.filter_map(|broker| broker_cpu_suspect(facts, broker)));
    // Of several brokers with the same cause, only one is reported, a proven one if possible.
    suspects.sort_by_key(|suspect| (suspect.cause as u8, !suspect.is_proven));
    suspects.dedup_by_key(|suspect| suspect.cause);
    suspects.extend(shared.or_else(|| generator_cpu_suspect(facts, facts.generator.as_ref()?)));
    suspects
}

/// Whether this broker served no producer or consumer while other brokers did, so that it acted only as a follower. A
/// follower limits the run only if the partitions' leaders wait for it, which the module `waits` checks.
pub(super) fn is_follower_only(facts: &RunMeasurements, broker: &BrokerLoad) -> bool {
    let serves_records = |broker: &BrokerLoad| broker.produced_mb_per_s + broker.fetched_mb_per_s > 0.0;
    !serves_records(broker) && facts.brokers.iter().any(serves_records)
}

/// Whether the broker was so short of processor time that its flush and replication times reflect that shortage, and
/// are no evidence of a slow drive or a slow follower.
pub(super) fn is_cpu_exhausted(broker: &BrokerLoad) -> bool {
    let process = &broker.process;
    let is_full = has_cpu_contention(process) && process.allowed_busy >= EXHAUSTED_BUSY_SHARE;
    is_full
        || process.busiest_thread().1.runnable_share() >= EXHAUSTED_BUSY_SHARE
        || broker.cpu_limited_share >= STRAINED_BUSY_SHARE
}

/// Whether the broker was so short of processor time that the durations that it measured may be too long.
pub(super) fn is_cpu_strained(broker: &BrokerLoad) -> bool {
    broker.process.busiest_thread().1.runnable_share() >= STRAINED_BUSY_SHARE
        || has_cpu_contention(&broker.process)
        || is_cpu_throttled_or_stolen(broker)
}

/// Whether a cgroup's CPU limit or the hypervisor took processor time from the broker.
fn is_cpu_throttled_or_stolen(broker: &BrokerLoad) -> bool {
    broker.cpu_limited_share >= THROTTLED_PERIODS_SHARE_MIN || broker.stolen_share >= 1.0 - STRAINED_BUSY_SHARE
}

/// Whether the processors of the process were saturated, and its threads queued for them.
fn has_cpu_contention(process: &ProcessUsage) -> bool {
    let total = process.sum_of_threads();
    process.allowed_busy >= SATURATED_BUSY_SHARE && total.waiting >= total.working.max(1.0) / 4.0
}

/// Whether the thread was saturated by its own work, and not mainly by waiting for a processor.
fn is_saturated(thread: ThreadUsage) -> bool {
    thread.runnable_share() >= SATURATED_BUSY_SHARE && thread.working >= STRAINED_BUSY_SHARE
}

/// Whether the thread was busy enough to be suspected as the bottleneck. The threshold is higher if any thread of a
/// broker or of the load generator was busy nearly all the time, because a thread with time to spare then does not
/// limit the throughput. That does not apply to the tail of the latency: a thread with time to spare can still
/// delay records.
fn is_suspiciously_busy(facts: &RunMeasurements, thread: ThreadUsage) -> bool {
    let mut processes = facts.brokers.iter().map(|broker| &broker.process).chain(&facts.generator);
    let has_exhausted_thread = !facts.run.is_about_tail()
        && processes.any(|it| it.busiest_thread().1.runnable_share() >= EXHAUSTED_BUSY_SHARE);
    thread.runnable_share() >= if has_exhausted_thread { SATURATED_BUSY_SHARE } else { STRAINED_BUSY_SHARE }
}

fn shared_machine_suspect(facts: &RunMeasurements, generator: &ProcessUsage) -> Option<Suspect> {
    let brokers = || facts.brokers.iter().filter(|broker| broker.shares_processors_with(generator));
    let processes = || brokers().map(|broker| &broker.process).chain([generator]);
    let is_full =
        processes().all(|process| process.allowed_busy >= SATURATED_BUSY_SHARE) && processes().any(has_cpu_contention);
    // The shared machine is not blamed if more processors would not help: if a thread already works nearly all the
    // time, or if a CPU limit or the hypervisor holds a broker back.
    let has_own_limit = processes().any(|it| it.busiest_thread().1.working >= SATURATED_BUSY_SHARE)
        || brokers().any(is_cpu_throttled_or_stolen);
    if !is_full || has_own_limit {
        return None;
    }
    let brokers_used = brokers().map(|broker| broker.process.processors_used).reduce(|a, b| a + b)?;
    let processors_used = brokers_used + generator.processors_used;
    let busiest = max_by_f64(processes().map(|process| process.busiest_thread().1.runnable_share()), |it| *it)?;
    let (cause, name) = match generator.processors_used >= 2.0 * brokers_used {
        true => (Cause::LoadGenerator, "the load generator, which shares its processors with the brokers"),
        false => (Cause::AllProcessors, "all processors of the machine that brokers and load generator share"),
    };
    Some(Suspect {
        cause,
        is_proven: processors_used >= SATURATED_BUSY_SHARE * generator.allowed_processors.len() as f64
            || busiest >= SATURATED_BUSY_SHARE,
        name: name.to_owned(),
        evidence: format!(
            "The shared processors were {} busy, and threads queued for them. Of {}, the brokers used {brokers_used:.2} \
             and the load generator {:.2}.",
            format_percent(generator.allowed_busy),
            generator.allowed_processors.len(),
            generator.processors_used
        ),
        advice: "Give the brokers more processors, and run the load generator and other programs elsewhere.",
    })
}

fn generator_cpu_suspect(facts: &RunMeasurements, generator: &ProcessUsage) -> Option<Suspect> {
    let (_, busiest) = generator.busiest_thread();
    let suspect = |name: &str, is_proven, advice| Suspect {
        cause: Cause::LoadGenerator,
        is_proven,
        name: name.to_owned(),
        evidence: words::describe_generator(generator),
        advice,
    };
    let fills_its_processors =
        generator.processors_used >= SATURATED_BUSY_SHARE * generator.allowed_processors.len() as f64;
    let is_starved = busiest.runnable_share() >= SATURATED_BUSY_SHARE && !is_saturated(busiest);
    if fills_its_processors || is_starved || (has_cpu_contention(generator) && !is_saturated(busiest)) {
        // A load generator whose busiest thread waits for a processor counts as the proven bottleneck only if all
        // brokers were measured. An unmeasured broker may run on the same machine and take the processors.
        let is_proven = fills_its_processors || (is_starved && facts.unmeasured_brokers.is_empty());
        let advice = "Give it more processors, spread the load over several machines, or use a lighter --client.";
        return Some(suspect("the load generator's machine", is_proven, advice));
    }
    let advice = "Spread the load over more --threads or --consumers, or use a lighter --client.";
    let is_proven = is_saturated(busiest) && !facts.run.has_unpaced_background_clients();
    is_suspiciously_busy(facts, busiest).then(|| suspect("a thread of the load generator", is_proven, advice))
}

fn broker_cpu_suspect(facts: &RunMeasurements, broker: &BrokerLoad) -> Option<Suspect> {
    all_processors_suspect(broker).or_else(|| {
        is_suspiciously_busy(facts, broker.process.busiest_thread().1).then(|| one_shard_suspect(facts, broker))
    })
}

fn all_processors_suspect(broker: &BrokerLoad) -> Option<Suspect> {
    let process = &broker.process;
    let suspect = |is_proven, advice| Suspect {
        cause: Cause::AllProcessors,
        is_proven,
        name: format!("all processors of broker {}", broker.id),
        evidence: words::describe_shard_usage(broker),
        advice,
    };
    if is_cpu_throttled_or_stolen(broker) {
        return Some(suspect(
            broker.cpu_limited_share >= STRAINED_BUSY_SHARE,
            "Raise the CPU limit of its container or service.",
        ));
    }
    let (_, busiest) = process.busiest_thread();
    let strained = count_strained_shards(process);
    let is_widespread = strained > 1 && strained * 4 >= process.threads.len() * 3;
    // Pinned shards take one of the two hardware threads of each core, and leave one core free. So a broker has no core
    // for another shard once its shards, plus one, are half as many as its processors.
    let has_no_spare_cores = 2 * (process.threads.len() + 1) >= process.allowed_processors.len();
    let fills_its_processors = has_cpu_contention(process)
        && process.processors_used >= SATURATED_BUSY_SHARE * process.allowed_processors.len() as f64;
    let is_proven = busiest.runnable_share() >= SATURATED_BUSY_SHARE || fills_its_processors;
    let is_short = has_cpu_contention(process) && !is_saturated(busiest);
    (is_short || (is_widespread && has_no_spare_cores)).then(|| {
        suspect(is_proven, "Send larger batches, or add processors or brokers. `chronik flamegraph` shows the work.")
    })
}

fn one_shard_suspect(facts: &RunMeasurements, broker: &BrokerLoad) -> Suspect {
    let (number, busiest) = broker.process.busiest_thread();
    let strained = count_strained_shards(&broker.process);
    let others = match strained {
        0 | 1 => String::new(),
        _ => format!(", with {}", units::count(strained - 1, "other busy shard")),
    };
    Suspect {
        cause: Cause::OneShard,
        // The shard does not count as the proven bottleneck if other clients were active, because those clients can
        // saturate a shard that the measured clients do not use.
        is_proven: is_saturated(busiest) && !has_other_producers(facts) && !facts.run.has_unpaced_background_clients(),
        name: format!("shard {number} of broker {}{others}", broker.id),
        evidence: words::describe_shard_usage(broker),
        advice: match strained == broker.process.threads.len() {
            true => "Give the broker more shards (--shards) and processors for them, or send larger batches.",
            false => "Spread the load over more partitions, keys and connections, or send larger batches.",
        },
    }
}

fn count_strained_shards(process: &ProcessUsage) -> usize {
    process.threads.iter().filter(|shard| shard.runnable_share() >= STRAINED_BUSY_SHARE).count()
}
