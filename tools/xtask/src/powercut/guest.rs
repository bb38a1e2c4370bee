//! Runs inside the virtual machine, as its process 1: mounts the file systems, logs every write, runs the test, and
//! powers the machine off.
//!
//! Invariants: the machine is powered off in any case; the file `outcome` says `ok` or what was wrong.
//! Not here: anything that could run on the host by mistake. The guest refuses to run unless it is process 1.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::command::{command, quietly};
use rustix::system::{RebootCommand, finit_module, reboot};

use super::machine::Boot;

const MODULES: [&str; 3] = ["dm-mod", "dm-bufio", "dm-log-writes"];
const RESULTS: &str = "/mnt";
const TEST: &str = "powercut::acknowledged_records_survive_the_power_cut";

/// Arguments of the hidden command `powercut-guest`.
#[derive(Args)]
pub(crate) struct GuestOptions {
    /// Path of `boot.json`.
    boot: PathBuf,
    /// Arguments that the kernel adds.
    #[arg(hide = true)]
    rest: Vec<String>,
}

/// Runs as process 1, and powers the machine off at the end.
pub(crate) fn run(options: &GuestOptions) -> Result<()> {
    ensure!(std::process::id() == 1, "this is what runs inside the machine of `cargo xtask powercut`");
    let outcome = live(&options.boot);
    let said = outcome.map_or_else(|error| format!("{error:#}"), |()| "ok".to_owned());
    println!("{said}");
    // If this write fails, the host finds no outcome, and treats that as a failure.
    let _unwritten = fs::write(Path::new(RESULTS).join("outcome"), said);
    reboot(RebootCommand::PowerOff).context("cannot power the machine off")
}

fn live(settings: &Path) -> Result<()> {
    let boot: Boot = serde_json::from_slice(&fs::read(settings).with_context(|| settings.display().to_string())?)?;
    mount("hostfs", "none", Path::new(RESULTS), &boot.results().display().to_string())?;
    mount("proc", "proc", Path::new("/proc"), "")?;
    mount("sysfs", "sysfs", Path::new("/sys"), "")?;
    // The kernel has mounted /dev already.
    ensure!(Path::new("/dev/ubda").exists(), "there is no disk");
    for folder in [Path::new("/run"), &boot.scratch] {
        mount("tmpfs", "tmpfs", folder, "")?;
    }
    loopback_up().context("the loopback interface")?;
    load_modules()?;
    let table = format!("0 {} log-writes /dev/ubda /dev/ubdb", boot.disk_bytes / 512);
    quietly(&mut guest("dmsetup", &["create", "--noudevsync", "writes", "--table", &table]))?;
    quietly(&mut guest("dmsetup", &["mknodes"]))?;
    let disk = boot.scratch.join("disk");
    fs::create_dir(&disk)?;
    mount(&boot.file_system, "/dev/mapper/writes", &disk, "")?;
    let test = run_test(&boot, &disk);
    // The kernel writes the log asynchronously, so give it time to write the remaining entries.
    std::thread::sleep(Duration::from_millis(500));
    test
}

fn run_test(boot: &Boot, disk: &Path) -> Result<()> {
    let mut test = guest(&boot.test_binary.display().to_string(), &[TEST, "--exact", "--ignored", "--nocapture"]);
    test.env("CHRONIK_TEST_SERVER", &boot.server).env("CHRONIK_POWERCUT_DISK", disk).env("TMPDIR", &boot.scratch);
    test.env("CHRONIK_POWERCUT_LEDGER", &boot.ledger).env("CHRONIK_POWERCUT_SECONDS", boot.seconds.to_string());
    if boot.copied {
        test.env("CHRONIK_POWERCUT_COPIED", "1");
    }
    if boot.without_io_uring {
        project::io_uring::forbid().context("installing the seccomp filter")?;
    }
    let output = test.stderr(Stdio::inherit()).output().context("starting the test")?;
    let said = String::from_utf8_lossy(&output.stdout);
    print!("{said}");
    ensure!(output.status.success(), "the test ended with {}", output.status);
    ensure!(said.contains("1 passed"), "the test did not run");
    Ok(())
}

/// Builds a command that runs one of the host's programs inside the guest, with PATH set.
fn guest(program: &str, arguments: &[&str]) -> std::process::Command {
    let mut command = command(program, arguments);
    command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").current_dir("/");
    command
}

fn mount(kind: &str, what: &str, at: &Path, options: &str) -> Result<()> {
    let text = |bytes: &[u8]| CString::new(bytes).context("a zero in a name");
    let (kind_text, what, options) = (text(kind.as_bytes())?, text(what.as_bytes())?, text(options.as_bytes())?);
    let place = text(at.as_os_str().as_bytes())?;
    // SAFETY: all strings live until the call returns.
    let done = unsafe { libc::mount(what.as_ptr(), place.as_ptr(), kind_text.as_ptr(), 0, options.as_ptr().cast()) };
    match done {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()).with_context(|| format!("mounting {kind} at {}", at.display())),
    }
}

fn loopback_up() -> io::Result<()> {
    let mut request = libc::ifreq {
        ifr_name: [0; libc::IFNAMSIZ],
        ifr_ifru: libc::__c_anonymous_ifr_ifru { ifru_flags: libc::IFF_UP as i16 },
    };
    request.ifr_name[0] = b'l' as libc::c_char;
    request.ifr_name[1] = b'o' as libc::c_char;
    // SAFETY: plain system calls; the request lives until the ioctl returns.
    unsafe {
        let socket = libc::socket(libc::AF_INET, libc::SOCK_DGRAM, 0);
        let done = if socket < 0 { socket } else { libc::ioctl(socket, libc::SIOCSIFFLAGS as _, &raw const request) };
        if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

fn load_modules() -> Result<()> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let folder = Path::new("/usr/lib/uml/modules").join(release.trim()).join("kernel/drivers/md");
    for name in MODULES {
        let path = folder.join(format!("{name}.ko"));
        if !path.exists() {
            continue;
        }
        finit_module(File::open(&path)?, c"", 0).with_context(|| path.display().to_string())?;
    }
    Ok(())
}
