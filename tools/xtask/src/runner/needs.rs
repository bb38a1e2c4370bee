//! What some tests need from the machine, and how to find out whether this machine has it.
//!
//! Such a test is marked `#[ignore = "needs mounts, FUSE"]`, so that a plain `cargo test` reports it as ignored. A suite
//! runs it if the probe of each need succeeds.
//! Invariants: a probe leaves nothing behind, except that it installs SeaweedFS, which Debian has no package of.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{Ipv6Addr, TcpListener};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use project::command::{command, quietly};
use project::install::seaweedfs;
use project::workspace;
use rustix::process::{Resource, getrlimit};

use super::tally::Skip;

/// A privilege, a feature of the kernel, or outside programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    Mounts,
    Fuse,
    NetworkNamespaces,
    Tun,
    Cgroups,
    Ipv6,
    LockedMemory,
    HugePages,
    IoUring,
    /// A build folder on a file system in which the broker reuses the files of deleted segments.
    Extents,
    SeaweedFs,
    /// The clients and other programs that the step `tools` installs.
    Tools,
}

const NAMES: [(&str, Need); 12] = [
    ("mounts", Need::Mounts),
    ("FUSE", Need::Fuse),
    ("network namespaces", Need::NetworkNamespaces),
    ("TUN devices", Need::Tun),
    ("cgroups", Need::Cgroups),
    ("IPv6", Need::Ipv6),
    ("8 MiB of locked memory", Need::LockedMemory),
    ("huge pages", Need::HugePages),
    ("io_uring", Need::IoUring),
    ("ext4 or XFS", Need::Extents),
    ("SeaweedFS", Need::SeaweedFs),
    ("cargo xtask tools", Need::Tools),
];

impl Need {
    /// The needs that the reason of an ignored test lists. `None`: the reason is of another kind.
    pub(crate) fn listed_in(reason: &str) -> Option<Vec<Need>> {
        let named = |name| NAMES.iter().find(|(known, _)| *known == name).map(|(_, need)| *need);
        reason.strip_prefix("needs ")?.split(", ").map(named).collect()
    }

    /// The name by which the reason of an ignored test lists this need.
    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(_, need)| *need == self).expect("every need has a name").0
    }

    /// Whether an ordinary user may have it, without installing anything.
    pub(super) fn is_ordinary(self) -> bool {
        matches!(self, Need::Ipv6 | Need::LockedMemory | Need::HugePages | Need::IoUring | Need::Extents)
    }

    /// Tries to use the privilege or feature.
    pub(super) fn probe(self) -> Result<()> {
        match self {
            Need::Mounts => probe_mounts(),
            Need::Fuse => File::options().write(true).open("/dev/fuse").map(drop).context("/dev/fuse"),
            Need::NetworkNamespaces => {
                quietly(&mut command("unshare", ["--net", "/sbin/ip", "link", "add", "probe", "type", "bridge"]))?;
                quietly(&mut command("unshare", ["--net", "/usr/sbin/nft", "add", "table", "ip", "probe"]))
            }
            Need::Tun => quietly(&mut command("unshare", ["--net", "/sbin/ip", "tuntap", "add", "mode", "tun"])),
            Need::Cgroups => probe_cgroup("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
                .or_else(|_| probe_cgroup("/sys/fs/cgroup", "memory.max")),
            Need::Ipv6 => TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).map(drop).context("listening on ::1"),
            Need::LockedMemory => probe_locked_memory(),
            Need::HugePages => probe_huge_pages(),
            // The probe's ring fits into less locked memory than a broker's rings do.
            Need::IoUring => project::io_uring::probe().and_then(|()| probe_locked_memory()),
            Need::Extents => probe_file_system(),
            Need::SeaweedFs => seaweedfs::path_with_weed().map(drop),
            // A missing program fails the test.
            Need::Tools => Ok(()),
        }
    }
}

/// Probes each need at most once.
pub(super) struct Probes<F> {
    probe: F,
    errors: BTreeMap<Need, Option<String>>,
}

