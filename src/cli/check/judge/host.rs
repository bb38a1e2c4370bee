//! Judges the kernel, the limits, the memory, the processors and the clock.
//!
//! | Subject | Warning | Failure |
//! |---|---|---|
//! | Kernel | The kernel is older than 6.1. | The kernel is older than 6.1, and io_uring does not work. |
//! | io_uring | | `kernel.io_uring_disabled` or seccomp forbids io_uring, or the kernel lacks an operation. |
//! | User | The check runs as root, so it cannot test permissions. | |
//! | Open files | The limit is below twice the broker's reserve. | The limit is too low even for the shards alone. |
//! | Locked memory | The limit is below what the io_uring rings need. | The kernel refuses to create the rings. |
//! | Memory | The memory is too small for `socket.request.max.bytes`. | |
//! | CPU governor | The governor is not `performance`. | |
//! | Clock | The clock is not synchronised, or has a slow source such as `hpet`. | |

use config::Config;
use limits::ShardMemory;
use units::{count, size};

use crate::cli::check::facts::{Host, IoUring};
use crate::cli::check::report::Finding;

const KERNEL_MIN: (u32, u32) = (6, 1);
/// Reading these takes a system call and microseconds, and the broker reads the clock for every request.
const SLOW_CLOCK_SOURCES: [&str; 3] = ["hpet", "acpi_pm", "jiffies"];

pub(super) fn judge(config: &Config, host: &Host) -> Vec<Finding> {
    let executors = config.process.shards + 1;
    let findings = [
        kernel(host),
        io_uring(host, executors),
        user(host),
        open_files(config, host),
        locked_memory(host, executors),
        memory(config, host),
        governor(host),
        clock(host),
    ];
    findings.into_iter().chain(host.clock_source.as_deref().map(clock_source)).collect()
}

fn kernel(host: &Host) -> Finding {
    let mut numbers = host.kernel.split(|it: char| !it.is_ascii_digit()).map(|it| it.parse().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    if version >= KERNEL_MIN {
        return Finding::ok("kernel", format!("Linux {}", host.kernel));
    }
    // Some distributions add a newer io_uring to an old kernel.
    let finding = if matches!(host.io_uring, IoUring::Works) { Finding::warning } else { Finding::failure };
    let wanted = format!("{}.{}", KERNEL_MIN.0, KERNEL_MIN.1);
    finding(
        "kernel",
        format!("Linux {} is older than {wanted}", host.kernel),
        format!("install Linux {wanted} or later"),
    )
}

fn io_uring(host: &Host, executors: usize) -> Finding {
    let failure = |found: String, remedy: &str| Finding::failure("io_uring", found, remedy);
    match &host.io_uring {
        IoUring::Works => Finding::ok("io_uring", format!("{executors} executors start, with all operations")),
        IoUring::Refused(_) if host.io_uring_disabled == 2 || host.io_uring_disabled == 1 && host.user.id != 0 => {
            failure(
                format!("forbidden by kernel.io_uring_disabled = {}", host.io_uring_disabled),
                "sysctl kernel.io_uring_disabled=0, and the same in /etc/sysctl.d",
            )
        }
        IoUring::Refused(why) if host.has_seccomp_filter => failure(
            format!("refused under a seccomp filter: {why}"),
            "allow io_uring_setup, io_uring_enter and io_uring_register in the container's profile or the unit",
        ),
        IoUring::Refused(why) => failure(
            format!("refused: {why}"),
            "use a current kernel with CONFIG_IO_URING, and let SELinux or AppArmor allow io_uring",
        ),
        IoUring::LacksLockedMemory => {
            failure(format!("{executors} executors cannot lock their rings"), "raise the limit of locked memory")
        }
        IoUring::Failed(why) => failure(
            format!("{executors} executors do not start: {why}"),
            "raise the limits of open files, locked memory and tasks, or lower --shards",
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
    // Root is exempt, and some kernels do not count the rings.
    let finding = if matches!(host.io_uring, IoUring::LacksLockedMemory) { Finding::failure } else { Finding::warning };
    let remedy = "ulimit -l unlimited; a systemd unit has its own limit, LimitMEMLOCK=infinity";
    finding("locked memory", format!("{limit}, but the rings need up to {}", size(needed)), remedy)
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
        ),
    }
}

fn clock(host: &Host) -> Finding {
    match host.is_clock_synchronised {
        Some(true) => Finding::ok("clock", "synchronised"),
        Some(false) => Finding::warning(
            "clock",
            "not synchronised: a wrong clock refuses records, or deletes them too early",
            "timedatectl set-ntp true, or install chrony",
        ),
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
