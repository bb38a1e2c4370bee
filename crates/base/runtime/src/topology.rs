//! The physical cores and NUMA nodes of the processors that this process may use, and where executors run on them.
//!
//! *Which core*: the main thread, before executors start.
//! *Invariants*: only allowed processors appear. What sysfs does not tell is assumed to be plain: a processor is a core
//! of its own, on node 0.
//! *Why* the metadata executor gets a whole core: raft's heartbeats must not wait behind a busy shard, and the core's
//! spare time serves the kernel's workers.
//!
//! The shards take processors in this order:
//!
//! 1. Shards take one thread of each remaining core, fast cores first, alternating between the NUMA nodes.
//! 2. Further shards take the second threads of those cores.
//! 3. Further shards take the other threads of the metadata executor's core.
//! 4. Any remaining shards share processors with other shards.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use super::process::allowed_cpus;

const CPUS: &str = "/sys/devices/system/cpu";
const NODES: &str = "/sys/devices/system/node";
const ISOLATED_CPUS_PATH: &str = "/sys/devices/system/cpu/isolated";
const SLOW_CPUS: &str = "/sys/devices/cpu_atom/cpus";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// In the order of their first processors.
    cores: Vec<Core>,
    /// The isolated processors (`isolcpus=`). The kernel never moves a thread to or from them by itself.
    isolated_cpus: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Core {
    node: usize,
    is_slow: bool,
    /// Its hardware threads, ascending; at least one.
    cpus: Vec<usize>,
}

/// The processor of each executor; `None`: not pinned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    pub metadata: Option<usize>,
    pub shards: Vec<Option<usize>>,
}

impl Topology {
    pub fn of_this_process() -> Topology {
        Topology::read(&allowed_cpus(), |path| std::fs::read_to_string(path).ok())
    }

    /// The topology of the `allowed` processors, which ascend. `read` returns the contents of a file in sysfs.
    pub fn read(allowed: &[usize], read: impl Fn(&str) -> Option<String>) -> Topology {
        let list = |path: &str| read(path).and_then(|text| parse_cpu_list(&text)).unwrap_or_default();
        let cpus_of = |node| list(&format!("{NODES}/node{node}/cpulist")).into_iter().map(move |cpu| (cpu, node));
        let nodes: BTreeMap<usize, usize> = list(&format!("{NODES}/online")).into_iter().flat_map(cpus_of).collect();
        let slow = list(SLOW_CPUS);
        let mut cores: Vec<Core> = Vec::new();
        for &cpu in allowed {
            let siblings = list(&format!("{CPUS}/cpu{cpu}/topology/thread_siblings_list"));
            match cores.iter_mut().find(|core| siblings.contains(&core.cpus[0])) {
                Some(core) => core.cpus.push(cpu),
                None => {
                    let node = nodes.get(&cpu).copied().unwrap_or(0);
                    cores.push(Core { node, is_slow: slow.contains(&cpu), cpus: vec![cpu] });
                }
            }
        }
        let isolated_cpus = list(ISOLATED_CPUS_PATH).into_iter().filter(|cpu| allowed.contains(cpu)).collect();
        Topology { cores, isolated_cpus }
    }

    pub fn isolated_processor_count(&self) -> usize {
        self.isolated_cpus.len()
    }

    pub fn processors(&self) -> usize {
        self.cores.iter().map(|core| core.cpus.len()).sum()
    }

    pub fn cores(&self) -> usize {
        self.cores.len()
    }

    /// The number of processors of the metadata executor's core.
    pub fn metadata_processors(&self) -> usize {
        self.metadata_core().map_or(0, |core| core.cpus.len())
    }

