//! Finds the processors that get the interrupts of each network card and each drive's controller.

use std::fs;
use std::path::{Path, PathBuf};

use runtime::topology::parse_cpu_list;

use super::read;
use crate::cli::check::facts::Device;

/// The PCI classes of storage and of network controllers.
const CLASSES: [&str; 2] = ["0x01", "0x02"];

pub(super) fn gather() -> Vec<Device> {
    let devices = entries(Path::new("/sys/bus/pci/devices")).into_iter().filter_map(|folder| device(&folder));
    devices.filter(|device| !device.interrupts.is_empty()).collect()
}

fn device(folder: &Path) -> Option<Device> {
    read(folder.join("class")).filter(|class| CLASSES.iter().any(|wanted| class.starts_with(wanted)))?;
    let mut interrupts = Vec::from_iter(entries(&folder.join("msi_irqs")).iter().filter_map(|path| interrupt(path)));
    interrupts.sort_unstable();
    let named = ["net", "nvme"].iter().flat_map(|kind| entries(&folder.join(kind))).next();
    Some(Device {
        name: named.as_deref().unwrap_or(folder).file_name()?.to_string_lossy().into_owned(),
        interrupts,
        near: parse_cpu_list(&read(folder.join("local_cpulist"))?)?,
    })
}

/// Reads the number of the interrupt at `path`, and the processors that get it. Returns `None` for an interrupt that no
/// driver uses.
fn interrupt(path: &Path) -> Option<(usize, Vec<usize>)> {
    let number = path.file_name()?.to_str()?.parse().ok()?;
    read(format!("/sys/kernel/irq/{number}/actions")).filter(|handlers| !handlers.is_empty())?;
    let processors = parse_cpu_list(&read(format!("/proc/irq/{number}/effective_affinity_list"))?)?;
    (!processors.is_empty()).then_some((number, processors))
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()));
    paths.sort();
    paths
}
