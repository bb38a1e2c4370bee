//! Debian packages: what each is needed for, how to detect that it is missing, and its installation.
//!
//! Invariants: apt is not called if nothing is missing.
//! Not here: other distributions. On those, the error lists the missing packages by their Debian names.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::command::{capture, command, exists, quietly};

/// The purpose for which a group of packages is installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// To compile the workspace (librdkafka's C sources come inside a crate).
    Build,
    /// To lint the source code that is not Rust.
    Linters,
    /// To run the third-party clients and the fault tests.
    Clients,
    /// To build the clients' own test suites.
    Suites,
    /// To run a virtual machine whose power can be cut.
    PowerCut,
    /// To boot other kernels under QEMU.
    Kernels,
    /// To build for aarch64, and to emulate that processor.
    Arm,
    FileSystems,
    /// To emulate drives with a limited rate.
    LimitedDrives,
    /// To install the packages into a fresh system.
    Packages,
    /// To build and run the container image.
    Containers,
    Profiles,
}

#[derive(Clone, Copy)]
enum Probe {
    Program(&'static str),
    File(&'static str),
    /// For a package whose files have different paths on different processors.
    Package(&'static str),
}

const PACKAGES: &[(Need, &str, Probe)] = &[
    (Need::Build, "git", Probe::Program("git")),
    (Need::Build, "make", Probe::Program("make")),
    (Need::Build, "gcc", Probe::Program("gcc")),
    (Need::Build, "g++", Probe::Program("g++")),
    (Need::Build, "zlib1g-dev", Probe::File("/usr/include/zlib.h")),
    (Need::Build, "libssl-dev", Probe::File("/usr/include/openssl/ssl.h")),
    (Need::Build, "pkg-config", Probe::Program("pkg-config")),
    (Need::Linters, "shellcheck", Probe::Program("shellcheck")),
    (Need::Linters, "libfuse3-dev", Probe::File("/usr/include/fuse3/fuse.h")),
    (Need::Clients, "openssl", Probe::Program("openssl")),
    (Need::Clients, "libfuse3-dev", Probe::File("/usr/include/fuse3/fuse.h")),
    (Need::Clients, "fio", Probe::Program("fio")),
    (Need::Clients, "curl", Probe::Program("curl")),
    (Need::Clients, "jq", Probe::Program("jq")),
    (Need::Clients, "kcat", Probe::Program("kcat")),
    (Need::Clients, "krb5-kdc", Probe::File("/usr/sbin/krb5kdc")),
    (Need::Clients, "krb5-admin-server", Probe::File("/usr/sbin/kadmin.local")),
    (Need::Clients, "krb5-user", Probe::Program("kinit")),
    (Need::Clients, "libsasl2-modules-gssapi-mit", Probe::Package("libsasl2-modules-gssapi-mit")),
    (Need::Clients, "e2fsprogs", Probe::File("/sbin/mkfs.ext4")),
    (Need::Clients, "rsyslog-kafka", Probe::Package("rsyslog-kafka")),
    (Need::Clients, "util-linux", Probe::Program("unshare")),
    (Need::Clients, "iproute2", Probe::File("/sbin/ip")),
    (Need::Clients, "nftables", Probe::File("/usr/sbin/nft")),
    (Need::Clients, "dnsmasq-base", Probe::File("/usr/sbin/dnsmasq")),
    (Need::Clients, "chromium", Probe::Program("chromium")),
    (Need::Clients, "chromium-driver", Probe::Program("chromedriver")),
    (Need::Clients, "prometheus", Probe::Program("prometheus")),
    (Need::Clients, "fonts-dejavu-core", Probe::Package("fonts-dejavu-core")),
    (Need::Clients, "systemd", Probe::Program("systemd-analyze")),
    (Need::Packages, "debootstrap", Probe::File("/usr/sbin/debootstrap")),
    (Need::Packages, "systemd-container", Probe::Program("systemd-nspawn")),
    (Need::Packages, "iproute2", Probe::File("/sbin/ip")),
    (Need::Packages, "openssh-client", Probe::Program("ssh")),
    (Need::Packages, "dpkg-dev", Probe::Program("dpkg-shlibdeps")),
    (Need::Packages, "rpm", Probe::Program("rpmbuild")),
    (Need::Packages, "xz-utils", Probe::Program("xz")),
    (Need::Containers, "podman", Probe::Program("podman")),
    (Need::Containers, "runc", Probe::Package("runc")),
    (Need::Profiles, "linux-perf", Probe::Program("perf")),
    (Need::Suites, "libzstd-dev", Probe::File("/usr/include/zstd.h")),
    (Need::Suites, "rapidjson-dev", Probe::File("/usr/include/rapidjson/rapidjson.h")),
    (Need::PowerCut, "user-mode-linux", Probe::Program("linux.uml")),
    (Need::PowerCut, "dmsetup", Probe::File("/sbin/dmsetup")),
    (Need::Kernels, "qemu-system-x86", Probe::Program("qemu-system-x86_64")),
    (Need::Kernels, "cpio", Probe::Program("cpio")),
    (Need::Kernels, "kmod", Probe::File("/sbin/depmod")),
    (Need::Kernels, "e2fsprogs", Probe::File("/sbin/mkfs.ext4")),
    (Need::Arm, "qemu-system-arm", Probe::Program("qemu-system-aarch64")),
    (Need::Arm, "gcc-aarch64-linux-gnu", Probe::Program("aarch64-linux-gnu-gcc")),
    (Need::Arm, "libc6-dev-arm64-cross", Probe::Package("libc6-dev-arm64-cross")),
    (Need::FileSystems, "xfsprogs", Probe::File("/sbin/mkfs.xfs")),
    (Need::LimitedDrives, "libfuse3-dev", Probe::File("/usr/include/fuse3/fuse.h")),
];

/// Fails if a package is missing, with the command that installs it. Installs nothing.
pub fn require_packages(need: Need) -> Result<()> {
    let missing = missing(need);
    ensure!(
        missing.is_empty(),
        "these Debian packages are missing: {}. As root: {}",
        missing.join(" "),
        by_hand(&missing)
    );
    Ok(())
}

/// Installs the missing packages. If that is not possible, the error gives the command to run by hand.
pub fn ensure_packages(need: Need) -> Result<()> {
    let missing = missing(need);
    if missing.is_empty() {
        return Ok(());
    }
    let Some(prefix) = exists("apt-get").then(may_install).flatten() else { return require_packages(need) };
    println!("installing {}", missing.join(" "));
    let apt = |arguments: &[&str]| {
        let words: Vec<&str> = prefix.iter().chain(&["apt-get"]).chain(arguments).copied().collect();
        let mut apt = command(words[0], &words[1..]);
        quietly(apt.env("DEBIAN_FRONTEND", "noninteractive"))
    };
    let arguments = [&["install", "-y", "-q", "--no-install-recommends"][..], &missing].concat();
    // If this fails, the package lists may be missing or old, as on a fresh machine.
    let installed = apt(&arguments).or_else(|_| apt(&["update", "-q"]).and_then(|()| apt(&arguments)));
    installed.with_context(|| by_hand(&missing))
}

fn missing(need: Need) -> Vec<&'static str> {
    let absent = PACKAGES.iter().filter(|(for_what, _, probe)| *for_what == need && !is_there(*probe));
    absent.map(|(_, package, _)| *package).collect()
}

fn by_hand(packages: &[&str]) -> String {
    format!("apt-get install -y --no-install-recommends {}", packages.join(" "))
}

/// Returns the command prefix that `apt-get` needs: `sudo`, or an empty prefix for root. Returns `None` if this user
/// cannot install packages.
fn may_install() -> Option<&'static [&'static str]> {
    if quietly(&mut command("test", ["-w", "/var/lib/dpkg/lock"])).is_ok() {
        Some(&[])
    } else if exists("sudo") && quietly(&mut command("sudo", ["-n", "true"])).is_ok() {
        Some(&["sudo", "-n"])
    } else {
        None
    }
}

fn is_there(probe: Probe) -> bool {
    match probe {
        Probe::Program(name) => exists(name),
        Probe::File(path) => Path::new(path).exists(),
        Probe::Package(name) => {
            // dpkg prints one status for each architecture of the package, without a separator.
            capture(&mut command("dpkg-query", ["--show", "--showformat=${db:Status-Status}", name]))
                .is_ok_and(|status| status.starts_with("installed"))
        }
    }
}
