//! A simulated world: machines with their disks, the network between them, the executors of their processes, and time.
//!
//! Owns: the loop that advances all of them. *Which core*: everything runs on one thread.
//! *Invariants*: time advances to the next event of any part, and every part handles its due events before a task runs.
//! All randomness comes from the seed: the same seed and the same calls give the same trace.
//! *Not here*: faults (`nemesis`), what runs on the machines (`process`, `client`), what must hold (`check`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use net::stream::Net;
use net::stream::sim::{SimNet, SimNetOptions};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use remote_store::sim::SimStore;
use runtime::Rt;
use runtime::sim::{Death, SimExecutor, SimRuntime};
use storage::disk::{Disk, SimDisk, SimDiskOptions};

use crate::nemesis::Rot;
use crate::trace::Trace;

/// Units of virtual time, in ns.
pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1000 * MS;

/// The data directory with the metadata, and the one on a machine's second disk.
pub(crate) const DATA_DIRS: [&str; 2] = ["/data", "/more"];

/// Parts of the messages with which a removed broker exits.
const REMOVED: [&str; 3] = ["was removed from the cluster", "was removed or replaced", "no longer a member"];

/// The time that the wall clock of a new world shows, ms since the Unix epoch.
pub(crate) const WALL_START_MS: i64 = 1_700_000_000_000;

/// A part of the world that causes events: the runtime, the network or a disk.
trait EventSource {
    /// When the next event is due, in ns of virtual time.
    fn next_due(&self) -> Option<u64>;
    /// Advances the time to `now_ns` and handles all events that are due.
    fn run_due(&self, now_ns: u64);
}

macro_rules! event_source {
    ($($part:ty),*) => {$(
        impl EventSource for $part {
            fn next_due(&self) -> Option<u64> {
                <$part>::next_due(self)
            }
            fn run_due(&self, now_ns: u64) {
                <$part>::run_due(self, now_ns);
            }
        }
    )*};
}
event_source!(SimRuntime, SimNet, SimDisk);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MachineId(usize);

/// What a process gets when it starts. It has no other access to the world.
pub(crate) struct Process {
    pub executors: Vec<Rt>,
    pub ip: IpAddr,
    /// The network, as seen from the process's machine.
    pub net: Net,
    pub disk: Disk,
    pub store: SimStore,
}

/// Starts the tasks of a process.
pub(crate) type Boot = Rc<dyn Fn(Process)>;

