//! Why executors run without io_uring, and how an operator gets it. The log, `check` and `health` all show these words.

use std::{fs, io};

/// The values of the setting `io-uring`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IoUringUse {
    /// Executors use epoll if they cannot all have io_uring.
    #[default]
    Auto,
    Required,
    Off,
}

/// Why the executors run without io_uring, and what the operator can do about it.
#[derive(Clone, Debug)]
pub struct NoIoUring {
    /// The reason, worded as a clause that can follow "because".
    pub cause: String,
    /// What the operator should do, as a sentence. Text between backticks is a command or a setting.
    pub remedy: &'static str,
    /// Whether the limit of locked memory would suffice for these executors, but other processes of the user hold too
    /// much of it.
    pub others_hold_locked_memory: bool,
}

/// The facts about this process and its system that may explain why the kernel refuses io_uring.
pub(super) struct ProcessRestrictions {
    /// The value of the sysctl `kernel.io_uring_disabled`.
    io_uring_disabled_sysctl: u8,
    is_root: bool,
    has_seccomp_filter: bool,
    memlock_limit_bytes: u64,
    executor_count: usize,
}

/// Returns how much locked memory the io_uring rings of `executor_count` executors need, with a margin. Kernels before
/// Linux 6.14 need less.
pub fn memlock_bytes_needed(executor_count: usize) -> u64 {
    /// glommio refuses to start if the limit of locked memory is below this.
    const GLOMMIO_MEMLOCK_BYTES_MIN: u64 = 512 << 10;
    // An executor has four rings (ours, and glommio's three). Each ring has two queues, and each queue takes at least
    // one page.
    let each = (8 * rustix::param::page_size() as u64).max(64 << 10);
    (executor_count as u64 * each).max(GLOMMIO_MEMLOCK_BYTES_MIN)
}

impl ProcessRestrictions {
    pub(super) fn of_this_process(memlock_bytes: u64, executor_count: usize) -> ProcessRestrictions {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let is_filter = |line: &str| line.split_whitespace().eq(["Seccomp:", "2"]);
        ProcessRestrictions {
            io_uring_disabled_sysctl: read("/proc/sys/kernel/io_uring_disabled").trim().parse().unwrap_or(0),
            is_root: rustix::process::geteuid().is_root(),
            has_seccomp_filter: read("/proc/self/status").lines().any(is_filter),
            memlock_limit_bytes: memlock_bytes,
            executor_count,
        }
    }

    /// Derives a cause and a remedy from the `error` with which the creation of an io_uring executor has failed.
    pub(super) fn explain(&self, error: &io::Error) -> NoIoUring {
        // glommio reports a lack of locked memory only in the text of its error, and not in the error's kind.
        let text_names_memory = ["MemLockLimit", "os error 12)"].iter().any(|words| error.to_string().contains(words));
        let lacks_memory = error.kind() == io::ErrorKind::OutOfMemory || text_names_memory;
        let is_forbidden = matches!(error.raw_os_error(), Some(libc::EPERM | libc::EACCES | libc::ENOSYS));
        if lacks_memory && self.memlock_limit_bytes != u64::MAX {
            self.explain_memlock_shortage()
        } else if is_forbidden
            && (self.io_uring_disabled_sysctl == 2 || self.io_uring_disabled_sysctl == 1 && !self.is_root)
        {
            NoIoUring::new(
                format!("kernel.io_uring_disabled is {}", self.io_uring_disabled_sysctl),
                "Run `sysctl kernel.io_uring_disabled=0`, and put the same into /etc/sysctl.d.",
            )
        } else if is_forbidden && self.has_seccomp_filter {
            NoIoUring::new(
                "a seccomp filter forbids it".into(),
                "Allow io_uring_setup, io_uring_enter and io_uring_register in the container's profile or in the \
                 unit's SystemCallFilter; see docs/operate/systems.md#without-io_uring.",
            )
        } else if is_forbidden {
            NoIoUring::new(
                format!("the kernel refuses it: {error}"),
                "Use a kernel with CONFIG_IO_URING, and let SELinux or AppArmor allow io_uring.",
            )
        } else if error.kind() == io::ErrorKind::InvalidInput {
            NoIoUring::new("the kernel's io_uring is too old".into(), "Install Linux 6.1 or later.")
        } else {
            NoIoUring::new(
                format!("its rings cannot be set up: {error}"),
                "Raise the limits of open files, memory and tasks, or lower `shards`.",
            )
        }
    }

