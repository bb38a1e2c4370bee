//! The processor architectures of the virtual machines. Finds or builds the broker and its C libraries for each.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use project::build;
use project::command::{capture, cargo, command, run};
use project::install::{Need, ensure_packages};

const ARM_TARGET: &str = "aarch64-unknown-linux-gnu";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Arch {
    X86_64,
    Aarch64,
}

impl Arch {
    /// Returns the argument that belongs to this architecture.
    fn either<T>(self, x86_64: T, aarch64: T) -> T {
        match self {
            Arch::X86_64 => x86_64,
            Arch::Aarch64 => aarch64,
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.either("x86_64", "aarch64")
    }

    pub(super) fn debian_name(self) -> &'static str {
        self.either("amd64", "arm64")
    }

    /// The full name of gcc, or of one of the binutils, for this architecture, such as `aarch64-linux-gnu-nm`.
    pub(super) fn tool(self, name: &str) -> String {
        format!("{}-linux-gnu-{name}", self.name())
    }

    /// The shared libraries of the broker: the file on the host, and its path in the guest.
    pub(super) fn libraries(self) -> Result<Vec<(PathBuf, &'static Path)>> {
        let loader = self.either("lib64/ld-linux-x86-64.so.2", "lib/ld-linux-aarch64.so.1");
        let find = |path: &'static Path| {
            let flag = format!("-print-file-name={}", path.file_name().unwrap_or_default().display());
            Ok((capture(&mut command(self.tool("gcc"), [flag]))?.trim().into(), path))
        };
        [loader, "lib/libc.so.6", "lib/libm.so.6", "lib/libgcc_s.so.1"].map(Path::new).into_iter().map(find).collect()
    }

    /// Returns the first of the `given` broker programs that was built for this architecture. Builds one if there is none.
    pub(super) fn server(self, given: &[PathBuf]) -> Result<PathBuf> {
        if self == Arch::Aarch64 {
            ensure_packages(Need::Arm)?;
        }
        for file in given {
            if self.can_run(file).with_context(|| file.display().to_string())? {
                return Ok(file.canonicalize()?);
            }
        }
        match self {
            Arch::X86_64 => build::optimised("chronik-server"),
            Arch::Aarch64 => cross_build(),
        }
    }

    /// Whether the ELF header of `program` names this architecture.
    fn can_run(self, program: &Path) -> Result<bool> {
        let mut machine = [0; 2];
        File::open(program)?.read_exact_at(&mut machine, std::mem::offset_of!(libc::Elf64_Ehdr, e_machine) as u64)?;
        Ok(u16::from_le_bytes(machine) == self.either(libc::EM_X86_64, libc::EM_AARCH64))
    }
}

/// Builds the broker for ARM, and returns its path. The profile is `dev`, because optimising would take longer than it
/// saves in the guest.
fn cross_build() -> Result<PathBuf> {
    let library = capture(&mut command("rustc", ["--print=target-libdir", "--target", ARM_TARGET]))?;
    ensure!(Path::new(library.trim()).exists(), "run `rustup target add {ARM_TARGET}`");
    let folder = super::home().join("build");
    let mut build = cargo(["build", "--quiet", "--package=chronik", "--bin=chronik-server", "--target", ARM_TARGET]);
    build.arg("--target-dir").arg(&folder).env("CARGO_INCREMENTAL", "0");
    run(build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", Arch::Aarch64.tool("gcc")))?;
    Ok(folder.join(ARM_TARGET).join("debug/chronik-server"))
}
