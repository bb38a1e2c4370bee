//! Judges the kernel, the limits, the memory, the processors, the clock and the interrupts.
//!
//! | Subject | Warning | Failure |
//! |---|---|---|
//! | io_uring | The broker would run in the slower mode without it. | The setting `io-uring` requires it, or no executors start. |
//! | User | The check runs as root, so it cannot test permissions. | |
//! | Open files | The limit is below twice the broker's reserve. | The limit is too low even for the shards alone. |
//! | Locked memory | The limit is below what the io_uring rings need. | |
//! | Tasks | The limit leaves the executors too few workers. | |
//! | Memory | The memory is too small for `socket.request.max.bytes`. | |
//! | CPU governor | The governor is not `performance`. | |
//! | Clock | The clock is not synchronised, or has a slow source such as `hpet`. | |
//! | Interrupts | A device's interrupts reach at most a quarter of the processors that they could. | |

use std::collections::BTreeSet;

use config::Config;
use limits::ShardMemory;
use runtime::IoUringUse;
use units::{count, size};

use crate::cli::check::facts::{Device, Host, IoUring};
use crate::cli::check::report::Finding;

/// Reading these takes a system call and microseconds, and the broker reads the clock for every request.
const SLOW_CLOCK_SOURCES: [&str; 3] = ["hpet", "acpi_pm", "jiffies"];

/// Returns the findings about the machine. `is_broker_running` tells whether a broker already runs on the data
/// directory.
pub(super) fn judge(config: &Config, host: &Host, is_broker_running: bool) -> Vec<Finding> {
    let executors = config.process.shards + 1;
    let findings = [
        Finding::ok("kernel", format!("Linux {}", host.kernel)),
        judge_io_uring(config, host, is_broker_running),
        user(host),
        open_files(config, host),
        locked_memory(host, executors),
        memory(config, host),
        governor(host),
        clock(host),
    ];
    let findings = findings.into_iter().chain(host.clock_source.as_deref().map(clock_source));
    findings.chain(judge_task_limit(host)).chain(host.devices.iter().map(judge_interrupts)).collect()
}

fn judge_io_uring(config: &Config, host: &Host, is_broker_running: bool) -> Finding {
    const FINDING_SUBJECT: &str = "io_uring";
    let executors = config.process.shards + 1;
    match &host.io_uring {
        IoUring::Works => Finding::ok(FINDING_SUBJECT, format!("{executors} executors start, with all operations")),
        IoUring::Missing(why) if why.others_hold_locked_memory && is_broker_running => Finding::ok(
            FINDING_SUBJECT,
            "allowed, but the locked memory is in use; `chronik health` tells of the broker's mode",
        ),
        IoUring::Missing(why) if config.process.io_uring == IoUringUse::Required => Finding::failure(
            FINDING_SUBJECT,
            format!("required, but the broker cannot use it, because {}", why.cause),
            why.remedy,
        ),
        IoUring::Missing(why) => Finding::warning(FINDING_SUBJECT, why.describe("the broker"), why.remedy),
        IoUring::Failed(why) if is_broker_running => Finding::warning(
            FINDING_SUBJECT,
            format!("not tested, because no further executors start beside the running broker: {why}"),
            "check again while the broker is stopped",
        ),
        IoUring::Failed(why) => Finding::failure(
            FINDING_SUBJECT,
            format!("{executors} executors do not start: {why}"),
            "raise the limits of open files and tasks, or lower --shards",
        ),
    }
}

fn user(host: &Host) -> Finding {
    match host.user.id {
        0 => Finding::warning(
            "user",
            "root may write everywhere, so this check says little about permissions",
            "run the broker and this check as an ordinary user: sudo -u chronik chronik-server check ...",
        ),
        _ => Finding::ok("user", &host.user.name),
    }
}

fn open_files(config: &Config, host: &Host) -> Finding {
    let process = &config.process;
    let needed = |shards: usize| {
        let peers = process.cluster.iter().flat_map(|cluster| 1..cluster.initial_voters);
        limits::descriptors_needed(shards, process.data_dirs().count(), peers.map(|_| shards as u32))
    };
    // The broker reserves at most half of the limit for itself.
    let (limit, wanted) = (host.open_files, 2 * needed(process.shards));
    let connections = limits::connections_max(limit, needed(process.shards));
    let enough = wanted.next_power_of_two();
    let remedy = format!("ulimit -n {enough}; a systemd unit has its own limit, LimitNOFILE={enough}");
    let for_shards = needed(process.shards) - needed(0);
    if limit < for_shards {
        Finding::failure("open files", format!("{limit}, but the shards alone need up to {for_shards}"), remedy)
    } else if limit < wanted {
        let found =
            format!("{limit}: clients get {connections}, and logs and peers the rest, so files may be reopened often");
        Finding::warning("open files", found, remedy)
    } else {
        Finding::ok(
            "open files",
            format!("{limit}, {connections} of them for clients; a systemd unit has its own limits"),
        )
    }
}

