//! Finds the processors that get the interrupts of each network card and each drive's controller.

use std::fs;
use std::path::{Path, PathBuf};

use runtime::topology::parse_cpu_list;

use super::read;
use crate::cli::check::facts::Device;

const STORAGE_AND_NETWORK_PCI_CLASSES: [&str; 2] = ["0x01", "0x02"];

pub(super) fn gather() -> Vec<Device> {
    let devices =
        sorted_paths_in(Path::new("/sys/bus/pci/devices")).into_iter().filter_map(|folder| read_pci_device(&folder));
    devices.filter(|device| !device.cpus_by_irq.is_empty()).collect()
}

fn read_pci_device(folder: &Path) -> Option<Device> {
    read(folder.join("class"))
        .filter(|class| STORAGE_AND_NETWORK_PCI_CLASSES.iter().any(|wanted| class.starts_with(wanted)))?;
    let mut interrupts =
        Vec::from_iter(sorted_paths_in(&folder.join("msi_irqs")).iter().filter_map(|path| read_irq_and_cpus(path)));
    interrupts.sort_unstable();
    let named = ["net", "nvme"].iter().flat_map(|kind| sorted_paths_in(&folder.join(kind))).next();
    Some(Device {
        name: named.as_deref().unwrap_or(folder).file_name()?.to_string_lossy().into_owned(),
        cpus_by_irq: interrupts,
        numa_local_cpus: parse_cpu_list(&read(folder.join("local_cpulist"))?)?,
    })
}

/// Reads the number of the interrupt at `path`, and the processors that get it. Returns `None` for an interrupt that no
/// driver uses.
fn read_irq_and_cpus(path: &Path) -> Option<(usize, Vec<usize>)> {
    let number = path.file_name()?.to_str()?.parse().ok()?;
    read(format!("/sys/kernel/irq/{number}/actions")).filter(|handlers| !handlers.is_empty())?;
    let processors = parse_cpu_list(&read(format!("/proc/irq/{number}/effective_affinity_list"))?)?;
    (!processors.is_empty()).then_some((number, processors))
}

fn sorted_paths_in(folder: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()));
    paths.sort();
    paths
}
