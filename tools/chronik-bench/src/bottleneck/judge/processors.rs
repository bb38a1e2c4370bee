//! The rules for processor time: of one thread, of a process, or of a machine that brokers and load generator share.
//!
//! Why waiting counts: on a crowded machine no thread gets near 100 %, although none of them ever sleeps.
//! Why busy processors alone do not count: shards that poll, and programs of low priority, keep them busy too.

use super::words::{self, percent};
use super::{Suspect, has_other_producers, highest};
use crate::bottleneck::Cause;
use crate::bottleneck::facts::{Broker, Facts, Outcome, Process, Thread};

/// From this share on, the lack of processor time explains any wait that a shard measures.
const EXHAUSTED: f64 = 0.95;
/// A thread or a set of processors that is in use for this share of the time is at its limit.
const SATURATED: f64 = 0.85;
/// From this share on it is a suspect, and prolongs the times that it measures.
const STRAINED: f64 = 0.7;
/// A CPU limit that stops a broker this often can decide its p99.
const STOPPED_MIN: f64 = 0.02;

pub(super) fn suspects(facts: &Facts) -> Vec<Suspect> {
    let shared = facts.generator.as_ref().and_then(|generator| shared_machine(facts, generator));
    let is_covered = |broker: &Broker| shared.is_some() && facts.generator.iter().any(|it| broker.competes_with(it));
    let brokers = facts.brokers.iter().filter(|broker| !is_covered(broker) && !only_follows(facts, broker));
    let mut suspects = Vec::from_iter(brokers.filter_map(|broker| of_broker(facts, broker)));
    // One broker stands for all with the same cause.
    suspects.sort_by_key(|suspect| (suspect.cause as u8, !suspect.is_proven));
    suspects.dedup_by_key(|suspect| suspect.cause);
    suspects.extend(shared.or_else(|| of_generator(facts, facts.generator.as_ref()?)));
    suspects
}

/// Such a broker limits the run only if its leaders wait for it, which is the rule for followers.
pub(super) fn only_follows(facts: &Facts, broker: &Broker) -> bool {
    let serves_records = |broker: &Broker| broker.produced_mb_per_s + broker.fetched_mb_per_s > 0.0;
    !serves_records(broker) && facts.brokers.iter().any(serves_records)
}

pub(super) fn is_exhausted(broker: &Broker) -> bool {
    let process = &broker.process;
    let is_full = is_crowded(process) && process.allowed_busy >= EXHAUSTED;
    is_full || process.busiest().1.awake() >= EXHAUSTED || broker.stopped >= STRAINED
}

pub(super) fn is_strained(broker: &Broker) -> bool {
    broker.process.busiest().1.awake() >= STRAINED || is_crowded(&broker.process) || is_held_back(broker)
}

fn is_held_back(broker: &Broker) -> bool {
    broker.stopped >= STOPPED_MIN || broker.stolen >= 1.0 - STRAINED
}

/// Whether the processors were in use, and the threads queued for them.
fn is_crowded(process: &Process) -> bool {
    let total = process.total();
    process.allowed_busy >= SATURATED && total.waiting >= total.working.max(1.0) / 4.0
}

/// Whether the thread would be nearly as busy on a processor of its own.
fn is_saturated(thread: Thread) -> bool {
    thread.awake() >= SATURATED && thread.working >= STRAINED
}

/// A thread with time to spare can delay records, but it does not limit the rate while another one has none.
fn is_suspect(facts: &Facts, thread: Thread) -> bool {
    let mut processes = facts.brokers.iter().map(|broker| &broker.process).chain(&facts.generator);
    let has_rival = facts.run.outcome != Outcome::MissedP99 && processes.any(|it| it.busiest().1.awake() >= EXHAUSTED);
    thread.awake() >= if has_rival { SATURATED } else { STRAINED }
}