    /// Gives the metadata executor a core, and the shards the processors of all other cores. Further shards get the
    /// rest of the metadata executor's core, and then share processors with each other.
    pub fn place(&self, shards: usize) -> Placement {
        let Some(own) = self.metadata_core() else { return Placement::unpinned(shards) };
        let mut cpus = spread(self.cores.iter().filter(|core| *core != own));
        cpus.extend(&own.cpus[1..]);
        if cpus.is_empty() {
            cpus.push(own.cpus[0]);
        }
        Placement { metadata: Some(own.cpus[0]), shards: cpus.into_iter().map(Some).cycle().take(shards).collect() }
    }

    /// Returns the processors for the helper threads (blocking pool and I/O workers) of the executor that is pinned to
    /// `cpu`. These are the other processors of the same NUMA node. `cpu` is left out, because the kernel would
    /// otherwise run all of io_uring's workers on `cpu` alone.
    ///
    /// The metadata executor is the exception: its helper threads stay on its own core, so that raft's flushes never
    /// wait behind a busy shard.
    pub(super) fn helper_cpus_for(&self, cpu: usize) -> Vec<usize> {
        if let Some(core) = self.metadata_core().filter(|core| core.cpus[0] == cpu) {
            return core.cpus.clone();
        }
        let node = self.cpus_on_same_node(cpu);
        let near = if node.len() > 1 { node } else { self.cores.iter().flat_map(|core| core.cpus.clone()).collect() };
        let Some(own) = near.iter().position(|other| *other == cpu).filter(|_| near.len() > 1) else { return near };
        match self.isolated_cpus.contains(&cpu) {
            // Give the helper threads just one processor, the next after `cpu`. The kernel does not balance threads
            // among isolated processors, so with a larger set the helper threads of all executors would stay on the
            // set's first processor.
            true => vec![near[(own + 1) % near.len()]],
            false => near.into_iter().filter(|other| *other != cpu).collect(),
        }
    }

    /// The processors on the same NUMA node as `cpu`; none if the process may not use `cpu`.
    fn cpus_on_same_node(&self, cpu: usize) -> Vec<usize> {
        let node = self.cores.iter().find(|core| core.cpus.contains(&cpu)).map(|core| core.node);
        self.cores.iter().filter(|core| Some(core.node) == node).flat_map(|core| core.cpus.clone()).collect()
    }

    fn metadata_core(&self) -> Option<&Core> {
        self.cores.iter().find(|core| core.is_slow).or(self.cores.first())
    }
}

/// Orders processors: one of each core before any second one, fast cores before slow ones, and the nodes in turn.
fn spread<'a>(cores: impl Iterator<Item = &'a Core>) -> Vec<usize> {
    let mut earlier = BTreeMap::new();
    let mut ranked = Vec::new();
    for core in cores {
        for (thread, cpu) in core.cpus.iter().enumerate() {
            let turn = earlier.entry((thread, core.is_slow, core.node)).or_insert(0);
            ranked.push((thread, core.is_slow, *turn, core.node, *cpu));
            *turn += 1;
        }
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(.., cpu)| cpu).collect()
}

/// Parses a list such as `0-3,8`: see cpuset(7).
pub fn parse_cpu_list(text: &str) -> Option<Vec<usize>> {
    let mut numbers = Vec::new();
    for range in text.trim().split_terminator(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        numbers.extend((first.parse::<u16>().ok()?..=last.parse().ok()?).map(usize::from));
    }
    Some(numbers)
}

impl Placement {
    pub fn unpinned(shards: usize) -> Placement {
        Placement { metadata: None, shards: vec![None; shards] }
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.cores.iter().map(|core| core.node).collect::<std::collections::BTreeSet<_>>().len();
        write!(f, "processors: {}, physical cores: {}, NUMA nodes: {nodes}", self.processors(), self.cores())
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(metadata) = self.metadata else { return write!(f, "shards: {}, not pinned", self.shards.len()) };
        let cpus: Vec<String> = self.shards.iter().flatten().map(usize::to_string).collect();
        write!(f, "shards: {}, pinned to processors {}, and metadata to {metadata}", self.shards.len(), cpus.join(","))
    }
}
