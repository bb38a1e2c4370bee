//! Data directories on the simulated disk.

use model::{PartitionId, TopicId};
use uuid::Uuid;

use super::aside::{Cause, Disposal};
use super::*;
use crate::destroy::DeleteReason;
use crate::disk::{Fault, FaultOn, OpenMode, SimDisk, SimDiskOptions, sim_block_on};

const DIR: &str = "/var/lib/chronik";

fn new_disk(seed: u64) -> (SimDisk, Disk) {
    let sim = SimDisk::new(seed, SimDiskOptions::default());
    (sim.clone(), Disk::Sim(sim))
}

fn identity() -> Identity {
    Identity { cluster_id: Some("c1".to_owned()), node_id: 1, directory_id: Uuid::from_u128(7) }
}

fn partition(topic: u128, partition: i32) -> PartitionId {
    PartitionId { topic_id: TopicId(Uuid::from_u128(topic)), partition }
}

async fn open(disk: &Disk) -> Result<DataDir, DataDirError> {
    DataDir::open(disk, Path::new(DIR), &identity()).await
}

async fn create(dir: &DataDir, topic: &str, id: PartitionId) -> Result<PathBuf, DataDirError> {
    let home = dir.partition(topic, id).await?;
    home.make(&dir.disk).await?;
    assert!(home.is_made());
    Ok(home.to_path_buf())
}

fn refusal(outcome: Result<DataDir, DataDirError>) -> String {
    outcome.err().expect("it is refused").to_string()
}

#[test]
fn a_directory_keeps_its_id_and_refuses_others() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        drop(open(&disk).await.unwrap());
        let path = Path::new(DIR);
        let later = Identity { directory_id: Uuid::from_u128(8), cluster_id: None, ..identity() };
        let again = DataDir::open(&disk, path, &later).await.unwrap();
        assert_eq!(again.identity(), &identity());
        drop(again);
        let other = Identity { node_id: 2, ..identity() };
        let text = refusal(DataDir::open(&disk, path, &other).await);
        assert!(
            text.starts_with(&format!("{DIR}/meta.properties: it belongs to broker 1, this is broker 2")),
            "{text}"
        );
        let text = refusal(DataDir::open(&disk, Path::new("data"), &identity()).await);
        assert!(text.contains("absolute"), "{text}");
    });
}

#[test]
fn a_directory_is_used_by_one_process() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let first = open(&disk).await.unwrap();
        assert!(first._lock.is_some());
        assert!(refusal(open(&disk).await).contains("held by another process"));
        let shard = DataDir::attach(&disk, first.path(), first.identity(), Default::default());
        assert!(shard._lock.is_none() && shard.partitions_path() == first.partitions_path());
        drop(first);
        open(&disk).await.unwrap();
    });
}

#[test]
fn a_directory_inside_or_around_another_is_refused_and_nothing_is_made() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        drop(open(&disk).await.unwrap());
        let inner = Path::new(DIR).join("partitions/x/y");
        let text = refusal(DataDir::open(&disk, &inner, &identity()).await);
        assert!(text.contains("lies inside data directory /var/lib/chronik:"), "{text}");
        assert!(!disk.exists(inner.parent().unwrap()).await.unwrap());
        let text = refusal(DataDir::open(&disk, Path::new("/var/lib"), &identity()).await);
        assert!(text.contains("lies inside data directory /var/lib:"), "{text}");
    });
}

#[test]
fn partitions_without_meta_properties_are_not_taken_over() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        create(&dir, "t", partition(1, 0)).await.unwrap();
        disk.remove(&dir.path().join("meta.properties")).await.unwrap();
        drop(dir);
        assert!(refusal(open(&disk).await).contains("no meta.properties"));
    });
}

#[test]
fn unreadable_files_of_other_tools_are_ignored() {
    let (sim, disk) = new_disk(1);
    let path = Path::new(DIR);
    sim_block_on(&sim, async {
        for dir in ["lost+found", ".snapshot", "closed", "partitions/lost+found"] {
            disk.create_dir_all(&path.join(dir)).await.unwrap();
        }
        for file in [".DS_Store", "mine.tmp", "partitions/.nfs0001", "partitions/t-0/.nfs0002"] {
            disk.create_dir_all(path.join(file).parent().unwrap()).await.unwrap();
            disk.open(&path.join(file), OpenMode::CreateNew).await.unwrap();
        }
        for closed in ["lost+found/", ".snapshot/", "closed/"] {
            sim.fail(Fault::every(FaultOn::Read, closed));
        }
        assert!(refusal(open(&disk).await).contains("no meta.properties"), "t-0 is a partition");
        disk.rename(&path.join("partitions/t-0"), &path.join("partitions/t")).await.unwrap();
        drop(open(&disk).await.unwrap());
        disk.rename(&path.join("partitions/t"), &path.join("partitions/t-0")).await.unwrap();
        let dir = open(&disk).await.unwrap();
        assert!(disk.exists(&path.join("mine.tmp")).await.unwrap(), "it is not ours");
        create(&dir, "t", partition(1, 0)).await.unwrap();
        assert_eq!(dir.partition_dirs().await.unwrap().len(), 1);
    });
}

