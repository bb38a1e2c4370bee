//! An emulated machine with ext4 on an NVMe drive, and a root shell on its serial port.
//!
//! Invariants: the guest reaches no network, and the host reaches one port of it through loopback. Every wait has a
//!   time limit. The machine ends when it is dropped. The file `console` has all commands and their output.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use project::command::{command, quietly};
use project::workspace::empty_folder;

use super::arch::Arch;
use super::debian::Kernel;

/// The path of the broker's program in the guest.
pub(super) const SERVER: &str = "/drive/chronik-server";
/// The time limit of a wait for the guest. It is long, because emulation on a busy host is slow.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MEMORY_MIB: usize = 2048;
const DRIVE_BYTES: u64 = 8 << 30;

/// The script of the guest's process 1. It runs each line that it reads from the serial port, and prints the exit status.
const INIT: &str = r#"#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev && stty -echo
while printf '\nexit status %s\n' $?; read -r line; do (eval "$line") < /dev/null; done
"#;
const STATUS_PREFIX: &str = "exit status ";

/// The shell commands that prepare the guest after its boot.
const SETUP: [&str; 5] = [
    "mkdir -p /drive /etc /logs /proc /sys && dmesg -n 1",
    "mount -t proc proc /proc && mount -t sysfs sys /sys",
    // Errors are ignored, because some kernel modules are variants for other processors, and refuse to load.
    "for module in /modules/*; do insmod $module || true; done",
    // QEMU forwards the host's port to 10.0.2.15, its default address for a guest.
    "ip link set lo up && ip link set eth0 up && ip address add 10.0.2.15/24 dev eth0",
    "until test -b /dev/nvme0n1; do usleep 100000; done; mount -t ext4 /dev/nvme0n1 /drive && chmod 1777 /drive",
];

#[derive(Clone, Copy)]
pub(super) struct Hardware {
    pub processors: usize,
    pub threads_per_core: usize,
    /// The number of NUMA nodes.
    pub nodes: usize,
    /// The processors that the scheduler leaves alone, as a list for the kernel's parameter `isolcpus`.
    pub isolated: Option<&'static str>,
}

impl Hardware {
    /// The NUMA node of a processor. Each node is one socket, and QEMU numbers the processors socket by socket.
    pub(super) fn node_of(self, processor: usize) -> usize {
        processor * self.nodes / self.processors
    }
}

pub(super) struct Machine {
    pub hardware: Hardware,
    /// The TCP port that QEMU forwards to the guest. It has the same number on the host and in the guest.
    pub port: u16,
    pub folder: PathBuf,
    console: File,
    input: ChildStdin,
    output: Receiver<String>,
    _qemu: KillOnDrop,
}

/// A process that is killed when it is dropped.
pub(super) struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _has_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Machine {
    pub(super) fn boot(kernel: Kernel, hardware: Hardware, server: &Path, port: u16, folder: PathBuf) -> Result<Self> {
        let (image, initramfs) = kernel.prepare(INIT, &folder)?;
        make_drive(server, &folder)?;
        let console = File::create(folder.join("console"))?;
        let mut qemu = emulator(kernel.arch, hardware, port);
        qemu.arg("-kernel").arg(image).arg("-initrd").arg(initramfs).current_dir(&folder);
        let mut qemu = KillOnDrop(qemu.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("QEMU")?);
        let (input, serial) = qemu.0.stdin.take().zip(qemu.0.stdout.take()).expect("both are pipes");
        let (lines, output) = mpsc::channel();
        let text = |line: Vec<u8>| String::from_utf8_lossy(&line).trim_end().to_owned();
        thread::spawn(move || {
            BufReader::new(serial).split(b'\n').map_while(Result::ok).try_for_each(|it| lines.send(text(it)))
        });
        let machine = Machine { hardware, port, folder, console, input, output, _qemu: qemu };
        machine.read_response().context("the machine does not boot")?;
        SETUP.iter().try_for_each(|line| machine.shell(line).map(drop))?;
        Ok(machine)
    }

    /// Runs a line as root, and returns its output. An exit status other than 0 is an error.
    pub(super) fn shell(&self, line: &str) -> Result<String> {
        writeln!(&self.console, "# {line}")?;
        writeln!(&self.input, "{line}").context("the machine has ended")?;
        let (status, output) = self.read_response().with_context(|| format!("`{line}`"))?;
        ensure!(status == "0", "`{line}` ended with status {status}: {output}");
        Ok(output)
    }

    /// Reads the guest's output up to the next exit status. Returns that status, and the output before it.
    fn read_response(&self) -> Result<(String, String)> {
        let deadline = Instant::now() + WAIT_MAX;
        let mut output = String::new();
        loop {
            let line = self.output.recv_timeout(deadline.saturating_duration_since(Instant::now()))?;
            writeln!(&self.console, "{line}")?;
            match line.strip_prefix(STATUS_PREFIX) {
                Some(status) => return Ok((status.to_owned(), output.trim().to_owned())),
                None => output.extend([&line, "\n"]),
            }
        }
    }
}

