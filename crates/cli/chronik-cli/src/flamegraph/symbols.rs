//! Lets perf name the functions of a broker whose program an upgrade has replaced.
//!
//! perf looks symbols up by path, where it would find nothing, or the new build. It gets a tree of links instead, in
//! which that path leads to the running program.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::process::BrokerProcess;

/// What the kernel appends to the path of a replaced file.
const DELETED: &str = " (deleted)";

/// Returns the tree, which must stay until `perf` has ended.
pub(super) fn redirect_if_replaced(brokers: &[BrokerProcess], perf: &mut Command) -> io::Result<Option<TempDir>> {
    if !brokers.iter().any(|broker| program(*broker).is_some_and(|path| path.ends_with(DELETED))) {
        return Ok(None);
    }
    let tree = tempfile::tempdir()?;
    for broker in brokers {
        let Some(program) = program(*broker) else { continue };
        // The samples have the plain path if the upgrade came during the recording.
        for path in [&program, program.trim_end_matches(DELETED)] {
            link(tree.path(), path, &broker.file("exe"))?;
        }
        let mappings = fs::read_to_string(broker.file("maps"))?;
        let code = mappings.lines().filter(|line| line.contains(" r-xp "));
        for library in code.filter_map(|line| line.find('/').map(|start| &line[start..])) {
            link(tree.path(), library, &broker.file(&format!("root{library}")))?;
        }
    }
    // perf enters the broker's mount namespace, where the unit's PrivateTmp hides the tree. A descriptor stays valid.
    perf.args(["--symfs=/proc/self/fd/0", "--kallsyms=/proc/kallsyms"]).stdin(File::open(tree.path())?);
    Ok(Some(tree))
}

fn program(broker: BrokerProcess) -> Option<String> {
    fs::read_link(broker.file("exe")).ok()?.into_os_string().into_string().ok()
}

/// The first link for a path stays. Nothing is created through a link, because that would be outside the tree.
fn link(tree: &Path, path: &str, target: &Path) -> io::Result<()> {
    let link = tree.join(path.trim_start_matches('/'));
    if link.ancestors().take_while(|place| *place != tree).any(Path::is_symlink) {
        return Ok(());
    }
    fs::create_dir_all(link.parent().unwrap_or(tree))?;
    symlink(target, link)
}
