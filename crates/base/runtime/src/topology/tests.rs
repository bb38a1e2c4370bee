//! Placements on common kinds of machines. Their sysfs files are written by the kernel's rules for numbering them.

use super::*;

/// What sysfs says about a machine.
#[derive(Clone, Copy)]
struct Sysfs {
    /// `node/online`.
    online: &'static str,
    /// `node/nodeN/cpulist`, in the order of `online`.
    nodes: &'static [&'static str],
    /// `cpu/cpuN/topology/thread_siblings_list`.
    siblings: fn(usize) -> String,
    /// `cpu_atom/cpus`.
    slow: Option<&'static str>,
}

/// Two Xeons of 8 cores with Hyper-Threading. The firmware numbers the sockets in turn, and second threads last.
const XEON: Sysfs = Sysfs {
    online: "0-1",
    nodes: &["0,2,4,6,8,10,12,14,16,18,20,22,24,26,28,30", "1,3,5,7,9,11,13,15,17,19,21,23,25,27,29,31"],
    siblings: |cpu| format!("{},{}", cpu % 16, cpu % 16 + 16),
    slow: None,
};
/// An EPYC of 64 cores with four nodes (NPS4).
const EPYC: Sysfs = Sysfs {
    online: "0-3",
    nodes: &["0-15,64-79", "16-31,80-95", "32-47,96-111", "48-63,112-127"],
    siblings: |cpu| format!("{},{}", cpu % 64, cpu % 64 + 64),
    slow: None,
};
/// A virtual machine whose 16 processors are adjacent pairs of threads.
const CLOUD: Sysfs =
    Sysfs { online: "0", nodes: &["0-15"], siblings: |cpu| format!("{}-{}", cpu & !1, cpu | 1), slow: None };
/// 64 Neoverse cores, and a node that has only memory.
const ARM: Sysfs = Sysfs { online: "0,2", nodes: &["0-63", ""], siblings: |cpu| cpu.to_string(), slow: None };
/// A Core i7-12700: 8 performance cores with two threads, and 4 efficiency cores with one.
const HYBRID: Sysfs = Sysfs {
    online: "0",
    nodes: &["0-19"],
    siblings: |cpu| if cpu < 16 { (CLOUD.siblings)(cpu) } else { cpu.to_string() },
    slow: Some("16-19"),
};

impl Sysfs {
    fn topology(self, allowed: &str) -> Topology {
        let allowed = parse_cpu_list(allowed).unwrap();
        let mut files = BTreeMap::from([("/sys/devices/system/node/online".to_owned(), self.online.to_owned())]);
        for (node, cpus) in parse_cpu_list(self.online).unwrap().into_iter().zip(self.nodes) {
            files.insert(format!("/sys/devices/system/node/node{node}/cpulist"), (*cpus).to_owned());
        }
        for &cpu in &allowed {
            let path = format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list");
            files.insert(path, (self.siblings)(cpu));
        }
        files.extend(self.slow.map(|cpus| ("/sys/devices/cpu_atom/cpus".to_owned(), cpus.to_owned())));
        Topology::read(&allowed, |path| files.get(path).map(|text| format!("{text}\n")))
    }
}

/// The processor of the metadata executor, and those of the shards.
fn placed(topology: &Topology, shards: usize) -> (usize, Vec<usize>) {
    let placement = topology.place(shards);
    (placement.metadata.unwrap(), placement.shards.into_iter().map(Option::unwrap).collect())
}

#[test]
fn shards_take_the_sockets_in_turn_and_second_threads_last() {
    let topology = XEON.topology("0-31");
    assert_eq!(topology.to_string(), "processors: 32, physical cores: 16, NUMA nodes: 2");
    let first_threads = [2, 1, 4, 3, 6, 5, 8, 7, 10, 9, 12, 11, 14, 13, 15];
    assert_eq!(placed(&topology, 30), (0, [first_threads, first_threads.map(|cpu| cpu + 16)].concat()));
    assert_eq!(topology.cpus_on_same_node(17), [1, 17, 3, 19, 5, 21, 7, 23, 9, 25, 11, 27, 13, 29, 15, 31]);
}

