//! The limit for a whole disk, on a broker that leads and follows: it acts before the disk is full, and only as its policy says.

use std::path::Path;

use harness::requests;

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::commits::commit;
use crate::support::eventually;
use crate::support::image::Image;
use crate::support::load::{Record, delete_topic, offsets, produce};
use crate::support::manual::Manual;
use crate::support::wire::{BROKER, SET, Wire, batch};

const DISK_BYTES: u64 = 128 << 20;
const STORAGE_ERROR: i16 = 56;
static VALUE: [u8; 250_000] = [7; 250_000];
const SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");

/// Produces a quarter of a segment, and returns the error code.
fn grow(leader: &mut Wire, topic: &str) -> i16 {
    leader.produce(topic, 0, -1, batch(&[&VALUE])).error_code
}

fn used_share(cluster: &Cluster, dir: &Path) -> f64 {
    cluster[3].log_dir_metric("used_bytes", dir) / cluster[3].log_dir_metric("size_bytes", dir)
}

#[test]
#[ignore = "needs mounts"]
fn a_move_to_a_disk_at_its_limit_waits_and_deletes_nothing() {
    const RECORDS: i64 = 400;
    let images = [4 * DISK_BYTES, 4 * DISK_BYTES, DISK_BYTES].map(Image::mounted);
    let options =
        Options::with(&["log.dir.usage.max.percent=50", "log.dir.usage.policy=delete-oldest", "balance.mode=off"]);
    let mut cluster = Cluster::build(&[1; 3], |node| images[node as usize - 1].hold(options.clone())).started();
    cluster[1].connect().create_topic_on("t", &[1, 2], &[SEGMENTS, ("retention.ms", "-1")]);
    (0..RECORDS).for_each(|_| cluster.produce(1, "t", 0, -1, &VALUE));
    // A copy at full speed would end between two looks at the disk.
    assert_eq!(
        cluster[1].connect().alter_config((BROKER, ""), SET, "leader.replication.throttled.rate", "10000000").0,
        0
    );
    cluster.reassign(1, "t", 0, &[1, 3]);
    let page = Manual::open(&cluster.bootstrap());
    eventually(LIMIT, "the move waits", || {
        page.run("What is being moved?").contains("space on broker 3").then_some(())
    });
    assert_eq!(offsets(&cluster.bootstrap(), "t", 0), (0, RECORDS));
    cluster.kill(&NODES);
}

#[test]
#[ignore = "needs mounts"]
fn no_records_are_deleted_for_a_replica_that_is_behind_or_a_disk_that_is_refilled() {
    const RECORDS: i64 = 400;
    let images = [4 * DISK_BYTES, 4 * DISK_BYTES, DISK_BYTES].map(Image::mounted);
    let options = Options::with(&[
        "log.dir.usage.max.percent=50",
        "log.dir.usage.policy=delete-oldest",
        "log.retention.ms=-1",
        "balance.mode=off",
        // A copy at full speed would end between two looks at the disk.
        "replica.catch.up.bytes.per.second.max=15000000",
    ]);
    let mut cluster = Cluster::build(&[1; 3], |node| images[node as usize - 1].hold(options.clone())).started();
    let (dir, marker) = (cluster[3].data_dir(), cluster[3].data_dir().join("refilling"));
    let await_refusal = |cluster: &Cluster| {
        eventually(2 * LIMIT, "the copy stops", || (cluster[3].log_dir_metric("refusing", &dir) == 1.0).then_some(()));
    };
    let bounds = |cluster: &Cluster| ["small", "large"].map(|topic| offsets(&cluster[1].bootstrap(), topic, 0));
    for topic in ["small", "large"] {
        cluster[1].connect().create_topic_on(topic, &NODES, &[SEGMENTS]);
        cluster.produce(1, topic, 0, -1, &VALUE);
    }
    assert!(cluster[3].stop(LIMIT).success());
    (1..RECORDS).for_each(|_| cluster.produce(1, "large", 0, -1, &VALUE));
    cluster[3].launch_only();
    cluster[3].await_logged("deleting the oldest segments");
    await_refusal(&cluster);
    assert_eq!((bounds(&cluster), marker.exists()), ([(0, 1), (0, RECORDS)], false));

    // On an empty disk, the small replica is in sync long before the large one reaches the limit.
    cluster.wipe(3);
    (1..12).for_each(|_| cluster.produce(1, "small", 0, -1, &VALUE));
    cluster[3].launch_only();
    cluster[3].await_logged("no records are deleted for it");
    await_refusal(&cluster);
    assert_eq!((bounds(&cluster), marker.exists()), ([(0, 12), (0, RECORDS)], true));

    let refusals = |cluster: &Cluster| cluster[3].log().matches("no records are deleted for it").count();
    cluster[3].kill();
    let before = refusals(&cluster);
    cluster[3].launch_only();
    eventually(LIMIT, "it remembers that it began empty", || (refusals(&cluster) > before).then_some(()));
    cluster.reassign(1, "large", 0, &[1, 2]);
    eventually(2 * LIMIT, "the disk holds all its replicas", || (!marker.exists()).then_some(()));
    assert_eq!(bounds(&cluster), [(0, 12), (0, RECORDS)]);
    cluster.kill(&NODES);
}