fn shared_machine(facts: &Facts, generator: &Process) -> Option<Suspect> {
    let brokers = || facts.brokers.iter().filter(|broker| broker.competes_with(generator));
    let processes = || brokers().map(|broker| &broker.process).chain([generator]);
    let is_full = processes().all(|process| process.allowed_busy >= SATURATED) && processes().any(is_crowded);
    // More processors would not help a thread that already has one to itself, nor a broker with a CPU limit.
    let has_own_limit = processes().any(|it| it.busiest().1.working >= SATURATED) || brokers().any(is_held_back);
    if !is_full || has_own_limit {
        return None;
    }
    let brokers_used = brokers().map(|broker| broker.process.used).reduce(|a, b| a + b)?;
    let used = brokers_used + generator.used;
    let busiest = highest(processes().map(|process| process.busiest().1.awake()), |awake| *awake)?;
    let (cause, name) = match generator.used >= 2.0 * brokers_used {
        true => (Cause::LoadGenerator, "the load generator, which shares its processors with the brokers"),
        false => (Cause::AllProcessors, "all processors of the machine that brokers and load generator share"),
    };
    Some(Suspect {
        cause,
        is_proven: used >= SATURATED * generator.allowed.len() as f64 || busiest >= SATURATED,
        name: name.to_owned(),
        evidence: format!(
            "The shared processors were {} busy, and threads queued for them. Of {}, the brokers used {brokers_used:.2} \
             and the load generator {:.2}.",
            percent(generator.allowed_busy),
            generator.allowed.len(),
            generator.used
        ),
        advice: "Give the brokers more processors, and run the load generator and other programs elsewhere.",
    })
}

fn of_generator(facts: &Facts, generator: &Process) -> Option<Suspect> {
    let (_, busiest) = generator.busiest();
    let suspect = |name: &str, is_proven, advice| Suspect {
        cause: Cause::LoadGenerator,
        is_proven,
        name: name.to_owned(),
        evidence: words::generator(generator),
        advice,
    };
    let fills_its_processors = generator.used >= SATURATED * generator.allowed.len() as f64;
    let is_starved = busiest.awake() >= SATURATED && !is_saturated(busiest);
    if fills_its_processors || is_starved || (is_crowded(generator) && !is_saturated(busiest)) {
        // A broker that was not observed may be what takes the processors.
        let is_proven = fills_its_processors || (is_starved && facts.unseen.is_empty());
        let advice = "Give it more processors, spread the load over several machines, or use a lighter --client.";
        return Some(suspect("the load generator's machine", is_proven, advice));
    }
    let advice = "Spread the load over more --threads or --consumers, or use a lighter --client.";
    let is_proven = is_saturated(busiest) && !facts.run.has_second_limit();
    is_suspect(facts, busiest).then(|| suspect("a thread of the load generator", is_proven, advice))
}

fn of_broker(facts: &Facts, broker: &Broker) -> Option<Suspect> {
    all_processors(broker).or_else(|| is_suspect(facts, broker.process.busiest().1).then(|| one_shard(facts, broker)))
}

fn all_processors(broker: &Broker) -> Option<Suspect> {
    let process = &broker.process;
    let suspect = |is_proven, advice| Suspect {
        cause: Cause::AllProcessors,
        is_proven,
        name: format!("all processors of broker {}", broker.id),
        evidence: words::shards(broker),
        advice,
    };
    if is_held_back(broker) {
        return Some(suspect(broker.stopped >= STRAINED, "Raise the CPU limit of its container or service."));
    }
    let (_, busiest) = process.busiest();
    let strained = strained_shards(process);
    // Pinned shards take one of the two hardware threads of each core, and leave one core out.
    let is_widespread = strained > 1 && strained * 4 >= process.threads.len() * 3;
    let has_no_spare_cores = 2 * (process.threads.len() + 1) >= process.allowed.len();
    let fills_its_processors = is_crowded(process) && process.used >= SATURATED * process.allowed.len() as f64;
    let is_proven = busiest.awake() >= SATURATED || fills_its_processors;
    let is_short = is_crowded(process) && !is_saturated(busiest);
    (is_short || (is_widespread && has_no_spare_cores)).then(|| {
        suspect(is_proven, "Send larger batches, or add processors or brokers. `chronik flamegraph` shows the work.")
    })
}

fn one_shard(facts: &Facts, broker: &Broker) -> Suspect {
    let (number, busiest) = broker.process.busiest();
    let strained = strained_shards(&broker.process);
    let others = match strained {
        0 | 1 => String::new(),
        _ => format!(", with {}", units::count(strained - 1, "other busy shard")),
    };
    Suspect {
        cause: Cause::OneShard,
        // Other clients can saturate a shard that this run does not use.
        is_proven: is_saturated(busiest) && !has_other_producers(facts) && !facts.run.has_second_limit(),
        name: format!("shard {number} of broker {}{others}", broker.id),
        evidence: words::shards(broker),
        advice: match strained == broker.process.threads.len() {
            true => "Give the broker more shards (--shards) and processors for them, or send larger batches.",
            false => "Spread the load over more partitions, keys and connections, or send larger batches.",
        },
    }
}

fn strained_shards(process: &Process) -> usize {
    process.threads.iter().filter(|shard| shard.awake() >= STRAINED).count()
}
