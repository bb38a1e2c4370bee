//! Tests `chronik flamegraph` with a script in place of perf, because not every user may run perf. The test process has
//! a thread with the name of a shard, so the command takes it for a broker.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const EARLIER_PICTURE: &str = "an earlier picture";
/// A stand-in for `perf record`. It saves its arguments, signals that it is recording, and waits until its input is
/// closed.
const RECORD_SCRIPT: &str = r#"echo "$@" > arguments; echo; read line; true"#;

/// A temporary folder that is both the command's working directory and its PATH.
struct FakeMachine(TempDir);

impl FakeMachine {
    fn without_perf() -> FakeMachine {
        start_thread("shard-0");
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("out.svg"), EARLIER_PICTURE).expect("ours");
        FakeMachine(folder)
    }

    /// Installs `perf` as a link to `sh`, so that `perf record` and `perf script` run the shell scripts with those
    /// names.
    fn with_perf(record: &str, samples: usize, outermost: &str) -> FakeMachine {
        let machine = FakeMachine::without_perf();
        let folder = machine.0.path();
        let sample = format!("shard-0 9 1.5: cpu-clock: \n\t 1 storage::append (/b)\n\t 2 {outermost} (/b)\n\n");
        symlink("/bin/sh", folder.join("perf")).expect("ours");
        fs::write(folder.join("record"), record).expect("ours");
        fs::write(folder.join("script"), format!("printf '{}'", sample.repeat(samples))).expect("ours");
        machine
    }

    /// Runs `chronik flamegraph`, and sends it SIGINT once it records. Returns its exit code and its messages.
    fn draw(&self, flags: &str) -> (i32, String) {
        let line = format!("flamegraph --duration 10min --pid {} {flags}", std::process::id());
        let mut command = Command::new(env!("CARGO_BIN_EXE_chronik"));
        command.args(line.split(' ')).env("PATH", self.0.path()).current_dir(&self.0).stderr(Stdio::piped());
        let mut child = command.spawn().expect("it runs");
        let mut said = String::new();
        for line in BufReader::new(child.stderr.take().expect("piped")).lines().map_while(Result::ok) {
            if line.starts_with("recording") {
                kill_process(Pid::from_child(&child), Signal::INT).expect("ours");
            }
            said += &line;
        }
        (child.wait().expect("it ends").code().expect("by itself"), said)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).expect("it is there")
    }
}

/// Starts an idle thread that stays until the tests end, and returns its thread id.
fn start_thread(name: &str) -> i32 {
    let (sender, id) = mpsc::channel();
    let idle = move || {
        sender.send(rustix::thread::gettid().as_raw_nonzero().get()).expect("the test waits");
        loop {
            thread::park();
        }
    };
    thread::Builder::new().name(name.to_owned()).spawn(idle).expect("it starts");
    id.recv().expect("it has started")
}

#[test]
fn ctrl_c_draws_what_was_recorded_of_a_shard_and_its_workers() {
    let shard = start_thread("shard-1");
    let worker = start_thread(&format!("iou-wrk-{shard}"));
    start_thread("shard-10");
    let machine = FakeMachine::with_perf(RECORD_SCRIPT, 50, "Thread::new::thread_start");
    let (code, said) = machine.draw("-o out.svg --shard 1");
    assert_eq!(code, 0, "{said}");
    assert!(machine.read("arguments").contains(&format!("--tid {worker},{shard} ")));
    assert!(machine.read("out.svg").contains("storage::append (50 samples"));
}

#[test]
fn a_build_without_frame_pointers_is_named() {
    let (code, said) = FakeMachine::with_perf(RECORD_SCRIPT, 50, "[unknown]").draw("-o out.svg");
    assert!(code == 3 && said.contains("--call-graph dwarf"), "{said}");
}

#[test]
fn a_failure_says_what_to_do_and_keeps_the_earlier_picture() {
    let failing = |why| FakeMachine::with_perf(&format!("echo {why} >&2; exit 255"), 0, "");
    for (machine, flags, remedy) in [
        (FakeMachine::without_perf(), "-o out.svg", "install the package"),
        (FakeMachine::without_perf(), "-o out.svg --shard 99", "no such shard"),
        (FakeMachine::without_perf(), "-o none/out.svg", "its folder does not exist"),
        (failing("perf_event_paranoid setting is 3"), "-o out.svg", "with sudo"),
        (failing("No space left on device"), "-o out.svg", "TMPDIR"),
        (failing("Something new"), "-o out.svg", "Something new"),
        (FakeMachine::with_perf(RECORD_SCRIPT, 0, ""), "-o out.svg", "give the broker load"),
    ] {
        let (code, said) = machine.draw(flags);
        assert!(code == 1 && said.contains(remedy), "{said}");
        assert_eq!(machine.read("out.svg"), EARLIER_PICTURE);
    }
}
