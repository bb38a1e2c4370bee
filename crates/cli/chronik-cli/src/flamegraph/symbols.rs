//! Lets perf name the functions of a broker whose program an upgrade has replaced.
//!
//! perf looks symbols up by the program's path. After an upgrade that path leads to nothing, or to the new build. So
//! perf is given a temporary directory of symbolic links as its root, in which the path leads to the running program.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::process::BrokerProcess;

/// The suffix that Linux appends to the path in `/proc/PID/exe` once the program's file has been deleted or replaced.
const DELETED_FILE_SUFFIX: &str = " (deleted)";

/// If an upgrade has replaced a running broker's program file, makes `perf` read the symbols of the build that still
/// runs. For that, `perf` is pointed to a temporary directory of symbolic links. Returns that directory, which the
/// caller must keep until `perf` has ended.
pub(super) fn redirect_to_running_binary(brokers: &[BrokerProcess], perf: &mut Command) -> io::Result<Option<TempDir>> {
    if !brokers.iter().any(|broker| program_path(*broker).is_some_and(|path| path.ends_with(DELETED_FILE_SUFFIX))) {
        return Ok(None);
    }
    let tree = tempfile::tempdir()?;
    for broker in brokers {
        let Some(program) = program_path(*broker) else { continue };
        // The program's path is linked both with and without the suffix " (deleted)". perf records the path as it was
        // when the recording began, so its samples lack the suffix if the file was replaced only after that.
        for path in [&program, program.trim_end_matches(DELETED_FILE_SUFFIX)] {
            symlink_in_tree(tree.path(), path, &broker.proc_file("exe"))?;
        }
        let mappings = fs::read_to_string(broker.proc_file("maps"))?;
        let code = mappings.lines().filter(|line| line.contains(" r-xp "));
        for library in code.filter_map(|line| line.find('/').map(|start| &line[start..])) {
            symlink_in_tree(tree.path(), library, &broker.proc_file(&format!("root{library}")))?;
        }
    }
    // perf enters the broker's mount namespace, where systemd's PrivateTmp hides the directory of links. So perf gets
    // the directory as an open descriptor, which stays valid there.
    perf.args(["--symfs=/proc/self/fd/0", "--kallsyms=/proc/kallsyms"]).stdin(File::open(tree.path())?);
    Ok(Some(tree))
}

fn program_path(broker: BrokerProcess) -> Option<String> {
    fs::read_link(broker.proc_file("exe")).ok()?.into_os_string().into_string().ok()
}

/// Creates a symbolic link to `target` at `path` within `tree`. Does nothing if that path or one of its parents is
/// already a link, because following the link would lead out of `tree`.
fn symlink_in_tree(tree: &Path, path: &str, target: &Path) -> io::Result<()> {
    let link = tree.join(path.trim_start_matches('/'));
    if link.ancestors().take_while(|place| *place != tree).any(Path::is_symlink) {
        return Ok(());
    }
    fs::create_dir_all(link.parent().unwrap_or(tree))?;
    symlink(target, link)
}
