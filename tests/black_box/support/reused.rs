//! The files in which a broker keeps deleted segments to overwrite them.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use records::batch;
use storage::log::reuse;

fn list(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The spare and the reused files of all partitions.
pub(crate) fn files(data_dir: &Path) -> Vec<PathBuf> {
    let all = list(&data_dir.join("partitions")).flat_map(|dir| list(&dir));
    all.filter(|path| path.extension().is_some_and(|it| it == "spare" || it == "reused")).collect()
}

/// Makes the old bytes in the reused files of a dead broker the worst that a producer could have stored: a valid next batch
/// where the new ones end. Returns the number of such files.
pub(crate) fn imitate_next_batches(data_dir: &Path) -> usize {
    let imitate = |path: PathBuf| {
        let (_, id) = reuse::split_name(path.file_name()?.to_str()?)?;
        let tables = list(&reuse::tables_of(path.parent()?)).map(|table| fs::read(table).expect("ours"));
        let bytes = fs::read(&path).expect("ours");
        let proven = reuse::proven_part(&bytes, id, tables).expect("each reused file has a mark");
        let (last, bytes) = batch::batches(proven).map_while(Result::ok).last()?;
        let mut forged = bytes.to_vec();
        batch::assign(&mut forged, last.end_offset(), last.leader_epoch);
        let file = fs::File::options().write(true).open(&path).expect("ours");
        file.write_all_at(&forged, proven.len() as u64).and_then(|()| file.sync_data()).expect("ours");
        Some(())
    };
    files(data_dir).into_iter().filter_map(imitate).count()
}
