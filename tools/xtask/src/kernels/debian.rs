//! Makes a guest's kernel and its initial file system from Debian's packages.
//!
//! Invariants: packages come from the mirror that the host's apt uses, and apt verifies them. They are only unpacked,
//!   and apt keeps its lists for them in a temporary folder, so the host stays as it is.
//! Why the flavour `cloud`: it is a third of the download, and has the drivers that a virtual machine needs.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use project::command::{capture, command, quietly};
use project::install::once;
use project::workspace::empty_folder;

use super::arch::Arch;

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
const BUSYBOX_SUITE: &str = "bookworm";
const DRIVERS: [&str; 4] = ["virtio_pci", "virtio_net", "nvme", "ext4"];

/// One of Debian's kernel packages.
#[derive(Clone, Copy)]
pub(super) struct Kernel {
    pub arch: Arch,
    /// The Debian release that has the package, such as `bookworm`.
    pub suite: &'static str,
    /// The first two numbers of the kernel's version, such as `6.1`. The suite's newest kernel of that series is used.
    pub series: &'static str,
}

impl Kernel {
    /// Returns the kernel's image, and an initramfs in `folder` that runs the script `init`. The guest must load
    /// the kernel modules in `/modules` in the order of their file names.
    pub(super) fn prepare(self, init: &str, folder: &Path) -> Result<(PathBuf, PathBuf)> {
        let pattern = format!("^linux-image-{}[.].*-cloud-{}$", self.series, self.arch.debian_name());
        let linux = unpack(&format!("linux-{}", self.series), self.arch, self.suite, &pattern)?;
        let busybox = unpack("busybox", self.arch, BUSYBOX_SUITE, "^busybox-static$")?;
        let (release, modules) = modules(&linux)?;

        let tree = empty_folder(folder.join("initramfs"))?;
        for name in ["bin", "lib", "lib64", "modules"] {
            fs::create_dir(tree.join(name))?;
        }
        let copy = |from: &Path, to: &Path| fs::copy(from, tree.join(to)).with_context(|| from.display().to_string());
        copy(&busybox.join("bin/busybox"), Path::new("bin/busybox"))?;
        for (library, path) in self.arch.libraries()? {
            copy(&library, path)?;
        }
        for (index, module) in modules.iter().enumerate() {
            let name = module.file_name().unwrap_or_default().display();
            copy(module, Path::new(&format!("modules/{index:02}-{name}")))?;
        }
        fs::write(tree.join("init"), init)?;
        fs::set_permissions(tree.join("init"), fs::Permissions::from_mode(0o755))?;

        let names = folder.join("initramfs.list");
        let archive = folder.join("initramfs.cpio");
        fs::write(&names, capture(command("find", ["."]).current_dir(&tree))?)?;
        let mut cpio = command("cpio", ["--create", "--format=newc", "--owner=0:0", "-O"]);
        quietly(cpio.arg(&archive).current_dir(&tree).stdin(File::open(names)?))?;
        Ok((linux.join(format!("boot/vmlinuz-{release}")), archive))
    }
}

/// Returns the version of the kernel that is unpacked in `linux`, and the module files for [`DRIVERS`] in loading order.
fn modules(linux: &Path) -> Result<(String, Vec<PathBuf>)> {
    if !linux.join("lib").exists() {
        symlink("usr/lib", linux.join("lib"))?;
    }
    let folder = fs::read_dir(linux.join("lib/modules"))?.next().context("the kernel has no modules")??;
    let release = folder.file_name().display().to_string();
    if !folder.path().join("modules.dep").exists() {
        quietly(command("/sbin/depmod", [&release, "--basedir"]).arg(linux))?;
    }
    let mut modprobe = command("/sbin/modprobe", ["--show-depends", "--all", "--set-version", &release, "--dirname"]);
    let steps = capture(modprobe.arg(linux).args(DRIVERS))?;
    let mut modules = Vec::new();
    for file in steps.lines().filter_map(|step| Some(PathBuf::from(step.strip_prefix("insmod ")?.trim()))) {
        if !modules.contains(&file) {
            modules.push(file);
        }
    }
    Ok((release, modules))
}

/// Unpacks the newest package whose name matches `pattern`, unless an earlier run has done so. Returns the folder
/// with its files.
fn unpack(name: &str, arch: Arch, suite: &str, pattern: &str) -> Result<PathBuf> {
    let folder = super::home().join(format!("{name}-{}", arch.name()));
    once(&folder, &format!("{suite} {pattern}"), || {
        let state = tempfile::tempdir()?;
        let state = state.path();
        let arch = arch.debian_name();
        let source = format!("deb [target=Packages signed-by={KEYRING}] {} {suite} main\n", mirror()?);
        fs::write(state.join("sources.list"), source)?;
        fs::create_dir(state.join("lists"))?;
        let settings = [
            format!("Dir::Etc::SourceList={}/sources.list", state.display()),
            format!("Dir::State::Lists={}/lists", state.display()),
            format!("Dir::Cache={}", state.display()),
            format!("APT::Architecture={arch}"),
            format!("APT::Architectures={arch}"),
            "Dir::Etc::SourceParts=-".into(),
            "Dir::State::Status=/dev/null".into(),
        ];
        let apt = |program, arguments: &[&str]| {
            capture(command(program, settings.iter().flat_map(|it| ["-o", it])).args(arguments).current_dir(&folder))
        };
        apt("apt-get", &["update", "--error-on=any"])?;
        let found = apt("apt-cache", &["search", "--names-only", pattern])?;
        apt("apt-get", &["download", newest(&found).with_context(|| format!("{suite} has no {pattern}"))?])?;
        let package = fs::read_dir(&folder)?.next().context("apt has downloaded nothing")??.path();
        quietly(command("dpkg-deb", ["--extract"]).arg(&package).arg(&folder))?;
        Ok(fs::remove_file(package)?)
    })?;
    Ok(folder)
}

/// The URL of the Debian mirror that the host uses.
fn mirror() -> Result<String> {
    let mirrors = capture(&mut command("apt-get", ["indextargets", "--format", "$(REPO_URI)", "Label: Debian"]))?;
    Ok(mirrors.lines().next().context("apt knows no mirror of Debian: run `apt-get update`")?.to_owned())
}

/// The package with the highest numbers in its name, from the output of `apt-cache search`.
fn newest(found: &str) -> Option<&str> {
    let numbers = |name: &&str| Vec::from_iter(name.split(|it: char| !it.is_ascii_digit()).flat_map(str::parse::<u32>));
    found.lines().filter_map(|line| line.split(' ').next()).max_by_key(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        let found = "linux-image-6.18.15+deb13-cloud-amd64 - Linux\nlinux-image-6.18.9+deb13-cloud-amd64 - Linux\n";
        assert_eq!(newest(found), Some("linux-image-6.18.15+deb13-cloud-amd64"));
        assert_eq!(newest(""), None);
    }
}