impl<F: Fn(Need) -> Result<()>> Probes<F> {
    pub(super) fn new(probe: F) -> Self {
        Self { probe, errors: BTreeMap::new() }
    }

    /// Succeeds if the machine meets all needs of a test. The skip names every unmet need, and the error of its probe.
    pub(super) fn admit(&mut self, test: &str, needs: &[Need]) -> Result<(), Skip> {
        let (mut missing, mut reasons) = (Vec::new(), Vec::new());
        for need in needs {
            let probe = || (self.probe)(*need).err().map(|error| format!("{error:#}").replace('\n', " "));
            if let Some(error) = self.errors.entry(*need).or_insert_with(probe) {
                missing.push(need.name().to_owned());
                reasons.push(format!("{} ({error})", need.name()));
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(Skip { test: test.to_owned(), reason: format!("needs {}", reasons.join(", ")), missing })
    }
}

/// Tries to make a network namespace that is connected to nothing. Most systems let any user do that.
pub(super) fn probe_private_loopback() -> Result<()> {
    quietly(&mut command("unshare", ["--net", "true"]))
        .or_else(|_| quietly(&mut command("unshare", ["--map-root-user", "--net", "true"])))
}

fn probe_mounts() -> Result<()> {
    let folder = workspace::target().join(format!("probe-{}", std::process::id()));
    let image = folder.join("image");
    fs::create_dir_all(&folder)?;
    File::create(&image)?.set_len(4 << 20)?;
    // The mount ends with its namespace.
    let mounted = quietly(command("/sbin/mkfs.ext4", ["-q", "-F"]).arg(&image))
        .and_then(|()| quietly(command("unshare", ["--mount", "mount", "-o", "loop"]).arg(&image).arg(&folder)));
    fs::remove_dir_all(&folder)?;
    mounted
}

fn probe_cgroup(root: &str, limit: &str) -> Result<()> {
    let cgroup = Path::new(root).join(format!("chronik-probe-{}", std::process::id()));
    fs::create_dir(&cgroup).with_context(|| format!("making a cgroup in {root}"))?;
    let has_limit = cgroup.join(limit).exists();
    fs::remove_dir(&cgroup)?;
    ensure!(has_limit, "a cgroup in {root} has no {limit}");
    Ok(())
}

fn probe_locked_memory() -> Result<()> {
    let limit = getrlimit(Resource::Memlock).maximum.unwrap_or(u64::MAX);
    ensure!(limit >= 8 << 20, "the limit of locked memory is {limit} bytes");
    Ok(())
}

fn probe_file_system() -> Result<()> {
    let folder = workspace::target();
    let kind = rustix::fs::statfs(&folder)?.f_type;
    ensure!([libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC].contains(&kind), "{} is on neither", folder.display());
    Ok(())
}

fn probe_huge_pages() -> Result<()> {
    const SETTING: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
    ensure!(!fs::read_to_string(SETTING).context(SETTING)?.contains("[never]"), "{SETTING} says never");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_runs_only_if_all_its_needs_are_met() {
        let mut probes = Probes::new(|need| {
            ensure!(need == Need::Mounts, "no device");
            Ok(())
        });
        assert_eq!(probes.admit("a", &[Need::Mounts]), Ok(()));
        let without_fuse = Skip { missing: vec!["FUSE".into()], ..Skip::for_reason("needs FUSE (no device)", "b") };
        assert_eq!(probes.admit("b", &[Need::Mounts, Need::Fuse]), Err(without_fuse));
        assert_eq!(Need::listed_in("takes minutes: cargo xtask outages"), None);
    }

    #[test]
    fn a_skip_names_every_unmet_need() {
        let needs = Need::listed_in("needs io_uring, FUSE").unwrap();
        let skip = Probes::new(|_| anyhow::bail!("refused")).admit("a", &needs).unwrap_err();
        assert_eq!(skip.missing, ["io_uring", "FUSE"]);
    }
}