#[test]
fn few_shards_use_all_nodes() {
    let topology = EPYC.topology("0-127");
    assert_eq!(placed(&topology, 8), (0, vec![1, 16, 32, 48, 2, 17, 33, 49]));
    let (_, mut all) = placed(&topology, 126);
    all.sort_unstable();
    assert_eq!(all, parse_cpu_list("1-63,65-127").unwrap());
}

#[test]
fn the_sibling_of_the_metadata_executor_is_used_only_before_two_shards_would_share_a_processor() {
    let topology = CLOUD.topology("0-15");
    assert_eq!(topology.metadata_processors(), 2);
    assert_eq!(placed(&topology, 16), (0, vec![2, 4, 6, 8, 10, 12, 14, 3, 5, 7, 9, 11, 13, 15, 1, 2]));
}

#[test]
fn without_hardware_threads_each_processor_is_a_core() {
    let topology = ARM.topology("0-63");
    assert_eq!(topology.to_string(), "processors: 64, physical cores: 64, NUMA nodes: 1");
    assert_eq!(placed(&topology, 63), (0, (1..64).collect()));
}

#[test]
fn shards_get_the_fast_cores_first_and_the_metadata_a_slow_one() {
    assert_eq!(placed(&HYBRID.topology("0-19"), 13), (16, vec![0, 2, 4, 6, 8, 10, 12, 14, 17, 18, 19, 1, 3]));
}

#[test]
fn offline_processors_leave_gaps() {
    let siblings = |cpu| if cpu == 4 { "4".to_owned() } else { (CLOUD.siblings)(cpu) };
    let topology = Sysfs { nodes: &["0-1,4,6-7"], siblings, ..CLOUD }.topology("0-1,4,6-7");
    assert_eq!(placed(&topology, 3), (0, vec![4, 6, 7]));
}

#[test]
fn a_container_uses_only_its_cpuset_although_sysfs_shows_the_host() {
    let topology = EPYC.topology("14-17,79-80,100");
    assert_eq!(topology.to_string(), "processors: 7, physical cores: 5, NUMA nodes: 3");
    assert_eq!(placed(&topology, 6), (14, vec![15, 16, 100, 17, 79, 80]));
    assert_eq!((topology.cpus_on_same_node(16), topology.cpus_on_same_node(18)), (vec![16, 80, 17], vec![]));
}

#[test]
fn without_a_readable_sysfs_the_processors_are_taken_in_order() {
    for contents in [None, Some("3-x"), Some("")] {
        let topology = Topology::read(&[2, 3, 5, 7], |_| contents.map(str::to_owned));
        assert_eq!(placed(&topology, 4), (2, vec![3, 5, 7, 3]));
    }
    assert_eq!(placed(&Topology::read(&[5], |_| None), 2), (5, vec![5, 5]));
}

#[test]
fn this_machine_has_the_processors_that_the_process_may_use() {
    assert_eq!(Topology::of_this_process().processors(), allowed_cpus().len());
}

#[test]
fn helper_threads_stay_on_their_node_and_off_their_executors_processor() {
    let topology = EPYC.topology("14-17,79-80,100");
    assert_eq!(topology.helper_cpus_for(16), [80, 17]);
    assert_eq!(topology.helper_cpus_for(100), [14, 15, 79, 16, 80, 17], "the node has no other");
    assert_eq!(EPYC.topology("3").helper_cpus_for(3), [3]);
}

#[test]
fn the_helper_threads_of_the_metadata_executor_stay_on_its_core() {
    assert_eq!(EPYC.topology("0-3,64-67").helper_cpus_for(0), [0, 64]);
    assert_eq!([0, 1].map(|cpu| EPYC.topology("0-1").helper_cpus_for(cpu)), [[0], [0]]);
}

#[test]
fn the_helper_threads_of_isolated_shards_each_get_another_processor() {
    let topology = Topology::read(&[1, 2, 3], |path| (path == ISOLATED_CPUS_PATH).then(|| "1-7\n".into()));
    assert_eq!(topology.isolated_processor_count(), 3);
    assert_eq!([1, 2, 3].map(|cpu| topology.helper_cpus_for(cpu)), [[1], [3], [1]]);
}
