//! Rules that find a lack of processor time: in one thread, in a process, or on a machine that brokers and load
//! generator share.
//!
//! Why time spent waiting for a processor counts as busy: on an overloaded machine no thread gets near 100 %, although
//!   none of them ever sleeps.
//! Why busy processors alone do not count: shards that poll, and programs of low priority, keep them busy too.

use super::words::{self, percent};
use super::{Suspect, has_other_producers, max_by_figure};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{BrokerLoad, ProcessUsage, RunMeasurements, RunOutcome, ThreadUsage};

/// If a shard is busy for this share of the time, the lack of processor time explains any wait that the shard measures.
const EXHAUSTED_SHARE: f64 = 0.95;
/// A thread or a set of processors that is in use for this share of the time is at its limit.
const SATURATED_SHARE: f64 = 0.85;
/// A thread that is busy for this share of the time is a suspect, and inflates the durations that it measures.
const STRAINED_SHARE: f64 = 0.7;
/// A CPU limit that stops a broker in this fraction of the scheduler's periods can determine the broker's p99.
const CPU_LIMITED_SHARE_MIN: f64 = 0.02;

pub(super) fn suspects(facts: &RunMeasurements) -> Vec<Suspect> {
    let shared = facts.generator.as_ref().and_then(|generator| shared_machine_suspect(facts, generator));
    let is_on_shared_machine =
        |broker: &BrokerLoad| shared.is_some() && facts.generator.iter().any(|it| broker.competes_with(it));
    let brokers = facts.brokers.iter().filter(|broker| !is_on_shared_machine(broker) && !only_follows(facts, broker));
    let mut suspects = Vec::from_iter(brokers.filter_map(|broker| broker_suspect(facts, broker)));
    // Of several brokers with the same cause, only one is reported, a proven one if possible.
    suspects.sort_by_key(|suspect| (suspect.cause as u8, !suspect.is_proven));
    suspects.dedup_by_key(|suspect| suspect.cause);
    suspects.extend(shared.or_else(|| generator_suspect(facts, facts.generator.as_ref()?)));
    suspects
}

/// Whether this broker served no producer or consumer while others did. Such a broker limits the run only if its
/// leaders wait for it, which `waits` checks.
pub(super) fn only_follows(facts: &RunMeasurements, broker: &BrokerLoad) -> bool {
    let serves_records = |broker: &BrokerLoad| broker.produced_mb_per_s + broker.fetched_mb_per_s > 0.0;
    !serves_records(broker) && facts.brokers.iter().any(serves_records)
}

/// Whether the broker lacked processor time so badly that the waits that it measured say nothing about drives or
/// followers.
pub(super) fn is_cpu_exhausted(broker: &BrokerLoad) -> bool {
    let process = &broker.process;
    let is_full = queues_for_processors(process) && process.allowed_busy >= EXHAUSTED_SHARE;
    is_full || process.busiest().1.awake_share() >= EXHAUSTED_SHARE || broker.cpu_limited_share >= STRAINED_SHARE
}

/// Whether the broker lacked enough processor time to inflate the durations that it measured.
pub(super) fn is_cpu_strained(broker: &BrokerLoad) -> bool {
    broker.process.busiest().1.awake_share() >= STRAINED_SHARE
        || queues_for_processors(&broker.process)
        || is_cpu_withheld(broker)
}

/// Whether a cgroup's CPU limit or the hypervisor took processor time from the broker.
fn is_cpu_withheld(broker: &BrokerLoad) -> bool {
    broker.cpu_limited_share >= CPU_LIMITED_SHARE_MIN || broker.stolen_share >= 1.0 - STRAINED_SHARE
}

/// Whether the processors of the process were saturated, and its threads queued for them.
fn queues_for_processors(process: &ProcessUsage) -> bool {
    let total = process.total();
    process.allowed_busy >= SATURATED_SHARE && total.waiting >= total.working.max(1.0) / 4.0
}

/// Whether the thread was saturated by its own work, and not mainly by waiting for a processor.
fn is_saturated(thread: ThreadUsage) -> bool {
    thread.awake_share() >= SATURATED_SHARE && thread.working >= STRAINED_SHARE
}

/// Whether the thread was busy enough to be a suspect. The threshold is higher if some thread was exhausted: a thread
/// with time to spare can delay records, but then it does not limit the rate.
fn is_suspect(facts: &RunMeasurements, thread: ThreadUsage) -> bool {
    let mut processes = facts.brokers.iter().map(|broker| &broker.process).chain(&facts.generator);
    let has_exhausted_thread = facts.run.outcome != RunOutcome::MissedP99
        && processes.any(|it| it.busiest().1.awake_share() >= EXHAUSTED_SHARE);
    thread.awake_share() >= if has_exhausted_thread { SATURATED_SHARE } else { STRAINED_SHARE }
}