    fn explain_memlock_shortage(&self) -> NoIoUring {
        let needed = memlock_bytes_needed(self.executor_count);
        NoIoUring {
            cause: format!(
                "it needs {} KiB of locked memory, and all processes of this user together may lock {} KiB",
                needed >> 10,
                self.memlock_limit_bytes >> 10
            ),
            remedy: "Raise the limit: `LimitMEMLOCK=infinity` in a systemd unit, `--ulimit memlock=-1` for Docker, or \
                     `memlock` in /etc/security/limits.conf for a shell.",
            others_hold_locked_memory: needed <= self.memlock_limit_bytes,
        }
    }
}

impl NoIoUring {
    fn new(cause: String, remedy: &'static str) -> NoIoUring {
        NoIoUring { cause, remedy, others_hold_locked_memory: false }
    }

    /// Returns the sentence "`broker` runs in the slower mode without io_uring, because …". `broker` is a phrase such
    /// as "Broker 1".
    pub fn describe(&self, broker: &str) -> String {
        format!("{broker} runs in the slower mode without io_uring, because {}", self.cause)
    }

    pub(super) fn disabled_by_setting() -> NoIoUring {
        NoIoUring::new(
            "the setting io-uring is off".into(),
            "Remove the setting `io-uring`, unless a seccomp filter would kill the broker for using io_uring.",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: ProcessRestrictions = ProcessRestrictions {
        io_uring_disabled_sysctl: 0,
        is_root: false,
        has_seccomp_filter: false,
        memlock_limit_bytes: 8 << 20,
        executor_count: 9,
    };

    #[test]
    fn a_refusal_is_traced_to_its_cause() {
        let filtered = |io_uring_disabled_sysctl, is_root| ProcessRestrictions {
            io_uring_disabled_sysctl,
            is_root,
            has_seccomp_filter: true,
            ..PLAIN
        };
        for (restrictions, errno, remedy) in [
            (filtered(2, true), libc::EPERM, "sysctl"),
            (filtered(1, false), libc::EPERM, "sysctl"),
            (filtered(1, true), libc::EPERM, "SystemCallFilter"),
            (filtered(0, false), libc::ENOSYS, "SystemCallFilter"),
            (filtered(0, false), libc::EINVAL, "Linux 6.1"),
            (filtered(0, false), libc::EMFILE, "open files"),
            (PLAIN, libc::EACCES, "SELinux"),
            (PLAIN, libc::ENOMEM, "LimitMEMLOCK"),
            (
                ProcessRestrictions { memlock_limit_bytes: u64::MAX, ..PLAIN },
                libc::ENOMEM,
                "limits of open files, memory",
            ),
        ] {
            let explained = restrictions.explain(&io::Error::from_raw_os_error(errno));
            assert!(explained.remedy.contains(remedy), "{errno}: {explained:?}");
        }
    }

    #[test]
    fn a_limit_of_locked_memory_is_too_low_or_used_up_by_others() {
        let low = ProcessRestrictions { memlock_limit_bytes: 64 << 10, ..PLAIN }
            .explain(&io::Error::other("MemLockLimit(1/2)"));
        assert!(low.cause.ends_with("may lock 64 KiB") && !low.others_hold_locked_memory, "{low:?}");
        assert!(PLAIN.explain(&io::ErrorKind::OutOfMemory.into()).others_hold_locked_memory);
    }
}
