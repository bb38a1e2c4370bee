//! Kafka 4.3.1 wrote the files in `testdata`, and its dump tool wrote `dump.txt` from the two in the folder.
//!
//! It was formatted with `admin`, and then got `alice`, `bob`, `carol` and [`ODD`]. After the snapshot, `alice` changed
//! one of her passwords, `bob` was deleted, and `dave` was created.

use auth::credential::ScramHash::{Sha256, Sha512};
use proptest::prelude::*;
use proptest::sample::Index;
use records::batch::{BatchBuilder, NewRecord, stated_bytes};

use super::*;

type File<'a> = (&'a str, &'a [u8]);

const BOOTSTRAP: File = ("bootstrap.checkpoint", include_bytes!("testdata/bootstrap.checkpoint"));
const SNAPSHOT: File = (
    "00000000000000000021-0000000001.checkpoint",
    include_bytes!("testdata/__cluster_metadata-0/00000000000000000021-0000000001.checkpoint"),
);
const LOG: File =
    ("00000000000000000000.log", include_bytes!("testdata/__cluster_metadata-0/00000000000000000000.log"));
const DUMP: &str = include_str!("testdata/dump.txt");
const ODD: &str = "CN=Jörg, a+b %41 \"x\"";

fn users(files: &[File]) -> Result<Users, Error> {
    let parts = files.iter().map(|(name, bytes)| read(name, *bytes)).collect::<Result<Vec<_>, _>>()?;
    replay(parts.into_iter().flatten().collect())
}

fn names(files: &[File]) -> Vec<String> {
    users(files).unwrap().credentials.into_keys().map(|(user, _)| user).collect()
}