fn shared_machine_suspect(facts: &RunMeasurements, generator: &ProcessUsage) -> Option<Suspect> {
    let brokers = || facts.brokers.iter().filter(|broker| broker.competes_with(generator));
    let processes = || brokers().map(|broker| &broker.process).chain([generator]);
    let is_full =
        processes().all(|process| process.allowed_busy >= SATURATED_SHARE) && processes().any(queues_for_processors);
    // More processors would not help a thread that already has one to itself, nor a broker with a CPU limit.
    let has_own_limit =
        processes().any(|it| it.busiest().1.working >= SATURATED_SHARE) || brokers().any(is_cpu_withheld);
    if !is_full || has_own_limit {
        return None;
    }
    let brokers_used = brokers().map(|broker| broker.process.processors_used).reduce(|a, b| a + b)?;
    let processors_used = brokers_used + generator.processors_used;
    let busiest =
        max_by_figure(processes().map(|process| process.busiest().1.awake_share()), |awake_share| *awake_share)?;
    let (cause, name) = match generator.processors_used >= 2.0 * brokers_used {
        true => (Cause::LoadGenerator, "the load generator, which shares its processors with the brokers"),
        false => (Cause::AllProcessors, "all processors of the machine that brokers and load generator share"),
    };
    Some(Suspect {
        cause,
        is_proven: processors_used >= SATURATED_SHARE * generator.allowed_processors.len() as f64
            || busiest >= SATURATED_SHARE,
        name: name.to_owned(),
        evidence: format!(
            "The shared processors were {} busy, and threads queued for them. Of {}, the brokers used {brokers_used:.2} \
             and the load generator {:.2}.",
            percent(generator.allowed_busy),
            generator.allowed_processors.len(),
            generator.processors_used
        ),
        advice: "Give the brokers more processors, and run the load generator and other programs elsewhere.",
    })
}

fn generator_suspect(facts: &RunMeasurements, generator: &ProcessUsage) -> Option<Suspect> {
    let (_, busiest) = generator.busiest();
    let suspect = |name: &str, is_proven, advice| Suspect {
        cause: Cause::LoadGenerator,
        is_proven,
        name: name.to_owned(),
        evidence: words::describe_generator(generator),
        advice,
    };
    let fills_its_processors = generator.processors_used >= SATURATED_SHARE * generator.allowed_processors.len() as f64;
    let is_starved = busiest.awake_share() >= SATURATED_SHARE && !is_saturated(busiest);
    if fills_its_processors || is_starved || (queues_for_processors(generator) && !is_saturated(busiest)) {
        // A starved load generator is proven only if all brokers were measured: an unmeasured one may be what takes its
        // processors.
        let is_proven = fills_its_processors || (is_starved && facts.unmeasured_brokers.is_empty());
        let advice = "Give it more processors, spread the load over several machines, or use a lighter --client.";
        return Some(suspect("the load generator's machine", is_proven, advice));
    }
    let advice = "Spread the load over more --threads or --consumers, or use a lighter --client.";
    let is_proven = is_saturated(busiest) && !facts.run.has_unmeasured_clients_at_full_speed();
    is_suspect(facts, busiest).then(|| suspect("a thread of the load generator", is_proven, advice))
}

fn broker_suspect(facts: &RunMeasurements, broker: &BrokerLoad) -> Option<Suspect> {
    all_processors_suspect(broker)
        .or_else(|| is_suspect(facts, broker.process.busiest().1).then(|| one_shard_suspect(facts, broker)))
}

fn all_processors_suspect(broker: &BrokerLoad) -> Option<Suspect> {
    let process = &broker.process;
    let suspect = |is_proven, advice| Suspect {
        cause: Cause::AllProcessors,
        is_proven,
        name: format!("all processors of broker {}", broker.id),
        evidence: words::describe_shards(broker),
        advice,
    };
    if is_cpu_withheld(broker) {
        return Some(suspect(
            broker.cpu_limited_share >= STRAINED_SHARE,
            "Raise the CPU limit of its container or service.",
        ));
    }
    let (_, busiest) = process.busiest();
    let strained = count_strained_shards(process);
    // Pinned shards take one of the two hardware threads of each core, and leave one core out.
    let is_widespread = strained > 1 && strained * 4 >= process.threads.len() * 3;
    let has_no_spare_cores = 2 * (process.threads.len() + 1) >= process.allowed_processors.len();
    let fills_its_processors = queues_for_processors(process)
        && process.processors_used >= SATURATED_SHARE * process.allowed_processors.len() as f64;
    let is_proven = busiest.awake_share() >= SATURATED_SHARE || fills_its_processors;
    let is_short = queues_for_processors(process) && !is_saturated(busiest);
    (is_short || (is_widespread && has_no_spare_cores)).then(|| {
        suspect(is_proven, "Send larger batches, or add processors or brokers. `chronik flamegraph` shows the work.")
    })
}

fn one_shard_suspect(facts: &RunMeasurements, broker: &BrokerLoad) -> Suspect {
    let (number, busiest) = broker.process.busiest();
    let strained = count_strained_shards(&broker.process);
    let others = match strained {
        0 | 1 => String::new(),
        _ => format!(", with {}", units::count(strained - 1, "other busy shard")),
    };
    Suspect {
        cause: Cause::OneShard,
        // The shard is not proven if other clients were active, because they can saturate a shard that this run does
        // not use.
        is_proven: is_saturated(busiest)
            && !has_other_producers(facts)
            && !facts.run.has_unmeasured_clients_at_full_speed(),
        name: format!("shard {number} of broker {}{others}", broker.id),
        evidence: words::describe_shards(broker),
        advice: match strained == broker.process.threads.len() {
            true => "Give the broker more shards (--shards) and processors for them, or send larger batches.",
            false => "Spread the load over more partitions, keys and connections, or send larger batches.",
        },
    }
}

fn count_strained_shards(process: &ProcessUsage) -> usize {
    process.threads.iter().filter(|shard| shard.awake_share() >= STRAINED_SHARE).count()
}