/// Calls `poll` until it returns a value or an error, for at most `limit`.
pub(super) fn wait_for<T>(what: &str, limit: Duration, mut poll: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(found) = poll()? {
            return Ok(found);
        }
        ensure!(Instant::now() < deadline, "waited {limit:?} for {what}");
        thread::sleep(POLL_INTERVAL);
    }
}

/// Creates the guest's ext4 image, with the broker's program on it. From a drive the guest reads only those pages of the
/// program that it runs, whereas it would unpack all of an initramfs.
fn make_drive(server: &Path, folder: &Path) -> Result<()> {
    let files = empty_folder(folder.join("files"))?;
    fs::copy(server, files.join("chronik-server"))?;
    File::create(folder.join("drive"))?.set_len(DRIVE_BYTES)?;
    // Newer e2fsprogs enable the feature `orphan_file` by default, with which Linux 5.10 may refuse the drive.
    let options = ["-q", "-O", "^orphan_file", "-E", "lazy_itable_init=0,lazy_journal_init=1", "-d", "files", "drive"];
    quietly(command("/sbin/mkfs.ext4", options).current_dir(folder))?;
    Ok(fs::remove_dir_all(files)?)
}

fn emulator(arch: Arch, hardware: Hardware, port: u16) -> Command {
    let Hardware { processors, threads_per_core, nodes, isolated } = hardware;
    let (board, processor, serial) = match arch {
        // With QEMU's default vendor, AMD, the guest would not see which processors are threads of one core.
        Arch::X86_64 => ("q35", "max,vendor=GenuineIntel,la57=off", "ttyS0"),
        // The Cortex-A72 is an ARMv8.0 with CRC instructions. The model `max` would add pointer authentication, which is
        // slow to emulate.
        Arch::Aarch64 => ("virt", "cortex-a72", "ttyAMA0"),
    };
    // With `thread=single`, one host thread emulates all processors. Otherwise one of them could spin on a lock whose
    // holder the host has descheduled.
    let mut options = format!(
        "-nodefaults -no-reboot -display none -serial stdio -accel tcg,thread=single -machine {board} -cpu {processor} \
         -m {MEMORY_MIB} -smp {processors},sockets={nodes},threads={threads_per_core} \
         -drive id=drive,file=drive,format=raw,if=none -device nvme,drive=drive,serial=1 \
         -netdev user,id=net,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:{port}-:{port} \
         -device virtio-net-pci,netdev=net,romfile="
    );
    for node in (0..nodes).filter(|_| nodes > 1) {
        options += &format!(
            " -object memory-backend-ram,id=ram{node},size={}M -numa node,memdev=ram{node} \
             -numa cpu,node-id={node},socket-id={node}",
            MEMORY_MIB / nodes
        );
    }
    let isolated = isolated.map(|list| format!("isolcpus={list}")).unwrap_or_default();
    // These parameters turn off the guest kernel's checks of its clocks, which fail on a busy host.
    let clocks = "no_timer_check tsc=reliable";
    let mut qemu = command(format!("qemu-system-{}", arch.name()), options.split_whitespace());
    qemu.arg("-append")
        .arg(format!("console={serial} quiet panic=-1 mitigations=off cryptomgr.notests {clocks} {isolated}"));
    qemu
}