#[test]
fn a_broker_joins_one_cluster_and_stays_in_it() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let alone = Identity { cluster_id: None, ..identity() };
        let mut dir = DataDir::open(&disk, Path::new(DIR), &alone).await.unwrap();
        dir.join_cluster("c1").await.unwrap();
        dir.join_cluster("c1").await.unwrap();
        assert!(dir.join_cluster("c2").await.unwrap_err().to_string().contains("belongs to cluster c1"));
    });
    sim.crash(1);
    assert_eq!(sim_block_on(&sim, open(&disk)).unwrap().identity(), &identity());
}

#[test]
fn a_crash_while_a_directory_is_made_leaves_one_that_can_be_opened() {
    for seed in 0..80 {
        let (sim, disk) = new_disk(seed);
        let mut made = Box::pin(async {
            let dir = open(&disk).await.unwrap();
            create(&dir, "t", partition(1, 0)).await.unwrap();
        });
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let mut done = false;
        for _ in 0..seed % 50 {
            done = done || made.as_mut().poll(&mut context).is_ready();
            if let Some(due_ns) = sim.next_due() {
                sim.run_due(due_ns);
            }
        }
        drop(made);
        sim.crash(seed);
        let dirs = sim_block_on(&sim, async {
            let dir = open(&disk).await.unwrap();
            create(&dir, "t", partition(1, 0)).await.unwrap();
            dir.partition_dirs().await.unwrap()
        });
        assert_eq!(dirs.len(), 1, "seed {seed}");
    }
}

#[test]
fn partitions_are_found_by_the_id_in_them() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        let path = create(&dir, "a-b", partition(1, 12)).await.unwrap();
        assert_eq!(path, Path::new(DIR).join("partitions/a-b-12"));
        let text = disk.read_small(&path.join("partition.metadata")).await.unwrap();
        assert_eq!(text, b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n");
        assert_eq!(create(&dir, "a-b", partition(1, 12)).await, Ok(path.clone()));
        let occupied = create(&dir, "a-b", partition(2, 12)).await;
        assert_eq!(occupied, Err(DataDirError::Occupied(path.clone())));
        for name in ["lost+found", "x", "x-", "x-01", "x-+1", "x-99999999999"] {
            disk.create_dir_all(&dir.partitions_path().join(name)).await.unwrap();
        }
        disk.create_dir_all(&dir.partitions_path().join("half-0")).await.unwrap();
        let found = dir.partition_dirs().await.unwrap();
        let seen: Vec<_> = found.iter().map(|dir| (dir.topic.as_str(), dir.partition, dir.topic_id)).collect();
        assert_eq!(seen, [("a-b", 12, Some(partition(1, 12).topic_id)), ("half", 0, None)]);
        for name in ["", "..", "a/b", "a b", &"x".repeat(250)] {
            let refused = create(&dir, name, partition(1, 0)).await;
            assert_eq!(refused, Err(DataDirError::TopicName(name.to_owned())));
        }
    });
}

#[test]
fn a_partition_directory_is_created_only_when_needed() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        assert!(!dir.partition("t", partition(1, 0)).await.unwrap().is_made());
        assert_eq!(dir.partition_dirs().await.unwrap(), []);
        create(&dir, "t", partition(1, 0)).await.unwrap();
        assert!(dir.partition("t", partition(1, 0)).await.unwrap().is_made());
    });
}

#[test]
fn a_partition_that_was_found_at_the_start_is_not_looked_for_again() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        let id = partition(1, 0);
        let path = create(&dir, "t", id).await.unwrap();
        let shard = DataDir::attach(&disk, dir.path(), dir.identity(), [id].into());
        disk.remove(&path.join("partition.metadata")).await.unwrap();
        assert!(shard.partition("t", id).await.unwrap().is_made());
        assert!(!shard.partition("t", id).await.unwrap().is_made(), "it may have gone since");

        let path = create(&dir, "moved", partition(2, 0)).await.unwrap();
        let shard = DataDir::attach(&disk, dir.path(), dir.identity(), [partition(2, 0)].into());
        shard.retire_partition("moved", partition(2, 0), Disposal::SetAside(Cause::Stray), (0, 1)).await.unwrap();
        assert!(!disk.exists(&path).await.unwrap());
        assert!(!shard.partition("moved", partition(2, 0)).await.unwrap().is_made(), "the replica comes back");
    });
}

