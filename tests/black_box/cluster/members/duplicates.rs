//! A second process with a copy of a running broker's data directory.

use super::assert_refused;
use crate::support::broker::Options;
use crate::support::clients::copy_folder;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::{eventually, load};

#[test]
fn a_clone_exits_and_takes_its_originals_place_only_on_the_operators_word() {
    let mut cluster = Cluster::start();
    cluster[1].connect().create_topic_on("single", &[3], &[]);
    cluster.produce(1, "single", 0, -1, b"before the copy");
    assert!(cluster[3].stop(LIMIT).success());
    let mut clone = cluster.outsider(3, 1, &Options::default()).0;
    copy_folder(&cluster[3].data_dir(), &clone.data_dir(), "always");
    cluster.launch(&[3]);
    cluster.produce(1, "single", 0, -1, b"after the copy");

    assert_refused(&mut clone, "broker 3 runs already");
    eventually(LIMIT, "a broker shows the refusal", || {
        [1, 2].iter().any(|node| cluster[*node].scrape()["chronik_duplicate_refused"] == 1.0).then_some(())
    });
    assert!(cluster[3].stop(LIMIT).success());
    assert_refused(&mut clone, "is a clone of a broker that was running elsewhere");
    cluster.launch(&[3]);
    assert_eq!(load::read_all(&cluster.bootstrap(), "single", 0).len(), 2);

    assert!(cluster[3].stop(LIMIT).success());
    std::fs::remove_file(clone.data_dir().join("metadata/duplicate")).expect("the message names it");
    clone.launch_only();
    // It is admitted. To serve clients, it would need its address in the others' `--peers`.
    clone.await_logged("metadata: connected to broker 1");
}