#[test]
#[ignore = "needs mounts"]
fn a_disk_at_its_limit_refuses_producers_or_has_the_oldest_segments_deleted() {
    let images = [4 * DISK_BYTES, 4 * DISK_BYTES, DISK_BYTES].map(Image::mounted);
    let options = Options::with(&[
        "offsets.topic.num.partitions=1",
        "log.retention.ms=-1",
        "log.message.timestamp.type=LogAppendTime",
    ]);
    let of_node = |node: i32| images[node as usize - 1].hold(options.clone());
    let mut cluster = Cluster::build(&[1, 1, 2], of_node).started();
    let (bootstrap, dir, mut leader) = (cluster.bootstrap(), cluster[3].data_dir(), cluster[1].connect());
    leader.create_topic_on("table", &NODES, &[SEGMENTS, ("cleanup.policy", "compact")]);
    leader.create_topic_on("old", &[3, 1, 2], &[SEGMENTS]);
    leader.create_topic_on("new", &NODES, &[SEGMENTS]);
    let keyed = (0..12_u8).map(|key| Record { key: Some(vec![key]), ..Record::of(VALUE) });
    produce(&bootstrap, "table", 0, &[], &keyed.collect::<Vec<_>>());
    (0..12).for_each(|_| cluster.produce(1, "old", 0, -1, &VALUE));
    // After a restart, the ages of the segments must be read from the disk.
    assert!(cluster[3].stop(LIMIT).success());
    cluster[3].launch();
    cluster.elect_preferred(3, "old");
    let find = requests::find_group_coordinator("group");
    let found =
        eventually(LIMIT, "the group has a coordinator", || Some(leader.ask(&find, 3)).filter(|it| it.error_code == 0));
    let mut coordinator = Wire::to_coordinator(&cluster[found.node_id.0].bootstrap(), "group");

    let page = Manual::open(&bootstrap).with("PERCENT", 50).with("POLICY", "refuse");
    page.run("A limit for the whole disk");
    let mut written = 0;
    while grow(&mut leader, "new") == 0 {
        written += 1;
        // A look comes twice a second, and a real disk does not fill in less.
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    assert_eq!((grow(&mut leader, "new"), cluster[3].log_dir_metric("refusing", &dir)), (STORAGE_ERROR, 1.0));
    assert!((0.45..0.9).contains(&used_share(&cluster, &dir)), "{}", used_share(&cluster, &dir));
    assert_eq!(coordinator.commit(&commit("group", "new", 0..1, written, "")), 0);
    cluster[3].await_logged("refuse producers until it is at 45 %");
    cluster[1].await_logged("a disk of broker 3 is at its limit");
    cluster.await_in_sync(&NODES);
    let health = page.json("health");
    assert_eq!(
        (&health["healthy"], &health["troubles"][0]["kind"]),
        (&false.into(), &"disk-refusing".into()),
        "{health}"
    );
    assert_eq!(cluster[3].metric("chronik_troubles{kind=\"disk-refusing\",severity=\"critical\"}"), Some(1.0));
    assert_eq!([offsets(&bootstrap, "old", 0), offsets(&bootstrap, "new", 0)], [(0, 12), (0, written)]);

    assert_eq!(leader.alter_config((BROKER, ""), SET, "log.dir.usage.policy", "delete-oldest").0, 0);
    eventually(LIMIT, "the disk is below its low-water mark", || (used_share(&cluster, &dir) <= 0.45).then_some(()));
    eventually(LIMIT, "producers are accepted", || (grow(&mut leader, "new") == 0).then_some(()));
    assert!(used_share(&cluster, &dir) > 0.35, "too much was deleted");
    assert_eq!([offsets(&bootstrap, "table", 0), offsets(&bootstrap, "old", 0)], [(0, 12), (8, 12)]);
    assert!((1..written).contains(&offsets(&bootstrap, "new", 0).0));
    assert!(cluster[3].log_dir_metric("deleted_bytes_total", &dir) >= 3e6);
    eventually(LIMIT, "health tells", || {
        page.json("health").to_string().contains("records were deleted").then_some(())
    });
    assert_eq!(coordinator.committed("group", "new"), Ok(written));
    assert!(!cluster[3].log().contains("the disk is full"));
    cluster.kill(&NODES);
}

#[test]
#[ignore = "needs mounts"]
fn the_limit_acts_on_a_replaced_disk_of_an_aged_cluster() {
    let images = [2 * DISK_BYTES, 4 * DISK_BYTES, DISK_BYTES, 4 * DISK_BYTES].map(Image::mounted);
    let options = Options::with(&["log.message.timestamp.type=LogAppendTime", "balance.interval.ms=1000"]);
    let of_node = |node: i32| images[node as usize - 1].hold(options.clone());
    let mut cluster = Cluster::build(&[1; 3], of_node).started();
    cluster[1].connect().create_topic_on("t", &NODES, &[SEGMENTS]);
    cluster.produce(1, "t", 0, -1, &VALUE);
    cluster.age(4, &of_node(4));
    let (bootstrap, dir) = (cluster.bootstrap(), cluster[3].data_dir());
    eventually(LIMIT, "the new disk holds its replicas", || (!dir.join("refilling").exists()).then_some(()));
    let empty_share = used_share(&cluster, &dir);
    (0..240).for_each(|_| cluster.produce(2, "t", 0, -1, &VALUE));
    eventually(LIMIT, "the metrics show the records", || {
        (used_share(&cluster, &dir) > empty_share + 0.42).then_some(())
    });

    let limit = (100.0 * used_share(&cluster, &dir)) as u32 - 5;
    let set_policy = |policy| {
        Manual::open(&bootstrap).with("PERCENT", limit).with("POLICY", policy).run("A limit for the whole disk")
    };
    set_policy("refuse");
    eventually(LIMIT, "the disk refuses", || (cluster[3].log_dir_metric("refusing", &dir) == 1.0).then_some(()));
    assert_eq!(offsets(&bootstrap, "t", 0).0, 0);
    set_policy("delete-oldest");
    cluster[3].await_logged("it has room again");
    cluster.produce(2, "t", 0, -1, &VALUE);
    assert!((1..120).contains(&offsets(&bootstrap, "t", 0).0));
    cluster.kill(&[2, 3, 4]);
}

#[test]
#[ignore = "needs mounts"]
fn no_records_are_deleted_to_make_room_for_a_deleted_topic_or_for_what_is_set_aside() {
    let images = [4 * DISK_BYTES, 4 * DISK_BYTES, 2 * DISK_BYTES].map(Image::mounted);
    let options = Options::with(&["log.dir.usage.policy=delete-oldest", "log.retention.ms=-1", "balance.mode=off"]);
    let mut cluster = Cluster::build(&[1; 3], |node| images[node as usize - 1].hold(options.clone())).started();
    let (bootstrap, dir) = (cluster.bootstrap(), cluster[3].data_dir());
    cluster[1].connect().create_topic_on("live", &[3, 1, 2], &[SEGMENTS]);
    (0..20).for_each(|_| cluster.produce(1, "live", 0, -1, &VALUE));
    let fill = |cluster: &Cluster, topic| {
        cluster[1].connect().create_topic_on(topic, &[3], &[SEGMENTS, ("min.insync.replicas", "1")]);
        (0..300).for_each(|_| cluster.produce(1, topic, 0, -1, &VALUE));
    };
    let set_limit = |cluster: &Cluster, percent: f64| {
        let percent = (percent as u32).to_string();
        assert_eq!(cluster[1].connect().alter_config((BROKER, ""), SET, "log.dir.usage.max.percent", &percent).0, 0);
    };

    fill(&cluster, "deleted");
    delete_topic(&bootstrap, "deleted");
    let limit = 100.0 * used_share(&cluster, &dir) - 8.0;
    set_limit(&cluster, limit);
    cluster[3].await_logged("it has room again");
    assert_eq!(offsets(&bootstrap, "live", 0), (0, 20));

    set_limit(&cluster, 99.0);
    fill(&cluster, "lost");
    assert!(cluster[3].stop(LIMIT).success());
    let aside = dir.join(format!("partitions/other-0.{:032x}-absent", 1_u128 << 104));
    std::fs::rename(cluster[3].partition_dir("lost", 0), &aside).expect("it is ours");
    std::fs::remove_file(aside.join("partition.metadata")).expect("it is ours");
    delete_topic(&cluster[1].bootstrap(), "lost");
    cluster[3].launch();
    set_limit(&cluster, limit);
    let kept = eventually(2 * LIMIT, "the live records alone reach the limit", || {
        (0..4).for_each(|_| cluster.produce(1, "live", 0, -1, &VALUE));
        let (start, end) = offsets(&bootstrap, "live", 0);
        (start > 0).then_some(end - start)
    });
    assert!(kept > 100 && aside.exists(), "{kept} records are kept");

    // Deleting cannot bring this disk back to its limit, but a refusal must end all the same.
    for (policy, refusing) in [("refuse", 1.0), ("delete-oldest", 0.0)] {
        assert_eq!(cluster[1].connect().alter_config((BROKER, ""), SET, "log.dir.usage.policy", policy).0, 0);
        eventually(LIMIT, policy, || (cluster[3].log_dir_metric("refusing", &dir) == refusing).then_some(()));
    }

    let name = aside.file_name().expect("it has a name").display();
    Manual::open(&bootstrap).with("NAME", name).run("Bringing it back");
    let before = offsets(&bootstrap, "live", 0).0;
    let kept = eventually(2 * LIMIT, "the limit is reached again", || {
        (0..4).for_each(|_| cluster.produce(1, "live", 0, -1, &VALUE));
        let (start, end) = offsets(&bootstrap, "live", 0);
        (start > before).then_some(end - start)
    });
    assert!(kept > 100, "{kept} records are kept");
    assert_eq!(offsets(&bootstrap, "orders-rescued", 0), (0, 300));
    cluster.kill(&NODES);
}
