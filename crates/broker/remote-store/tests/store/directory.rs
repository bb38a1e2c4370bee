//! The store in a real directory.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use futures_lite::future::block_on;
use futures_util::future::join_all;
use remote_store::{MARKER, Options, RealStore, Store, StoreError};
use tempfile::TempDir;
use url::Url;

use crate::{keeps_the_contract, put};

fn open(options: &Options) -> (TempDir, Store) {
    let root = tempfile::tempdir().unwrap();
    File::create(root.path().join(MARKER)).unwrap();
    let store = RealStore::open(&Url::from_directory_path(root.path()).unwrap(), options).unwrap();
    (root, Store::Real(store))
}

#[test]
fn a_directory_keeps_the_contract_and_removes_old_leftovers() {
    let (root, store) = open(&Options::from_environment());
    let [old, new] = ["old", "new"].map(|name| root.path().join(format!(".chronik-partial-{name}")));
    File::create(&old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    File::create(&new).unwrap();
    block_on(keeps_the_contract(&store));
    assert_eq!((old.exists(), new.exists()), (false, true));
}

#[test]
fn an_empty_mount_point_is_not_an_empty_store() {
    let (root, store) = open(&Options::from_environment());
    fs::remove_file(root.path().join(MARKER)).unwrap();
    block_on(async {
        let reads = [store.get("a", 1).await.map(drop), store.list("").await.map(drop)];
        let changes = [put(&store, "a").await, store.delete("a").await, store.delete_folder("a").await];
        for error in reads.into_iter().chain(changes).map(Result::unwrap_err) {
            assert!(!error.is_not_found() && error.to_string().contains("mount it"), "{error}");
        }
    });
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[test]
fn a_put_succeeds_while_deletes_remove_its_empty_folders() {
    let (_root, store) = open(&Options::from_environment());
    let churn = async |key| {
        for _ in 0..15 {
            put(&store, key).await.unwrap();
            store.delete(key).await.unwrap();
        }
    };
    block_on(join_all(["t/0/a", "t/0/b", "t/1/c"].map(&churn)));
    assert_eq!(block_on(store.list("")), Ok(Vec::new()));
}

#[test]
fn requests_end_while_the_file_system_hangs() {
    let limit = Duration::from_millis(50);
    let (root, store) = open(&Options { limit, ..Options::from_environment() });
    // Opening a pipe blocks until it has a writer.
    assert!(std::process::Command::new("mkfifo").arg(root.path().join("pipe")).status().unwrap().success());
    assert_eq!(block_on(join_all((0..40).map(|_| store.get("pipe", 1)))), vec![Err(StoreError::Late(limit)); 40]);
}

#[test]
fn a_large_object_and_a_long_listing_come_back_whole() {
    let (root, store) = open(&Options::from_environment());
    let content = bytes::Bytes::from_iter((0..300_000).map(|position| (position % 251) as u8));
    block_on(store.put("t/first", vec![content.slice(..7), content.slice(7..)])).unwrap();
    assert!(block_on(store.get("t/first", u64::MAX)).unwrap() == content);
    for number in 0..16_000 {
        fs::hard_link(root.path().join("t/first"), root.path().join(format!("t/{number}"))).unwrap();
    }
    let next = block_on(store.list_page("t", "", None)).unwrap().next;
    assert_eq!(block_on(store.list_page("t", "", next)).unwrap().names, ["first"]);
}
