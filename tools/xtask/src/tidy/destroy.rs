//! Checks that the broker removes and shortens files only where that cannot hit records, or through `storage::destroy`,
//! which demands a reason. Objects in the store go through `tier::destroy`.
//!
//! Not here: `Disk::remove_if_there`, which refuses segments by itself; the raft log, which holds no records.

use super::Finding;
use super::source::Source;

/// The code that handles the files of partitions.
const CHECKED: [&str; 3] = ["crates/broker", "src", "storage/src"];
/// The interface itself, the disk and the store below it, and the raft log.
const FREE: [&str; 6] = [
    "crates/broker/cluster",
    "crates/broker/remote-store",
    "crates/broker/tier/src/destroy.rs",
    "storage/src/destroy.rs",
    "storage/src/disk.rs",
    "storage/src/disk",
];

/// Each call, and the files in which it touches no batch of a log.
const CALLS: [(&str, &[&str]); 9] = [
    ("delete_folder(", &["src/cli/check"]),
    ("store.delete(", &["src/cli/check"]),
    ("remove_dir_all(", &["storage/src/journal/replay.rs", "storage/src/log/reuse/left.rs"]),
    ("remove_file(", &[]),
    ("disk.remove(", &["storage/src/data_dir/generations.rs"]),
    ("disk().remove(", &["src/disks/refill.rs"]),
    ("erase(", &["storage/src/append_file.rs"]),
    ("set_len(", &[]),
    // These give back the space after the last batch, or finish a new file.
    (
        SET_SIZE,
        &[
            "storage/src/epoch_journal/file.rs",
            "storage/src/log/compact/output.rs",
            "storage/src/log/flush.rs",
            "storage/src/log/reuse.rs",
            "storage/src/log/reuse/cut.rs",
            "storage/src/log/seal.rs",
            "storage/src/log/truncate/aside.rs",
            "storage/src/staged_file.rs",
        ],
    ),
];
/// Gauges have a method of this name too, which is not awaited.
const SET_SIZE: &str = "set_size(";

pub(crate) fn in_source(source: &Source) -> Vec<Finding> {
    let file = source.file.as_path();
    let is_in = |paths: &[&str]| paths.iter().any(|path| file.starts_with(path));
    let is_test = file.iter().any(|part| part == "tests" || part == "tests.rs");
    if !is_in(&CHECKED) || is_in(&FREE) || is_test {
        return Vec::new();
    }
    let product = source.code.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut findings = Vec::new();
    for (call, _) in CALLS.iter().filter(|(_, files)| !is_in(files)) {
        let is_awaited = |at: usize| product[at..].split(';').next().is_some_and(|rest| rest.contains(".await"));
        let uses = product.match_indices(call).filter(|(at, _)| *call != SET_SIZE || is_awaited(*at));
        let what = format!("{call}) could destroy records: use storage::destroy, which demands a reason");
        findings.extend(uses.map(|(at, _)| Finding::new(file, source.line(at), &what)));
    }
    findings
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn only_the_interface_may_remove_or_shorten_files() {
        let text = "async fn a() { disk.remove(b).await; c.set_size(0).await; gauge.set_size(1); map.remove(d); }";
        let count = |file| in_source(&Source::new(Path::new(file), text)).len();
        assert_eq!(
            ["storage/src/log/retain.rs", "crates/broker/shard/src/lib.rs", "storage/src/log/seal.rs"].map(count),
            [2, 2, 1]
        );
        assert_eq!(["storage/src/destroy.rs", "storage/src/log/tests/a.rs", "tools/a.rs"].map(count), [0, 0, 0]);
    }
}
