//! Tests of the real disk and the simulated disk. Most tests run on both.

use super::*;
use std::cell::Cell;

const BLOCK: u64 = BLOCK_BYTES as u64;

/// Runs the checks in `promises` on the real disk, in a new directory.
fn on_ring<F: Future<Output = ()>>(promises: impl FnOnce(Disk, PathBuf) -> F) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let base = dir.path().to_owned();
    ring_block_on(async move { promises(Disk::Ring, base).await });
}

/// Runs the checks in `promises` on the simulated disk, with a few seeds.
fn on_sim<F: Future<Output = ()>>(promises: impl Fn(Disk, PathBuf) -> F) {
    for seed in 0..5 {
        let sim = SimDisk::new(seed, SimDiskOptions::default());
        let disk = Disk::Sim(sim.clone());
        sim_block_on(&sim, async {
            disk.create_dir_all(Path::new("/data")).await.unwrap();
            promises(disk.clone(), PathBuf::from("/data")).await;
        });
    }
}

macro_rules! on_both {
    ($($name:ident),* $(,)?) => {
        mod ring {
            $(#[test] fn $name() { super::on_ring(super::$name); })*
        }
        mod sim {
            $(#[test] fn $name() { super::on_sim(super::$name); })*
        }
    };
}

on_both!(
    a_file_reads_back_what_was_written,
    a_durable_overwrite_that_cannot_be_written_is_no_failed_flush,
    open_errors_tell_missing_files_from_existing_ones,
    a_read_is_short_only_where_the_file_ends,
    allocated_space_reads_as_zeros_and_counts_as_size,
    a_write_goes_on_when_its_future_is_dropped,
    taking_over_a_file_keeps_its_contents,
    a_directory_lists_its_entries_by_name_and_is_removed_with_them,
    a_rename_replaces_and_open_handles_stay_good,
    a_small_file_is_replaced_whole,
    a_lock_is_held_once_and_freed_by_dropping,
    the_file_system_has_room_and_facts,
    a_read_buffer_can_be_changed_and_written_back,
);

#[test]
fn a_pinned_path_keeps_meaning_its_directory_when_another_takes_its_place() {
    on_ring(async |disk, base| {
        let (path, moved, names) = (base.join("data"), base.join("moved"), ["kept", "removed", "renamed"]);
        let fill = || names.map(|name| std::fs::create_dir_all(path.join(name)).unwrap());
        fill();
        disk.pin(&path).await.unwrap();
        assert_eq!(disk.is_displaced(&path).await, Ok(false));
        std::fs::rename(&path, &moved).unwrap();
        assert_eq!((disk.is_displaced(&path).await, disk.exists(&path).await), (Ok(true), Ok(true)));
        disk.create_dir_all(&path.join("new/inner")).await.unwrap();
        disk.sync_file_system(&path).await.unwrap();
        assert!(disk.space(&path).await.is_ok() && disk.fs_facts(&path).await.is_ok() && !path.exists());

        fill();
        assert_eq!(disk.is_displaced(&path).await, Ok(true));
        disk.lock(&path.join("lock")).await.unwrap();
        disk.open(&path.join("log"), OpenMode::CreateNew).await.unwrap();
        disk.replace_small(&path.join("small"), b"text").await.unwrap();
        assert_eq!(disk.read_small(&path.join("small")).await.unwrap(), b"text");
        disk.remove(&path.join("small")).await.unwrap();
        disk.rename(&path.join("renamed"), &path.join("other")).await.unwrap();
        disk.remove_dir_all(&path.join("removed")).await.unwrap();
        let listed = async |path: &Path| Vec::from_iter(disk.list(path).await.unwrap().into_iter().map(|it| it.name));
        assert_eq!(listed(&path).await, ["kept", "lock", "log", "new", "other"]);
        assert_eq!(listed(&moved).await, listed(&path).await);
        std::fs::rename(&path, base.join("intruder")).unwrap();
        assert_eq!(listed(&base.join("intruder")).await, names);
    });
}

fn filled(bytes: usize, value: u8) -> crate::disk::Blocks {
    let mut buffer = IoBuffer::zeroed(bytes);
    buffer.fill(value);
    buffer.into()
}

async fn taking_over_a_file_keeps_its_contents(disk: Disk, base: PathBuf) {
    let path = base.join("log");
    let file = disk.open(&path, OpenMode::CreateNew).await.unwrap();
    assert_eq!(disk.open(&path, OpenMode::TakeOver).await.unwrap().size().await, Ok(0));
    file.write_at(filled(2 * BLOCK_BYTES, 1), 0).await.unwrap();
    let file = disk.open(&path, OpenMode::TakeOver).await.unwrap();
    assert_eq!(file.size().await.unwrap(), 2 * BLOCK);
    assert!(file.read_at(0, 2 * BLOCK_BYTES).await.unwrap().iter().all(|&byte| byte == 1));
}

async fn a_durable_overwrite_that_cannot_be_written_is_no_failed_flush(disk: Disk, base: PathBuf) {
    let (path, block) = (base.join("file"), |byte| IoBuffer::padded(&[byte]).into());
    let file = disk.open(&path, OpenMode::CreateNew).await.unwrap();
    file.write_at(block(1), 0).await.unwrap();
    file.flush().await.unwrap();
    let read_only = disk.open(&path, OpenMode::Read).await.unwrap();
    assert!(read_only.overwrite_durably(block(2), 0).await.is_err());
    file.overwrite_durably(block(3), 0).await.unwrap();
    assert_eq!(read_only.read_at(0, BLOCK_BYTES).await.unwrap()[0], 3);
}

async fn a_file_reads_back_what_was_written(disk: Disk, base: PathBuf) {
    let path = base.join("log");
    let file = disk.open(&path, OpenMode::CreateNew).await.unwrap();
    assert_eq!(file.path(), path);
    file.write_at(filled(3 * BLOCK_BYTES, 1), 0).await.unwrap();
    file.write_at(filled(BLOCK_BYTES, 2), BLOCK).await.unwrap();
    file.flush().await.unwrap();
    assert_eq!(file.size().await.unwrap(), 3 * BLOCK);
    file.close().await.unwrap();
    let file = disk.open(&path, OpenMode::Read).await.unwrap();
    let read = file.read_at(0, 3 * BLOCK_BYTES).await.unwrap();
    for (block, value) in [1, 2, 1].into_iter().enumerate() {
        assert!(read[block * BLOCK_BYTES..][..BLOCK_BYTES].iter().all(|&byte| byte == value), "block {block}");
    }
    assert!(file.write_at(filled(BLOCK_BYTES, 2), 0).await.is_err(), "opened to read only");
}

async fn open_errors_tell_missing_files_from_existing_ones(disk: Disk, base: PathBuf) {
    let path = base.join("log");
    let missing = disk.open(&path, OpenMode::Write).await.err().unwrap();
    assert_eq!((missing.operation, missing.reason), ("open", DiskErrorReason::NotFound));
    assert_eq!(missing.path, path);
    disk.open(&path, OpenMode::CreateNew).await.unwrap();
    let there = disk.open(&path, OpenMode::CreateNew).await.err().unwrap();
    assert!(matches!(there.reason, DiskErrorReason::Io(_)), "{there}");
    assert!(disk.open(&base.join("no/log"), OpenMode::CreateNew).await.is_err());
    assert!(disk.exists(&path).await.unwrap());
    assert!(!disk.exists(&base.join("no")).await.unwrap());
}

async fn a_read_is_short_only_where_the_file_ends(disk: Disk, base: PathBuf) {
    let file = disk.open(&base.join("log"), OpenMode::CreateNew).await.unwrap();
    assert!(file.read_at(0, BLOCK_BYTES).await.unwrap().is_empty());
    file.write_at(filled(2 * BLOCK_BYTES, 5), 0).await.unwrap();
    assert_eq!(file.read_at(BLOCK, 4 * BLOCK_BYTES).await.unwrap().len(), BLOCK_BYTES);
    file.set_size(BLOCK + 100).await.unwrap();
    let read = file.read_at(BLOCK, BLOCK_BYTES).await.unwrap();
    assert_eq!(&read[..], [5; 100]);
    assert!(file.read_at(2 * BLOCK, BLOCK_BYTES).await.unwrap().is_empty());
    file.set_size(2 * BLOCK).await.unwrap();
    let read = file.read_at(BLOCK, BLOCK_BYTES).await.unwrap();
    assert!(read[..100].iter().all(|&byte| byte == 5) && read[100..].iter().all(|&byte| byte == 0));
}

async fn allocated_space_reads_as_zeros_and_counts_as_size(disk: Disk, base: PathBuf) {
    let file = disk.open(&base.join("log"), OpenMode::CreateNew).await.unwrap();
    file.allocate(0..4 * BLOCK).await.unwrap();
    assert_eq!(file.size().await.unwrap(), 4 * BLOCK);
    file.write_at(filled(BLOCK_BYTES, 9), 2 * BLOCK).await.unwrap();
    let read = file.read_at(0, 4 * BLOCK_BYTES).await.unwrap();
    assert!(read[..2 * BLOCK_BYTES].iter().all(|&byte| byte == 0));
    assert!(read[2 * BLOCK_BYTES..3 * BLOCK_BYTES].iter().all(|&byte| byte == 9));
    file.allocate(0..BLOCK).await.unwrap();
    assert_eq!(file.size().await.unwrap(), 4 * BLOCK, "allocating never cuts");
}

async fn a_write_goes_on_when_its_future_is_dropped(disk: Disk, base: PathBuf) {
    let file = disk.open(&base.join("log"), OpenMode::CreateNew).await.unwrap();
    file.write_at(filled(BLOCK_BYTES, 1), 0).await.unwrap();
    let polled = Cell::new(false);
    {
        let mut write = std::pin::pin!(file.write_at(filled(BLOCK_BYTES, 2), 0));
        std::future::poll_fn(|context| {
            polled.set(write.as_mut().poll(context).is_pending());
            std::task::Poll::Ready(())
        })
        .await;
    }
    assert!(polled.get(), "it was under way when it was dropped");
    disk.drained().await;
    assert!(file.read_at(0, BLOCK_BYTES).await.unwrap().iter().all(|&byte| byte == 2));
}

async fn a_directory_lists_its_entries_by_name_and_is_removed_with_them(disk: Disk, base: PathBuf) {
    let dir = base.join("a/b/c");
    disk.create_dir_all(&dir).await.unwrap();
    disk.create_dir_all(&dir).await.unwrap();
    for name in ["z", "m"] {
        let file = disk.open(&dir.join(name), OpenMode::CreateNew).await.unwrap();
        file.write_at(filled(BLOCK_BYTES, 1), 0).await.unwrap();
    }
    disk.create_dir_all(&dir.join("d")).await.unwrap();
    disk.sync_dir(&dir).await.unwrap();
    let entries = disk.list(&dir).await.unwrap();
    let found: Vec<_> = entries.iter().map(|entry| (entry.name.as_str(), entry.is_dir, entry.bytes)).collect();
    assert_eq!(found, [("d", true, 0), ("m", false, BLOCK), ("z", false, BLOCK)]);
    disk.remove(&dir.join("z")).await.unwrap();
    assert_eq!(disk.remove(&dir.join("z")).await.unwrap_err().reason, DiskErrorReason::NotFound);
    assert_eq!(disk.list(&dir).await.unwrap().len(), 2);
    disk.remove_dir_all(&base.join("a/b")).await.unwrap();
    assert_eq!(disk.list(&base.join("a")).await.unwrap(), []);
    assert_eq!(disk.list(&dir).await.unwrap_err().reason, DiskErrorReason::NotFound);
    assert_eq!(disk.sync_dir(&dir).await.unwrap_err().reason, DiskErrorReason::NotFound);
    assert_eq!(disk.remove_dir_all(&dir).await.unwrap_err().reason, DiskErrorReason::NotFound);
}

async fn a_rename_replaces_and_open_handles_stay_good(disk: Disk, base: PathBuf) {
    let (from, to) = (base.join("prepared.log"), base.join("0.log"));
    let file = disk.open(&from, OpenMode::CreateNew).await.unwrap();
    let old = disk.open(&to, OpenMode::CreateNew).await.unwrap();
    old.write_at(filled(BLOCK_BYTES, 1), 0).await.unwrap();
    disk.rename(&from, &to).await.unwrap();
    disk.sync_dir(&base).await.unwrap();
    assert!(!disk.exists(&from).await.unwrap());
    file.write_at(filled(BLOCK_BYTES, 2), 0).await.unwrap();
    assert!(old.read_at(0, BLOCK_BYTES).await.unwrap().iter().all(|&byte| byte == 1), "the replaced one lives on");
    let reopened = disk.open(&to, OpenMode::Read).await.unwrap();
    assert!(reopened.read_at(0, BLOCK_BYTES).await.unwrap().iter().all(|&byte| byte == 2));
    disk.remove(&to).await.unwrap();
    assert!(reopened.read_at(0, BLOCK_BYTES).await.unwrap().iter().all(|&byte| byte == 2));
    assert_eq!(disk.rename(&from, &to).await.unwrap_err().reason, DiskErrorReason::NotFound);
    disk.create_dir_all(&base.join("t-0/x")).await.unwrap();
    disk.rename(&base.join("t-0"), &base.join("t-0.stray")).await.unwrap();
    assert!(disk.exists(&base.join("t-0.stray/x")).await.unwrap());
}

async fn a_small_file_is_replaced_whole(disk: Disk, base: PathBuf) {
    let path = base.join("meta.properties");
    assert_eq!(disk.read_small(&path).await.unwrap_err().reason, DiskErrorReason::NotFound);
    for contents in [b"version=1\n".to_vec(), Vec::new(), vec![3; 3 * BLOCK_BYTES + 7]] {
        disk.replace_small(&path, &contents).await.unwrap();
        assert_eq!(disk.read_small(&path).await.unwrap(), contents);
    }
    assert_eq!(disk.list(&base).await.unwrap().len(), 1, "nothing is left over");
}

async fn a_lock_is_held_once_and_freed_by_dropping(disk: Disk, base: PathBuf) {
    let path = base.join(".lock");
    let held = disk.lock(&path).await.unwrap();
    let refused = disk.lock(&path).await.err().unwrap();
    let text = refused.to_string();
    assert!(text.contains(".lock") && text.contains("held by"), "{text}");
    drop(held);
    disk.lock(&path).await.unwrap();
}

async fn the_file_system_has_room_and_facts(disk: Disk, base: PathBuf) {
    assert!(disk.space(&base).await.unwrap().free_bytes > 0);
    let facts = disk.fs_facts(&base).await.unwrap();
    assert!(!facts.reason.is_empty());
    assert!(disk.fs_facts(&base.join("no")).await.is_err());
    let file = disk.open(&base.join("file"), OpenMode::CreateNew).await.unwrap();
    let dir = std::fs::metadata(&base).map(|found| std::os::unix::fs::MetadataExt::dev(&found));
    let device = dir.map_or((0, 0), |device| (libc::major(device), libc::minor(device)));
    assert_eq!(file.device(), device, "where its directory is");
}

async fn a_read_buffer_can_be_changed_and_written_back(disk: Disk, base: PathBuf) {
    let file = disk.open(&base.join("log"), OpenMode::CreateNew).await.unwrap();
    file.write_at(filled(2 * BLOCK_BYTES, 1), 0).await.unwrap();
    let mut read = file.read_at(0, 2 * BLOCK_BYTES).await.unwrap();
    read[7] = 2;
    read.trim(BLOCK_BYTES);
    file.write_at(read.into(), 0).await.unwrap();
    let unchanged = file.read_at(BLOCK, BLOCK_BYTES).await.unwrap();
    file.write_at(unchanged.into(), 0).await.unwrap();
    assert!(file.read_at(0, BLOCK_BYTES).await.unwrap().iter().all(|&byte| byte == 1));
}

#[test]
fn many_operations_at_once_all_end() {
    on_ring(async |disk: Disk, base: PathBuf| {
        let file = disk.open(&base.join("log"), OpenMode::CreateNew).await.unwrap();
        let writes = (0..200).map(|block| {
            let file = file.clone();
            async move { file.write_at(filled(BLOCK_BYTES, block as u8), block * BLOCK).await }
        });
        futures_util::future::try_join_all(writes).await.unwrap();
        for block in 0..200 {
            let read = file.read_at(block * BLOCK, BLOCK_BYTES).await.unwrap();
            assert!(read.iter().all(|&byte| byte == block as u8), "block {block}");
        }
    });
}

#[test]
fn a_file_that_vanishes_while_it_is_opened_is_an_error_or_an_open_file() {
    on_ring(async |disk: Disk, base: PathBuf| {
        for _ in 0..50 {
            let path = base.join("log");
            disk.open(&path, OpenMode::CreateNew).await.unwrap();
            let (opened, removed) = futures_util::join!(disk.open(&path, OpenMode::Read), disk.remove(&path));
            removed.unwrap();
            if let Err(error) = opened {
                assert_eq!(error.reason, DiskErrorReason::NotFound);
            }
        }
    });
}

#[test]
fn a_file_system_without_direct_io_is_named_as_the_cause() {
    on_ring(async |disk: Disk, _| {
        let refused = disk.open(Path::new("/proc/version"), OpenMode::Read).await.err().unwrap();
        let text = refused.to_string();
        assert!(text.starts_with("open /proc/version: its file system does not support direct I/O"), "{text}");
    });
}

#[test]
fn a_flush_of_overwrites_and_a_sync_of_the_file_system_succeed() {
    on_ring(async |disk: Disk, base: PathBuf| {
        let file = disk.open(&base.join("log"), OpenMode::CreateNew).await.unwrap();
        file.write_at(filled(BLOCK_BYTES, 1), 0).await.unwrap();
        disk.forbid_defragmentation(&base).await;
        disk.sync_file_system(&base).await.unwrap();
        file.write_at(filled(BLOCK_BYTES, 2), 0).await.unwrap();
        file.share_flushes().unwrap();
        file.flush_overwrites().await.unwrap();
        assert_eq!(disk.sync_file_system(&base.join("no")).await.unwrap_err().reason, DiskErrorReason::NotFound);
    });
}

#[test]
fn large_files_are_removed_in_steps_but_another_link_keeps_its_contents() {
    const BYTES: u64 = 100 << 20;
    on_ring(|disk, base| async move {
        let (dir, backup) = (base.join("t-0"), base.join("backup"));
        disk.create_dir_all(&dir).await.unwrap();
        ["0.log", "1.log"]
            .iter()
            .for_each(|name| std::fs::File::create(dir.join(name)).unwrap().set_len(BYTES).unwrap());
        std::fs::hard_link(dir.join("0.log"), &backup).unwrap();
        let other = std::fs::File::open(dir.join("1.log")).unwrap();
        disk.remove_dir_all(&dir).await.unwrap();
        assert_eq!(
            (dir.exists(), backup.metadata().unwrap().len(), other.metadata().unwrap().len()),
            (false, BYTES, 0)
        );
    });
}
