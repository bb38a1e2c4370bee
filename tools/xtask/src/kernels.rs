//! Runs the broker on other kernels and on ARM: each case boots one of Debian's kernels under QEMU.
//!
//! Owns: the table of cases, and the report. A failed check does not stop the other checks or cases.
//! Not here: power cuts (`powercut`), and measurements. Times on an emulated machine say nothing about speed.
//! Why QEMU, and not user-mode Linux as for power cuts: user-mode Linux has one processor, one kernel release and
//!   only the host's instruction set.

mod arch;
mod checks;
mod debian;
mod guest_broker;
mod machine;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use project::install::{Need, ensure_packages};
use project::{build, workspace};

use arch::Arch;
use checks::{Check, Fixture};
use debian::Kernel;
use machine::{Hardware, Machine};

/// Arguments of `cargo xtask kernels`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run only this case; may be given many times.
    #[arg(long, value_name = "CASE", value_parser = PossibleValuesParser::new(CASES.map(|case| case.name)))]
    only: Vec<String>,
    /// Use these brokers instead of building them, each for the cases of its architecture.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    server: Vec<PathBuf>,
    /// Use this chronik-bench instead of building one.
    #[arg(long, value_name = "FILE")]
    bench: Option<PathBuf>,
    /// The port on the host's loopback interface that is forwarded to the broker in the guest.
    #[arg(long, default_value_t = 22092)]
    port: u16,
}

/// A kernel and the emulated hardware that it boots on, and what is checked there.
struct Case {
    name: &'static str,
    kernel: Kernel,
    hardware: Hardware,
    /// The checks of this case alone. They run after [`checks::IN_EVERY_CASE`].
    checks: &'static [Check],
}

const LINUX_6_1: Kernel = Kernel { arch: Arch::X86_64, suite: "bookworm", series: "6.1" };
const LINUX_6_12: Kernel = Kernel { suite: "trixie", series: "6.12", ..LINUX_6_1 };
const TWO_PROCESSORS: Hardware = Hardware { processors: 2, threads_per_core: 1, nodes: 1, isolated: None };

const CASES: [Case; 6] = [
    Case {
        name: "5.10",
        kernel: Kernel { suite: "bullseye", series: "5.10", ..LINUX_6_1 },
        hardware: TWO_PROCESSORS,
        checks: &[checks::EPOLL, checks::REFUSES_TO_START],
    },
    Case { name: "6.1", kernel: LINUX_6_1, hardware: TWO_PROCESSORS, checks: &[checks::IO_URING] },
    Case {
        name: "6.12",
        kernel: LINUX_6_12,
        hardware: Hardware { processors: 4, isolated: Some("2-3"), ..TWO_PROCESSORS },
        checks: &[checks::IO_URING, checks::WARNS_OF_ISOLATION],
    },
    // From Linux 6.14 on, io_uring's rings count against the limit on locked memory.
    Case {
        name: "6.18",
        kernel: Kernel { suite: "trixie-backports", series: "6.18", ..LINUX_6_1 },
        hardware: TWO_PROCESSORS,
        checks: &[checks::IO_URING, checks::FITS_LOCKED_MEMORY],
    },
    Case {
        name: "numa",
        kernel: LINUX_6_12,
        hardware: Hardware { processors: 16, threads_per_core: 2, nodes: 2, ..TWO_PROCESSORS },
        checks: &[checks::IO_URING, checks::PINS_THREADS],
    },
    Case {
        name: "aarch64",
        kernel: Kernel { arch: Arch::Aarch64, ..LINUX_6_1 },
        hardware: TWO_PROCESSORS,
        checks: &[checks::IO_URING, checks::INLINE_CRC],
    },
];

pub(crate) fn run(options: &Options) -> Result<()> {
    ensure!(cfg!(target_arch = "x86_64"), "this command needs an x86-64 host");
    ensure_packages(Need::Kernels)?;
    let mut failed = Vec::new();
    for case in CASES.iter().filter(|case| options.only.is_empty() || options.only.iter().any(|it| it == case.name)) {
        if !case.run(options).inspect_err(|error| println!("{}: FAILED: {error:#}", case.name)).unwrap_or(false) {
            failed.push(case.name);
        }
    }
    ensure!(failed.is_empty(), "failed: {}; each has its console in {}", failed.join(", "), home().display());
    Ok(())
}

impl Case {
    /// Boots the machine and runs the checks. Returns whether all of them have passed.
    fn run(&self, options: &Options) -> Result<bool> {
        let server = self.kernel.arch.server(&options.server)?;
        let bench =
            options.bench.as_ref().map_or_else(|| build::optimised("chronik-bench"), |it| Ok(it.canonicalize()?))?;
        let folder = workspace::empty_folder(home().join(self.name))?;
        let machine = Machine::boot(self.kernel, self.hardware, &server, options.port, folder)?;
        println!("{}: {}", self.name, machine.shell("uname -srm")?);
        let mut fixture = Fixture::begin(&machine, server, bench)?;
        let mut has_passed = true;
        for (claim, check) in checks::IN_EVERY_CASE.iter().chain(self.checks) {
            let outcome = check(&mut fixture);
            has_passed &= outcome.is_ok();
            match outcome {
                Ok(()) => println!("  ok: {claim}"),
                Err(error) => println!("  FAILED: {claim}: {error:#}"),
            }
        }
        // Printing the guest's logs copies them into the file `console`, which outlives the machine.
        machine.shell("tail -n 200 /logs/*; dmesg")?;
        Ok(has_passed)
    }
}

/// The folder for downloads, builds and machines.
fn home() -> PathBuf {
    workspace::target().join("kernels")
}
