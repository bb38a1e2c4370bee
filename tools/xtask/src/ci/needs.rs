//! What some tests need from the machine, and how the gate finds out whether this machine has it.
//!
//! Such a test is marked `#[ignore = "needs mounts, FUSE"]`, so that a plain `cargo test` reports it as ignored. The
//! gate runs it if the probe of each need succeeds.
//! Invariants: a probe leaves nothing behind, except that it installs SeaweedFS, which Debian has no package of.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{Ipv6Addr, TcpListener};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use project::command::{command, quietly};
use project::install::seaweedfs;
use project::workspace;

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
    SeaweedFs,
    /// The clients and other programs that the step `tools` installs.
    Tools,
}

const NAMES: [(&str, Need); 11] = [
    ("mounts", Need::Mounts),
    ("FUSE", Need::Fuse),
    ("network namespaces", Need::NetworkNamespaces),
    ("TUN devices", Need::Tun),
    ("cgroups", Need::Cgroups),
    ("IPv6", Need::Ipv6),
    ("8 MiB of locked memory", Need::LockedMemory),
    ("huge pages", Need::HugePages),
    ("io_uring", Need::IoUring),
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
            Need::IoUring => project::io_uring::probe(),
            Need::SeaweedFs => seaweedfs::path_with_weed().map(drop),
            // A missing program fails the test.
            Need::Tools => Ok(()),
        }
    }
}

/// Removes the tests whose needs are met from `skips`, and returns their names. For the others that list needs, adds
/// every unmet need to `missing`, and the error of its probe to the reason.
pub(super) fn take_possible(skips: &mut Vec<Skip>, probe: impl Fn(Need) -> Result<()>) -> Vec<String> {
    let mut errors: BTreeMap<Need, Option<String>> = BTreeMap::new();
    let mut error_of = |need| {
        let in_one_line = |error| format!("{error:#}").replace('\n', " ");
        errors.entry(need).or_insert_with(|| probe(need).err().map(in_one_line)).clone()
    };
    let is_possible = |skip: &mut Skip| {
        let Some(needs) = Need::listed_in(&skip.reason) else { return false };
        for need in needs {
            if let Some(error) = error_of(need) {
                skip.reason += &format!(" ({error})");
                skip.missing.push(need.name().to_owned());
            }
        }
        skip.missing.is_empty()
    };
    skips.extract_if(.., is_possible).map(|skip| skip.test).collect()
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
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the call only writes into the struct.
    ensure!(unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &raw mut limit) } == 0, "getrlimit failed");
    ensure!(limit.rlim_max >= 8 << 20, "the limit is {} bytes", limit.rlim_max);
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
        let skip = |test: &str, reason: &str| Skip { test: test.into(), reason: reason.into(), missing: Vec::new() };
        let long = skip("c", "takes minutes: cargo xtask outages");
        let mut skips = vec![skip("a", "needs mounts"), skip("b", "needs mounts, FUSE"), long.clone()];
        let possible = take_possible(&mut skips, |need| {
            ensure!(need == Need::Mounts, "no device");
            Ok(())
        });
        assert_eq!(possible, ["a"]);
        let without_fuse = Skip { missing: vec!["FUSE".into()], ..skip("b", "needs mounts, FUSE (no device)") };
        assert_eq!(skips, [without_fuse, long]);
    }

    #[test]
    fn a_skip_names_every_unmet_need() {
        let mut skips = vec![Skip { test: "a".into(), reason: "needs io_uring, FUSE".into(), missing: Vec::new() }];
        take_possible(&mut skips, |_| anyhow::bail!("refused"));
        assert_eq!(skips[0].missing, ["io_uring", "FUSE"]);
    }
}
