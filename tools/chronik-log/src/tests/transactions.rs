//! Markers and `.txnindex` files.

use model::transaction::{Marker, Outcome, Producer};
use records::batch::{assign, marker};
use storage::index::{AbortEntry, AbortIndex};

use super::*;

/// Producer 5 aborts offset 0, and commits offset 2.
fn with_markers() -> tempfile::TempDir {
    let producer = Producer { id: ProducerId(5), epoch: 1 };
    let data = BatchBuilder::new(1_000).in_transaction(producer).with(NewRecord::value(b"v")).build();
    let end = |outcome| marker(&Marker { producer, coordinator_epoch: 9, outcome }, 1_000);
    let mut all = [data.clone(), end(Outcome::Abort), data, end(Outcome::Commit)];
    (0..).zip(&mut all).for_each(|(offset, batch)| assign(batch, offset, LeaderEpoch(0)));
    let dir = tempfile::tempdir().unwrap();
    fs::write(segment_path(dir.path(), 0), all.concat()).unwrap();
    dir
}

#[test]
fn dump_shows_how_a_marker_ends_its_transaction() {
    let dir = with_markers();
    let (_, out) = run(&["dump"], dir.path());
    assert!(out.contains(", control, ABORT by coordinator epoch 9\n") && out.contains(", COMMIT by"), "{out}");
    let (_, found) = run_json(&["dump"], dir.path());
    assert_eq!(found[0].get("marker"), None);
    assert_eq!(found[3]["marker"], serde_json::json!({"outcome": "COMMIT", "coordinator_epoch": 9}));
}

#[test]
fn verify_compares_the_aborted_transactions_with_the_markers() {
    let dir = with_markers();
    let verify = |marker_offsets: &[i64], cut: usize| {
        let mut index = AbortIndex::default();
        for &marker_offset in marker_offsets {
            index.insert(AbortEntry {
                producer_id: ProducerId(5),
                first_offset: marker_offset - 1,
                marker_offset,
                stable_offset: 0,
            });
        }
        fs::write(segment_path(dir.path(), 0).with_extension("txnindex"), &index.to_bytes(0..4)[cut..]).unwrap();
        run(&["verify"], dir.path())
    };
    assert!(verify(&[1], 0).0);
    for ((is_good, out), reason) in [
        (verify(&[], 0), "it lacks the aborted transaction from offset 0 to 1"),
        (verify(&[1, 3], 0), "offset 3 is no abort marker of producer 5"),
        (verify(&[1], 34), "its length does not fit its count of entries"),
    ] {
        assert!(!is_good && out.contains(reason), "{out}");
    }
}
