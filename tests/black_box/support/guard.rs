//! Child processes that cannot outlive the tests.
//!
//! Invariants: one thread, which lives as long as this process, starts every child; a child dies with this process,
//! even if this process is killed by SIGKILL.
//! Why one thread: the kernel's parent-death signal fires when the *thread* that started the child exits, and libtest's
//! threads exit after each test.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Mutex, OnceLock};

type Request = (Command, Sender<io::Result<Child>>);

/// Starts a child that the kernel kills when this process ends, however it ends.
pub(crate) fn spawn(mut command: Command) -> io::Result<Child> {
    // SAFETY: prctl is async-signal-safe and touches only the new process.
    unsafe {
        command.pre_exec(|| match libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        });
    }
    static GUARD: OnceLock<Mutex<Sender<Request>>> = OnceLock::new();
    let guard = GUARD.get_or_init(|| {
        let (sender, requests) = channel::<Request>();
        let start = move || {
            for (mut command, reply) in requests {
                // If the receiver is gone, its test has already panicked.
                let _gone = reply.send(command.spawn());
            }
        };
        std::thread::Builder::new().name("guard".into()).spawn(start).expect("a thread can be started");
        Mutex::new(sender)
    });
    let (reply, child) = channel();
    guard.lock().expect("no test panics while it holds the guard").send((command, reply)).expect("the guard lives on");
    child.recv().expect("the guard answers")
}