#[track_caller]
fn assert_refused(files: &[File], reason: &str) {
    let error = users(files).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

fn has_password(users: &Users, user: &str, hash: ScramHash, password: &str) -> bool {
    let found = &users.credentials[&(user.to_owned(), hash)];
    *found == Credential::from_password(hash, found.salt.clone(), found.iterations, password.as_bytes())
}

fn batches(mut bytes: &[u8]) -> Vec<&[u8]> {
    std::iter::from_fn(|| bytes.split_off(..stated_bytes(bytes)?)).collect()
}

/// A segment that follows the real one.
fn next_segment(values: &[&[u8]]) -> Vec<u8> {
    let empty = BatchBuilder::new(1).at(25, model::LeaderEpoch(1));
    values.iter().fold(empty, |batch, value| batch.with(NewRecord::value(value))).build()
}

#[test]
fn a_snapshot_has_the_users_of_its_time_and_the_log_adds_the_later_changes() {
    let (old, new) = (users(&[SNAPSHOT]).unwrap(), users(&[SNAPSHOT, LOG]).unwrap());
    assert_eq!(names(&[SNAPSHOT]), [ODD, "admin", "alice", "alice", "bob", "carol"]);
    assert_eq!(names(&[SNAPSHOT, LOG]), [ODD, "admin", "alice", "alice", "carol", "dave"]);
    assert_eq!(names(&[BOOTSTRAP]), ["admin"]);
    assert!(has_password(&old, "alice", Sha256, "alice-first") && has_password(&new, "alice", Sha256, "alice-second"));
    assert!(has_password(&new, "admin", Sha512, "admin-secret"));
    assert!(!old.has_log && new.has_log && old.time_ms < new.time_ms);
    assert_eq!(users(&[("renamed", SNAPSHOT.1)]).unwrap(), old);
}

#[test]
fn the_order_and_the_overlap_of_files_do_not_matter() {
    let expected = users(&[SNAPSHOT, LOG]).unwrap();
    let (early, late) = (batches(LOG.1)[..11].concat(), batches(LOG.1)[11..].concat());
    let (early, late) = ((LOG.0, &early[..]), ("00000000000000000020.log", &late[..]));
    let rolled = ("00000000000000000025.log", &[][..]);
    for files in [&[LOG][..], &[LOG, BOOTSTRAP, SNAPSHOT, LOG], &[late, SNAPSHOT], &[rolled, late, early]] {
        assert_eq!(users(files).unwrap(), expected);
    }
    assert!(!users(&[SNAPSHOT, early]).unwrap().has_log);
    assert_refused(&[late], "the offsets from 0 to 19 are missing");
    assert_refused(&[SNAPSHOT, rolled], "the offsets from 21 to 24 are missing");
    assert_refused(&[("renamed", SNAPSHOT.1), late], "needs its original name");
}

#[test]
fn a_folder_is_read_from_its_newest_snapshot_on() {
    let snapshot = |end: i64| format!("{end:020}-0000000003.checkpoint");
    let segment = |base: i64| format!("{base:020}.log");
    let mut all = vec![segment(90), snapshot(50), segment(0), snapshot(9), segment(40), snapshot(95) + ".part"];
    all.extend(["quorum-state".to_owned(), segment(99) + ".deleted"]);
    assert_eq!(needed(&all), [&snapshot(50), &segment(40), &segment(90)]);
    assert_eq!(needed(&[segment(7), segment(0)]), [&segment(0), &segment(7)]);
}

#[test]
fn a_transaction_counts_only_once_it_has_ended() {
    let (begin, end, abort): (&[u8], &[u8], &[u8]) = (&[1, 23, 0, 0], &[1, 24, 0, 0], &[1, 25, 0, 0]);
    let remove: &[u8] = b"\x01\x16\x00\x05dave\x02\x00";
    let has_dave = |values: &[&[u8]]| names(&[LOG, ("next", &next_segment(values))]).contains(&"dave".to_owned());
    assert!(!has_dave(&[begin, remove, end]) && !has_dave(&[begin, abort, remove]));
    assert!(has_dave(&[begin, remove]) && has_dave(&[begin, remove, abort, begin, end]));
    assert_refused(&[LOG, ("next", &next_segment(&[remove, abort]))], "offset 26 is out of place");
}

#[test]
fn damaged_and_unknown_files_are_refused() {
    let mut flipped = LOG.1.to_vec();
    flipped[2000] ^= 1;
    assert_refused(&[(LOG.0, &flipped)], "at byte 1971: the file is damaged");
    assert_refused(&[(LOG.0, &LOG.1[..2100])], "cut off within a batch");
    assert_refused(&[(LOG.0, &[batches(LOG.1)[0], batches(LOG.1)[2]].concat())], "offset 11 stands where 1 belongs");
    (0..SNAPSHOT.1.len()).for_each(|length| assert!(users(&[(SNAPSHOT.0, &SNAPSHOT.1[..length])]).is_err()));
    assert_refused(&[("renamed", &batches(SNAPSHOT.1)[..2].concat())], "has no footer");
    assert_refused(&[("empty", b"")], "is empty");
    assert_refused(&[("meta.properties", b"node.id=1\n")], "no snapshot or segment");
    assert_refused(&[("index", &[0; 100])], "no snapshot or segment");
    for (value, reason) in [
        (&b"an order"[..], "no record of KRaft's metadata"),
        (b"\x01\x16\x01\x05dave\x02\x00", "has version 1"),
        (b"\x01\x16\x00\x05dave\x03\x00", "mechanism 3 is unknown"),
        (b"\x01\x0b\x00\x05dave\x02\x00", "malformed"),
        (b"\x01\x0b\x00\x05dave\x02\x02s\x02k\x02k\x00\x00\x10\x00\x00", "length of the mechanism's hash"),
    ] {
        assert_refused(&[LOG, ("next", &next_segment(&[value]))], reason);
    }
}

#[test]
fn a_dump_gives_the_same_users_however_it_was_saved() {
    let windows = format!("\u{feff}{}", DUMP.replace('\n', "\r\n").replace("-0/", "-0\\"));
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(bytes));
    for bytes in [
        DUMP.into(),
        format!("SLF4J: no logger\n\n{DUMP}Dumping 00000000000000000000.index\noffset: 3 position: 9").into(),
        utf16(&windows, u16::to_le_bytes),
        utf16(&windows, u16::to_be_bytes),
        windows.into(),
    ] {
        assert_eq!(users(&[("dump", &bytes)]).unwrap(), users(&[SNAPSHOT, LOG]).unwrap());
    }
}

