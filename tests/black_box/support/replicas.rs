//! Compares replicas byte for byte: the batches in the files of one partition, on several brokers.
//!
//! Invariants: no process writes to the files meanwhile.
//! Not here: what the batches mean (`chronik-log`). This module shares no code with the broker.

use std::fs::File;
use std::io::{BufReader, ErrorKind, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The length of a batch's first two fields: base offset and batch length.
const HEAD_BYTES: usize = 12;
/// Position of the last offset delta (last offset minus base offset) in a batch header.
const LAST_OFFSET_DELTA: Range<usize> = 23..27;

/// The batches of a partition, in all of its files.
struct Batches {
    files: std::vec::IntoIter<PathBuf>,
    open: Option<BufReader<File>>,
}

/// The `.log` files of a partition, in order of their base offsets. The file that is prepared for the next segment
/// comes last.
pub(crate) fn log_files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let paths = entries.map(|entry| entry.expect("it can be listed").path());
    let mut files: Vec<PathBuf> = paths.filter(|path| path.extension().is_some_and(|name| name == "log")).collect();
    files.sort();
    files
}

/// As [`log_files`], without the prepared file.
pub(crate) fn segment_files(folder: &Path) -> Vec<PathBuf> {
    log_files(folder).into_iter().filter(|file| !file.ends_with("prepared.log")).collect()
}

/// The size of these files. Compaction may remove a file meanwhile.
pub(crate) fn file_bytes(files: &[PathBuf]) -> u64 {
    files.iter().filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
}

impl Batches {
    /// Reads the next complete batch. The batches of a file end at the end of the file, or where its preallocated zeros
    /// begin.
    fn read(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(file) = &mut self.open {
                let mut batch = vec![0; HEAD_BYTES];
                match file.read_exact(&mut batch) {
                    Ok(()) if batch[8..12] != [0; 4] => {
                        let length = u32::from_be_bytes([batch[8], batch[9], batch[10], batch[11]]);
                        // Unlike `resize`, this is quick without optimisation.
                        batch = [batch, vec![0; length as usize]].concat();
                        file.read_exact(&mut batch[HEAD_BYTES..]).expect("a whole batch");
                        return Some(batch);
                    }
                    Err(error) if error.kind() != ErrorKind::UnexpectedEof => panic!("a log cannot be read: {error}"),
                    Ok(()) | Err(_) => self.open = None,
                }
            }
            let file = File::open(self.files.next()?).expect("it was listed");
            self.open = Some(BufReader::with_capacity(1 << 20, file));
        }
    }
}

/// Asserts that the replicas of a partition in `folders` are byte-identical from the batch that contains
/// `records.start` on, and that they all end at `records.end`. Earlier records are deleted and are not compared,
/// because replicas may differ in how many they still have on disk.
pub(crate) fn assert_same(folders: &[PathBuf], records: Range<i64>) {
    let mut replicas: Vec<_> = folders
        .iter()
        .map(|folder| {
            let mut batches = Batches { files: log_files(folder).into_iter(), open: None };
            let batches = std::iter::from_fn(move || batches.read());
            batches.skip_while(|batch| offsets(batch).end <= records.start)
        })
        .collect();
    let mut next = None;
    loop {
        let batches: Vec<Option<Vec<u8>>> = replicas.iter_mut().map(Iterator::next).collect();
        let Some(batch) = &batches[0] else {
            assert!(batches.iter().all(Option::is_none), "{folders:?}: one ends at {next:?}, others do not");
            assert_eq!(next.unwrap_or(records.start), records.end, "{folders:?}");
            return;
        };
        if let Some(other) = batches.iter().position(|other| other != &batches[0]) {
            let heads: Vec<_> = batches.iter().map(|batch| batch.as_ref().map(|batch| batch[..61].to_vec())).collect();
            panic!("after {next:?} {} and {} differ: {heads:?}", folders[0].display(), folders[other].display());
        }
        let found = offsets(batch);
        match next {
            None => assert!(found.start <= records.start, "{}: begins at {found:?}", folders[0].display()),
            Some(next) => assert_eq!(found.start, next, "{}: a gap", folders[0].display()),
        }
        next = Some(found.end);
    }
}

fn offsets(batch: &[u8]) -> Range<i64> {
    let base_offset = i64::from_be_bytes(batch[..8].try_into().expect("eight bytes"));
    let last_offset_delta = i32::from_be_bytes(batch[LAST_OFFSET_DELTA].try_into().expect("four bytes"));
    base_offset..base_offset + i64::from(last_offset_delta) + 1
}
