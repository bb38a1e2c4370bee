//! Starts and kills a broker in the virtual machine, and inspects it through its log, its metrics and /proc.
//!
//! Invariants: the broker runs as an ordinary user, with the limits that systemd gives to a login.

use anyhow::{Context, Result, ensure};

use super::machine::{Machine, SERVER, WAIT_MAX, wait_for};

const MEMLOCK_KIB: u32 = 8 << 10;
const ADMIN_PORT_OFFSET: u16 = 4000;

/// How a broker is started in the virtual machine.
#[derive(Clone)]
pub(super) struct LaunchOptions {
    /// The id of the user that runs the broker. All brokers of one user share the limit on locked memory.
    pub user: u32,
    /// The broker's Kafka port. Its data directory and its log file are named after this number.
    pub port: u16,
    /// The processors that the broker may use, as a list for `taskset -c`. `None` leaves the default.
    pub processors: Option<&'static str>,
    /// Further command-line flags of the broker.
    pub flags: String,
}

pub(super) struct Broker<'a> {
    machine: &'a Machine,
    launch: LaunchOptions,
    pid: String,
}

#[derive(Debug)]
pub(super) struct Thread {
    pub name: String,
    pub id: u32,
    /// The processors on which the thread may run.
    pub processors: Vec<usize>,
}

impl<'a> Broker<'a> {
    /// Starts a broker, and waits until it serves clients. If it exits instead, the error has the last lines of its log.
    pub(super) fn start(machine: &'a Machine, launch: LaunchOptions) -> Result<Self> {
        let LaunchOptions { user, port, processors, flags } = &launch;
        machine.shell(&format!("echo user{user}:x:{user}:{user}::/:/bin/sh >> /etc/passwd; : > /logs/{port}"))?;
        let taskset = processors.map(|list| format!("taskset -c {list}")).unwrap_or_default();
        let pid = machine.shell(&format!(
            "set -e; ulimit -l {MEMLOCK_KIB}; ulimit -n 524288; ulimit -Sn 1024; \
             {taskset} su user{user} -c 'exec {SERVER} standalone --data-dir /drive/{port} --kafka-port {port} \
             --advertised-addr 127.0.0.1 --bind-addr 0.0.0.0 {flags}' >> /logs/{port} 2>&1 & echo $!"
        ))?;
        let broker = Broker { machine, launch, pid };
        wait_for("the broker's start", WAIT_MAX, || {
            ensure!(broker.is_running()?, "the broker has ended: {}", broker.log("tail -n 3")?);
            Ok(broker.log("sed -n '/serves Kafka clients/p'")?.lines().next().map(drop))
        })?;
        let owner = machine.shell(&format!("stat -c %u /proc/{}", broker.pid))?;
        ensure!(owner == broker.launch.user.to_string(), "the broker runs as user {owner}");
        Ok(broker)
    }

    /// Sends SIGKILL, and waits for the exit. Returns the options that start the broker again.
    pub(super) fn kill(&self) -> Result<LaunchOptions> {
        self.machine.shell(&format!("kill -9 {0} && cp /logs/{1} /logs/{1}-killed", self.pid, self.launch.port))?;
        wait_for("the broker's end", WAIT_MAX, || Ok((!self.is_running()?).then(|| self.launch.clone())))
    }

    /// Whether the broker's process exists. A dead broker does not linger in /proc as a zombie, because the guest's shell
    /// is process 1, and reaps it while waiting for the command below.
    fn is_running(&self) -> Result<bool> {
        Ok(self.machine.shell(&format!("test ! -d /proc/{} || echo runs", self.pid))? == "runs")
    }

    /// Runs the shell command `filter` on the broker's log file, and returns its output.
    fn log(&self, filter: &str) -> Result<String> {
        self.machine.shell(&format!("{filter} /logs/{}", self.launch.port))
    }

    pub(super) fn has_warned(&self, words: &str) -> Result<bool> {
        Ok(!self.log(&format!("sed -n '/WARN.*{words}/p'"))?.is_empty())
    }

    pub(super) fn has_io_uring_descriptors(&self) -> Result<bool> {
        Ok(self.machine.shell(&format!("ls -l /proc/{}/fd 2>&1 | sed -n /io_uring/p", self.pid))?.contains("io_uring"))
    }

    pub(super) fn appended_records(&self) -> Result<u64> {
        let page = format!("http://127.0.0.1:{}/metrics", self.launch.port + ADMIN_PORT_OFFSET);
        let sum = "awk '/^chronik_produce_records_total/ { sum += $2 } END { print sum + 0 }'";
        Ok(self.machine.shell(&format!("wget -qO- {page} | {sum}"))?.parse()?)
    }

    pub(super) fn threads(&self) -> Result<Vec<Thread>> {
        // The errors of `cat` are dropped, because a thread may end before its status file is read.
        let fields = "awk '/^(Name|Pid):/ { printf \"%s \", $2 } /^Cpus_allowed:/ { print $2 }'";
        let lines = self.machine.shell(&format!("cat /proc/{}/task/*/status 2> /dev/null | {fields}", self.pid))?;
        lines.lines().map(|line| Thread::parse(line).with_context(|| format!("not a thread: {line}"))).collect()
    }
}

impl Thread {
    fn parse(line: &str) -> Option<Thread> {
        let mut words = line.split(' ');
        let name = words.next()?.to_owned();
        let id = words.next()?.parse().ok()?;
        let mask = u32::from_str_radix(words.next()?, 16).ok()?;
        Some(Thread { name, id, processors: (0..u32::BITS as usize).filter(|bit| mask >> bit & 1 == 1).collect() })
    }
}