#[test]
fn a_dump_that_has_lost_something_is_refused() {
    let keep = |is_kept: fn(&&str) -> bool| Vec::from_iter(DUMP.lines().filter(is_kept)).join("\n");
    for (text, reason) in [
        (keep(|line| line.contains("SCRAM")), "not the whole output"),
        (keep(|line| !line.contains("REMOVE_USER")), "records are missing"),
        (keep(|line| !line.contains("\"dave\"")), "records are missing"),
        (DUMP[..DUMP.len() - 30].to_owned(), "cut off or not decoded"),
        (DUMP.replace("isvalid: true", "isvalid: false"), "damaged batch"),
        (format!("{DUMP}Found 9 invalid bytes at the end of 00000000000000000000.log"), "could not read a file"),
        (DUMP.replace("\"storedKey\":\"", "\"storedKey\":\"(redacted)\",\"x\":\""), "lacks this user's keys"),
        // What the tool prints in the C locale, and what PowerShell makes of UTF-8.
        (DUMP.replace('ö', "?"), "UTF-8 locale"),
        (DUMP.replace('ö', "├╢"), "UTF-8 locale"),
    ] {
        assert_refused(&[("dump", text.as_bytes())], reason);
    }
}

#[test]
fn the_plan_reverts_no_password_and_trusts_kafka_over_the_files() {
    let login = ("alice".to_owned(), Sha256);
    let decide = |in_files: Option<u32>, is_here: bool, in_kafka: Option<Option<u32>>, replaces| {
        let credential =
            |iterations| Credential { salt: vec![1], iterations, stored_key: vec![2; 32], server_key: vec![3; 32] };
        let listed = |iterations: Option<u32>| BTreeMap::from_iter(iterations.map(|it| (login.clone(), it)));
        let in_files = BTreeMap::from_iter(in_files.map(|it| (login.clone(), credential(it))));
        plan(&in_files, &listed(is_here.then_some(4096)), in_kafka.map(listed).as_ref(), replaces)[&login].clone()
    };
    assert_eq!(decide(Some(4096), false, None, false), Action::Import);
    assert_eq!(decide(Some(4096), true, None, false), Action::Keep);
    assert_eq!(decide(Some(4096), true, Some(Some(4096)), true), Action::Replace);
    assert_eq!(decide(None, true, None, true), Action::OnlyHere);
    assert_eq!(decide(Some(4096), true, Some(None), true), Action::OnlyHere);
    assert_eq!(decide(Some(4096), false, Some(None), false), Action::Deleted);
    assert_eq!(decide(Some(4096), true, Some(Some(8192)), true), Action::Changed);
    assert_eq!(decide(None, false, Some(Some(4096)), false), Action::Missing);
    assert_eq!(decide(Some(20_000), false, None, false), Action::Refused("Too many iterations".to_owned()));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_changed_file_gives_no_panic_and_no_other_credentials(
        file in prop::sample::select(vec![SNAPSHOT, LOG, ("dump", DUMP.as_bytes())]),
        changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = file.1.to_vec();
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        // A dump has no checksum.
        if let (Ok(found), false) = (users(&[(file.0, &bytes)]), file.0 == "dump") {
            prop_assert_eq!(found, users(&[file]).unwrap());
        }
    }

    #[test]
    fn any_record_of_a_user_gives_an_error_or_one_change(
        kind in prop::sample::select(vec![11_u8, 22]),
        fields in prop::collection::vec(prop_oneof![0..6_u8, any::<u8>()], 0..24),
    ) {
        let segment = next_segment(&[&[&[1, kind, 0], &fields[..]].concat()]);
        prop_assert!(read("next", &segment[..]).ok().is_none_or(|parts| parts[0].records.len() == 1));
    }
}