#[test]
fn a_partition_directory_with_an_unreadable_id_belongs_to_no_topic() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        let path = create(&dir, "t", partition(1, 0)).await.unwrap();
        disk.open(&path.join("00000000000000000000.log"), OpenMode::CreateNew).await.unwrap();
        disk.replace_small(&path.join("partition.metadata"), b"version: 0\n").await.unwrap();
        assert_eq!(dir.partition_dirs().await.unwrap()[0].topic_id, None);
        assert!(create(&dir, "t", partition(1, 0)).await.is_err());
    });
}

#[test]
fn only_a_destroyed_directory_is_removed() {
    let (sim, disk) = new_disk(1);
    let (long, deleted) = ("x-1".repeat(83), Disposal::Destroy(DeleteReason::TopicDeleted));
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        let (absent, stray) = (Disposal::SetAside(Cause::Absent), Disposal::SetAside(Cause::Stray));
        for (topic, disposal) in [("t", absent), (long.as_str(), stray), ("d", deleted), ("e", deleted)] {
            let path = create(&dir, topic, partition(1, 3)).await.unwrap();
            assert_eq!(dir.retire(&path, disposal, (1000, 5)).await, Ok(true));
            assert_eq!(dir.retire(&path, disposal, (1000, 5)).await, Ok(false), "nothing is there any more");
        }
    });
    sim.crash(3);
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        assert_eq!(dir.partition_dirs().await.unwrap(), [], "it was durable");
        sim.fail(Fault::next(FaultOn::Name, "partitions/d-3."));
        assert!(dir.remove_destroyed().await.is_err());
        assert_eq!(dir.remove_destroyed().await, Ok(1), "the other one is gone");
        let aside = dir.list_aside().await.unwrap();
        assert_eq!(disk.list(&dir.partitions_path()).await.unwrap().len(), aside.len());
        assert_eq!(aside[0].name, "t-3.00000000000003e80000000000000005-absent");
        let seen = Vec::from_iter(aside.iter().map(|it| (it.name.len(), it.cause, it.at_ms, it.partition)));
        assert_eq!(seen, [(43, Cause::Absent, 1000, Some(3)), (255, Cause::Stray, 1000, None)]);
    });
}

#[test]
fn a_directory_is_brought_back_under_a_new_id_or_stays_as_it_was() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let (dir, new) = (open(&disk).await.unwrap(), partition(2, 0));
        let path = create(&dir, "t", partition(1, 3)).await.unwrap();
        dir.retire(&path, Disposal::SetAside(Cause::Overruled), (1000, 5)).await.unwrap();
        let aside = dir.list_aside().await.unwrap();
        dir.bring_back(&aside[0], "new", new).await.unwrap();
        assert_eq!(dir.partition_dirs().await.unwrap()[0].id(), Some(new));
        assert_eq!(dir.list_aside().await.unwrap(), []);
        dir.put_back(&aside[0], "new", new).await.unwrap();
        assert_eq!(dir.list_aside().await.unwrap(), aside);
    });
}

#[test]
fn an_unreadable_directory_that_is_set_aside_is_listed_with_the_others() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let dir = open(&disk).await.unwrap();
        for (topic, number) in [("bad", 1), ("good", 2)] {
            let path = create(&dir, topic, partition(number, 0)).await.unwrap();
            dir.retire(&path, Disposal::SetAside(Cause::Absent), (1000, 5)).await.unwrap();
        }
        [FaultOn::Name, FaultOn::Read].into_iter().for_each(|on| sim.fail(Fault::every(on, "partitions/bad-0.")));
        let topic_ids = Vec::from_iter(dir.list_aside().await.unwrap().iter().map(|aside| aside.topic_id));
        assert_eq!(topic_ids, [None, Some(partition(2, 0).topic_id)]);
    });
}

#[test]
fn a_leftover_temporary_meta_properties_is_removed_at_the_next_start() {
    let (sim, disk) = new_disk(1);
    sim.set_file_bytes(&Path::new(DIR).join("meta.properties.tmp"), b"half");
    sim_block_on(&sim, async {
        open(&disk).await.unwrap();
        assert!(!disk.exists(&Path::new(DIR).join("meta.properties.tmp")).await.unwrap());
    });
}