fn locked_memory(host: &Host, executors: usize) -> Finding {
    let needed = runtime::memlock_bytes_needed(executors);
    let limit = if host.memlock_bytes == u64::MAX { "unlimited".to_owned() } else { size(host.memlock_bytes) };
    if host.memlock_bytes >= needed {
        return Finding::ok("locked memory", format!("{limit}; the rings need {}", size(needed)));
    }
    let remedy = "raise memlock in /etc/security/limits.conf; a systemd unit has its own limit, LimitMEMLOCK=infinity";
    Finding::warning("locked memory", format!("{limit}, but the rings need up to {}", size(needed)), remedy)
}

fn judge_task_limit(host: &Host) -> Option<Finding> {
    let found =
        format!("the limit is too low by about {}, so reads and writes wait for each other", host.task_limit_shortfall);
    (host.task_limit_shortfall > 0).then(|| Finding::warning("tasks", found, "raise TasksMax, pids.max or ulimit -u"))
}

fn memory(config: &Config, host: &Host) -> Finding {
    let shards = config.process.shards;
    let found = format!("{} for {}", size(host.memory_bytes), count(shards, "shard"));
    let request_max = ShardMemory::new(host.memory_bytes, shards).produce_request_max;
    if request_max >= config.broker.socket_request_max_bytes {
        return Finding::ok("memory", found);
    }
    let found = format!("{found}: requests above {} are refused", size(request_max as u64));
    Finding::warning("memory", found, "add memory, or lower --shards or socket.request.max.bytes")
}

fn governor(host: &Host) -> Finding {
    match host.governors.join(", ").as_str() {
        "" => Finding::ok("CPU governor", "none: this kernel does not set the frequency"),
        "performance" => Finding::ok("CPU governor", "performance"),
        others => Finding::warning(
            "CPU governor",
            format!("{others}: processors slow down when idle, which adds latency"),
            "cpupower frequency-set --governor performance",
        )
        .with_fix_commands(["echo performance | tee /sys/devices/system/cpu/cpufreq/policy*/scaling_governor".into()]),
    }
}

fn clock(host: &Host) -> Finding {
    match host.is_clock_synchronised {
        Some(true) => Finding::ok("clock", "synchronised"),
        Some(false) => Finding::warning(
            "clock",
            "not synchronised: a wrong clock refuses records, or deletes them too early",
            "timedatectl set-ntp true, or install chrony",
        )
        .with_fix_commands(["timedatectl set-ntp true".into()]),
        None => Finding::warning("clock", "this process may not ask whether it is synchronised", "see timedatectl"),
    }
}

fn clock_source(source: &str) -> Finding {
    if !SLOW_CLOCK_SOURCES.contains(&source) {
        return Finding::ok("clock source", source);
    }
    let remedy = "use tsc; `dmesg | grep -i clocksource` says why the kernel does not";
    Finding::warning("clock source", format!("{source} is slow to read, and every request reads it"), remedy)
}

fn judge_interrupts(Device { name, cpus_by_irq, numa_local_cpus }: &Device) -> Finding {
    let reached: BTreeSet<&usize> = cpus_by_irq.iter().flat_map(|(_, processors)| processors).collect();
    let found =
        format!("{name} has {} on {}", count(cpus_by_irq.len(), "interrupt"), count(reached.len(), "processor"));
    if 4 * reached.len() > cpus_by_irq.len().min(numa_local_cpus.len()) {
        return Finding::ok("interrupts", found);
    }
    let spread = cpus_by_irq.iter().zip(numa_local_cpus.iter().cycle());
    Finding::warning(
        "interrupts",
        format!("{found}, so the work of its queues piles up there"),
        "install irqbalance, or spread them with the commands that `check --script` prints",
    )
    .with_fix_commands(spread.map(|((number, _), cpu)| format!("echo {cpu} > /proc/irq/{number}/smp_affinity_list")))
}
