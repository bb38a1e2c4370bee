//! The files in which a broker keeps leader epochs and checkpoints. Their size must depend on the broker's current
//! partitions, not on how long it has been in use.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{LIMIT, Record, create_topic, delete_topic, produce, read_all};

/// Sizes of the header and of each record in a leader epoch journal.
const EPOCHS_HEAD_BYTES: usize = 4096;
const EPOCH_BYTES: usize = 40;
/// Sizes of the fixed overhead and of each entry in a checkpoint file.
const CHECKPOINTS_FRAME_BYTES: usize = 16;
const CHECKPOINT_BYTES: usize = 44;

fn files_in(broker: &Broker, folder: &str) -> Vec<PathBuf> {
    let listed = fs::read_dir(broker.data_dir().join(folder)).expect("the broker made it");
    listed.map(|entry| entry.expect("it is readable").path()).collect()
}

/// How many leader epochs and checkpoints the broker's files contain, for all partitions. `None`: the broker is
/// replacing the files right now.
fn kept(broker: &Broker) -> Option<(usize, usize)> {
    let whole = |path: &Path| fs::read(path).ok();
    let (mut epochs, mut checkpoints) = (0, 0);
    for path in files_in(broker, "epochs") {
        let records = whole(&path)?.get(EPOCHS_HEAD_BYTES..)?.to_vec();
        epochs += records.chunks(EPOCH_BYTES).take_while(|record| record.iter().any(|byte| *byte != 0)).count();
    }
    for path in files_in(broker, "checkpoints") {
        checkpoints += (whole(&path)?.len().checked_sub(CHECKPOINTS_FRAME_BYTES)?) / CHECKPOINT_BYTES;
    }
    Some((epochs, checkpoints))
}

#[test]
fn a_deleted_topic_is_forgotten_by_the_next_start() {
    let mut broker = Broker::start_with(Options::with(&["delete.topic.undo.ms=0"]));
    create_topic(&broker.bootstrap(), "gone", 100, &[]);
    create_topic(&broker.bootstrap(), "kept", 3, &[]);
    eventually(LIMIT, "leader epochs are recorded", || kept(&broker).filter(|(epochs, _)| *epochs >= 103));
    delete_topic(&broker.bootstrap(), "gone");
    assert!(broker.stop(LIMIT).success());
    broker.launch();
    // Each start begins a new leader epoch in each remaining partition.
    eventually(LIMIT, "only what is there is kept", || {
        kept(&broker).filter(|(epochs, checkpoints)| (3..=6).contains(epochs) && *checkpoints == 3)
    });
    broker.stop(LIMIT);
}

/// Earlier releases kept every leader epoch, and could not start with more than 64 MiB of them.
#[test]
fn a_journal_of_leader_epochs_that_has_grown_too_large_is_read_and_shrinks() {
    let mut broker = Broker::start();
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    produce(&broker.bootstrap(), "t", 0, &[], &[Record::of("a")]);
    assert!(broker.stop(LIMIT).success());
    let journal = files_in(&broker, "epochs").pop().expect("there is one");
    let grown_bytes = 80 << 20;
    fs::File::options()
        .write(true)
        .open(&journal)
        .expect("ours")
        .write_all_at(&[0], grown_bytes)
        .expect("there is space");
    broker.launch();
    assert_eq!(read_all(&broker.bootstrap(), "t", 0).len(), 1);
    eventually(LIMIT, "it is small again", || {
        let bytes: u64 =
            files_in(&broker, "epochs").iter().filter_map(|path| Some(fs::metadata(path).ok()?.len())).sum();
        (bytes < grown_bytes / 2).then_some(())
    });
    broker.stop(LIMIT);
}