struct Machine {
    name: String,
    ip: IpAddr,
    disk: SimDisk,
    boot: Boot,
    /// Executors of the running process; empty: the machine is down.
    executors: Vec<SimExecutor>,
    processes_started: u64,
    /// How many operations of the disk had failed before this process started.
    earlier_disk_errors: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// `kill -9`: data that the process wrote stays, and its peers notice the closed connections.
    Kill,
    /// The machine loses power: data that was not flushed may be lost, and its peers are not notified.
    Power,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stopped {
    Condition,
    Time,
    /// No part of the world has another event.
    Quiet,
    /// The run took [`WorldOptions::steps_max`] steps.
    Steps,
    /// A process exited on its own, although no operation of its disk had failed.
    Died,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct WorldOptions {
    pub net: SimNetOptions,
    pub disk: SimDiskOptions,
    /// Maximum number of virtual time steps in a run. `None` means no limit.
    pub steps_max: Option<u64>,
    /// Whether brokers may be removed from their cluster. Such a machine starts again at once, with empty disks.
    pub reuses_removed: bool,
}

pub(crate) struct World {
    pub runtime: SimRuntime,
    pub net: SimNet,
    pub store: SimStore,
    pub trace: Trace,
    /// Random numbers for the code that drives the world. The executors, the network and the disks have separate
    /// generators.
    pub dice: SmallRng,
    /// The bits that were flipped on the disks.
    pub rots: Vec<Rot>,
    /// The machines whose processes have a reason to exit, because the operator has started them wrongly.
    pub may_exit: BTreeSet<MachineId>,
    machines: Vec<Machine>,
    options: WorldOptions,
    now_ns: u64,
    steps: u64,
    /// The wall clock's current offset (positive is ahead), and its largest offset so far.
    wall_offset_ms: i64,
    wall_offset_max_ms: i64,
    was_wall_clock_set: bool,
    last_exit: String,
}

impl World {
    /// A world without machines, at time 0.
    pub(crate) fn new(seed: u64, options: WorldOptions) -> World {
        let mut dice = SmallRng::seed_from_u64(seed);
        World {
            runtime: SimRuntime::new(dice.next_u64()),
            net: SimNet::new(dice.next_u64(), options.net),
            store: SimStore::default(),
            trace: Trace::default(),
            dice,
            rots: Vec::new(),
            may_exit: BTreeSet::new(),
            machines: Vec::new(),
            options,
            now_ns: 0,
            steps: 0,
            wall_offset_ms: 0,
            wall_offset_max_ms: 0,
            was_wall_clock_set: false,
            last_exit: String::new(),
        }
    }

    /// Adds a machine that is down, with two empty disks.
    pub(crate) fn add_machine(&mut self, name: &str, boot: Boot) -> MachineId {
        let number = u8::try_from(self.machines.len() + 1).expect("a world has few machines");
        let disk = self.new_disk().with_mounted(Path::new(DATA_DIRS[1]), self.new_disk());
        self.machines.push(Machine {
            name: name.into(),
            ip: Ipv4Addr::new(10, 0, 0, number).into(),
            disk,
            boot,
            executors: Vec::new(),
            processes_started: 0,
            earlier_disk_errors: 0,
        });
        MachineId(self.machines.len() - 1)
    }

    /// Starts a machine's process on `executors` executors; the machine must be down.
    pub(crate) fn start(&mut self, id: MachineId, executors: usize) {
        let machine = &mut self.machines[id.0];
        assert!(machine.executors.is_empty(), "{} runs already", machine.name);
        machine.processes_started += 1;
        machine.earlier_disk_errors = machine.disk.error_count();
        let mut rts = Vec::with_capacity(executors);
        for executor in 0..executors {
            let name = format!("{}.{}/{executor}", machine.name, machine.processes_started);
            let (handle, rt) = self.runtime.new_executor(&name);
            machine.executors.push(handle);
            rts.push(rt);
        }
        self.trace.log(self.now_ns, &machine.name, format_args!("starts on {executors} executors"));
        let process = Process {
            executors: rts,
            ip: machine.ip,
            net: self.net.host(machine.ip),
            disk: Disk::Sim(machine.disk.clone()),
            store: self.store.clone(),
        };
        (machine.boot)(process);
    }

    /// Ends a machine's process at once, without notifying the process.
    pub(crate) fn crash(&mut self, id: MachineId, crash: Crash) {
        let seed = self.dice.next_u64();
        let machine = &mut self.machines[id.0];
        self.trace.log(self.now_ns, &machine.name, format_args!("crashes: {crash:?}"));
        // The process loses its disk and network before its tasks are dropped: otherwise their destructors could still
        // use them.
        match crash {
            Crash::Kill => {
                machine.disk.kill(seed);
                self.net.crash_host(machine.ip);
            }
            Crash::Power => {
                machine.disk.crash(seed);
                self.net.power_off_host(machine.ip);
            }
        }
        for executor in machine.executors.drain(..) {
            self.runtime.kill_executor(executor);
        }
    }

    pub(crate) fn is_up(&self, id: MachineId) -> bool {
        !self.machines[id.0].executors.is_empty()
    }

    pub(crate) fn name(&self, id: MachineId) -> &str {
        &self.machines[id.0].name
    }

    pub(crate) fn ip(&self, id: MachineId) -> IpAddr {
        self.machines[id.0].ip
    }

    /// A machine's disk, which outlives its processes.
    pub(crate) fn disk(&self, id: MachineId) -> &SimDisk {
        &self.machines[id.0].disk
    }

    /// The disk of a machine that holds `path`.
    pub(crate) fn disk_at(&self, id: MachineId, path: impl AsRef<Path>) -> SimDisk {
        self.disk(id).at(path.as_ref()).1
    }

    pub(crate) fn disks(&self, id: MachineId) -> [SimDisk; 2] {
        DATA_DIRS.map(|dir| self.disk_at(id, dir))
    }

    pub(crate) fn new_disk(&mut self) -> SimDisk {
        let disk = SimDisk::new(self.dice.next_u64(), self.options.disk.clone());
        disk.run_due(self.now_ns);
        disk
    }

    /// Plugs two disks into a machine that is down, in the place of its own.
    pub(crate) fn mount(&mut self, id: MachineId, [first, second]: [SimDisk; 2]) {
        assert!(!self.is_up(id), "{} still runs", self.name(id));
        self.machines[id.0].disk = first.with_mounted(Path::new(DATA_DIRS[1]), second);
        self.disk(id).run_due(self.now_ns);
    }

    /// A snapshot of both disks of a machine: what a power cut would leave.
    pub(crate) fn copy_disks(&self, id: MachineId) -> BTreeMap<PathBuf, Vec<u8>> {
        DATA_DIRS.into_iter().flat_map(|dir| self.disk_at(id, dir).durable_files(Path::new(dir))).collect()
    }

    /// Gives a machine a new disk with these files; the machine must be down. Its second disk stays, unless some of the
    /// files belong there.
    pub(crate) fn replace_disk(&mut self, id: MachineId, files: &BTreeMap<PathBuf, Vec<u8>>) {
        if files.keys().any(|path| path.starts_with(DATA_DIRS[1])) {
            self.replace_second_disk(id);
        }
        assert!(!self.is_up(id), "{} still runs", self.name(id));
        let disk = self.new_disk().with_mounted(Path::new(DATA_DIRS[1]), self.disk_at(id, DATA_DIRS[1]));
        files.iter().for_each(|(path, bytes)| disk.at(path).1.set_file_bytes(path, bytes));
        self.machines[id.0].disk = disk;
    }

    /// Gives a machine a second disk with a new file system; the machine must be down.
    pub(crate) fn replace_second_disk(&mut self, id: MachineId) {
        assert!(!self.is_up(id), "{} still runs", self.name(id));
        let (dir, disk) = (Path::new(DATA_DIRS[1]), self.new_disk());
        disk.set_file_bytes(&dir.join("lost+found/.keep"), &[]);
        self.machines[id.0].disk = self.disk(id).with_mounted(dir, disk);
    }

    pub(crate) fn executors(&self, id: MachineId) -> &[SimExecutor] {
        &self.machines[id.0].executors
    }

    pub(crate) fn now_ns(&self) -> u64 {
        self.now_ns
    }

    /// Sets how far the wall clock is ahead. This replaces the offset of earlier calls.
    pub(crate) fn set_wall_clock(&mut self, offset_ms: i64) {
        self.runtime.jump_wall_clock(offset_ms - self.wall_offset_ms);
        self.wall_offset_ms = offset_ms;
        self.wall_offset_max_ms = self.wall_offset_max_ms.max(offset_ms);
        self.was_wall_clock_set = true;
    }

    /// Sets how far the wall clock of a machine is ahead of the others, until its process ends.
    pub(crate) fn set_clock_error(&self, id: MachineId, error_ms: i64) {
        self.executors(id).iter().for_each(|executor| self.runtime.set_clock_error(*executor, error_ms));
    }

    pub(crate) fn was_wall_clock_set(&self) -> bool {
        self.was_wall_clock_set
    }

    /// How far the wall clock is set ahead.
    pub(crate) fn wall_offset_ms(&self) -> i64 {
        self.wall_offset_ms
    }

    /// An upper bound on every time that the wall clock has shown, in ms since the Unix epoch.
    pub(crate) fn latest_wall_ms(&self) -> i64 {
        WALL_START_MS + self.wall_offset_max_ms + (self.now_ns / 1_000_000) as i64
    }

    /// Number of virtual time steps so far.
    pub(crate) fn steps(&self) -> u64 {
        self.steps
    }

    /// Returns true with a probability of 1 / `one_in`.
    pub(crate) fn chance(&mut self, one_in: u32) -> bool {
        self.dice.random_range(0..one_in) == 0
    }

    pub(crate) fn log(&self, who: &str, what: std::fmt::Arguments<'_>) {
        self.trace.log(self.now_ns, who, what);
    }

    /// Which process was the last to exit on its own, and why; empty if none has.
    pub(crate) fn last_exit(&self) -> &str {
        &self.last_exit
    }

    /// Cleans up after a process that exited on its own. Returns whether an operation of its disk had failed; without
    /// such an error, a process has no reason to exit.
    fn bury(&mut self, death: &Death) -> bool {
        let dead = self.machines.iter().position(|machine| machine.executors.contains(&death.executor));
        let id = MachineId(dead.expect("every executor is a machine's"));
        self.log(self.name(id), format_args!("dies: {}", death.message));
        self.last_exit = format!("{} exited: {}", self.name(id), death.message);
        let machine = &self.machines[id.0];
        let has_reason = machine.disk.error_count() > machine.earlier_disk_errors;
        let executors = machine.executors.len();
        let crash = if self.chance(2) { Crash::Kill } else { Crash::Power };
        self.crash(id, crash);
        if self.may_exit.contains(&id) {
            return true;
        }
        if self.options.reuses_removed && REMOVED.iter().any(|reason| death.message.contains(reason)) {
            self.replace_second_disk(id);
            self.replace_disk(id, &BTreeMap::new());
            self.start(id, executors);
            return true;
        }
        has_reason
    }

    /// Runs until `is_done`, or until `until_ns`, whichever is first.
    pub(crate) fn run_until(&mut self, until_ns: u64, is_done: impl Fn() -> bool) -> Stopped {
        loop {
            while let Some(death) = self.runtime.run_until_death() {
                if !self.bury(&death) {
                    return Stopped::Died;
                }
            }
            if is_done() {
                return Stopped::Condition;
            }
            if self.options.steps_max.is_some_and(|steps_max| self.steps >= steps_max) {
                return Stopped::Steps;
            }
            let next_due = self.parts().filter_map(EventSource::next_due).min();
            let Some(due_ns) = next_due.filter(|due_ns| *due_ns <= until_ns) else {
                self.move_time(until_ns);
                return if next_due.is_some() { Stopped::Time } else { Stopped::Quiet };
            };
            self.move_time(due_ns);
            self.steps += 1;
        }
    }

    /// All parts of the world, always in the same order.
    fn parts(&self) -> impl Iterator<Item = &dyn EventSource> {
        let disks = self.machines.iter().map(|machine| &machine.disk as &dyn EventSource);
        [&self.runtime as &dyn EventSource, &self.net].into_iter().chain(disks)
    }

    fn move_time(&mut self, to_ns: u64) {
        // `to_ns` may be in the past, if an event was due earlier than the current time.
        self.now_ns = self.now_ns.max(to_ns);
        for part in self.parts() {
            part.run_due(self.now_ns);
        }
    }

    /// Hash of everything that was logged and of every disk's operations: equal for equal runs.
    pub(crate) fn digest(&self) -> u64 {
        let digest = self.trace.digest() ^ self.now_ns.rotate_left(32) ^ self.steps;
        self.machines.iter().fold(digest, |digest, machine| digest.rotate_left(7) ^ machine.disk.trace())
    }
}
