//! Members that were restored from copies, or have gone on from a recovery.

use std::collections::BTreeMap;
use std::path::PathBuf;

use metadata::image::History;
use storage::disk::sim_block_on;

use super::*;
use crate::peer::hello::{Dismissal, Refusal};
use crate::peer::status::{EntryId, NodeStatus};
use crate::raft_log::recovery::Survivor;

/// Longer than any election.
const LONG: Duration = Duration::from_secs(8);

type Files = BTreeMap<PathBuf, Vec<u8>>;

impl Group {
    /// A group whose members have all registered, and have then lost power.
    fn stopped(seed: u64) -> Group {
        let mut group = Group::new(seed, 1_000);
        let leader = group.elect();
        for broker in 0..3 {
            group.join(leader, broker);
        }
        group.create(leader, "shared");
        group.run_until(Group::all_alike);
        for member in 0..3 {
            group.with_node(member, async |node| node.on_registered().await);
        }
        (0..3).for_each(|member| group.kill(member));
        group
    }

    fn with_node(&self, member: usize, work: impl AsyncFnOnce(Rc<Node>) + 'static) {
        let node = self.members[member].node.clone().unwrap();
        let done = self.spawn(member, async move { work(node).await });
        self.run_until(|_| done.borrow().is_some());
    }

    fn create(&self, member: usize, topic: &str) {
        assert_eq!(created(&self.submit(member, create([topic.to_owned()])).unwrap()), Ok(()));
    }

    /// Starts these members, creates the topics, and kills them.
    fn create_with(&mut self, members: [usize; 2], topics: &[&str]) {
        members.into_iter().for_each(|member| self.start(member));
        topics.iter().for_each(|topic| self.create(self.elect(), topic));
        self.run_until(Group::all_alike);
        members.into_iter().for_each(|member| self.kill(member));
    }

    fn files(&self, member: usize) -> Files {
        self.members[member].disk.durable_files(dir())
    }

    fn restore(&mut self, member: usize, files: &Files) {
        let disk = SimDisk::new(self.runtime.now_ns(), SimDiskOptions::default());
        disk.run_due(self.runtime.now_ns());
        files.iter().for_each(|(path, bytes)| disk.set_file_bytes(path, bytes));
        self.members[member].disk = disk;
    }

    /// Gives a stopped member the index, term and history that a recovery would, but keeps the voters.
    fn recover(&mut self, member: usize) {
        let (sim, identity) = (self.members[member].disk.clone(), identity(member));
        let disk = Disk::Sim(sim.clone());
        sim_block_on(&sim, async {
            let survivor = Survivor::read(&disk, dir(), &identity).await.unwrap();
            let recovered = survivor.image.skip(survivor.image.version() + 2 * History::REACH);
            let id = recovered.version();
            survivor.write(&disk, dir(), &identity, &recovered.with_history_id(id)).await.unwrap();
        });
    }

    fn topics(&self, member: usize) -> Vec<String> {
        self.image(member).topics().map(|topic| topic.name.to_string()).collect()
    }

    fn failure(&self, member: usize) -> Option<String> {
        self.members[member].node.as_ref().unwrap().failure.borrow().as_ref().map(ToString::to_string)
    }

    /// The folders in which a member keeps replaced logs.
    fn kept(&self, member: usize) -> Vec<PathBuf> {
        let logs = self.files(member).into_keys().filter(|path| path.ends_with("raft.log"));
        logs.map(|path| path.parent().unwrap().to_owned()).filter(|folder| folder != dir()).collect()
    }
}

/// A copy that passes for the original, as an image of the device does.
fn without_origin_marker(mut files: Files) -> Files {
    files.retain(|path, _| !path.to_string_lossy().contains("original-"));
    files
}

#[test]
fn a_copy_forms_no_majority_with_a_voter_that_has_missed_changes() {
    for seed in 0..10 {
        let mut group = Group::stopped(seed);
        let copy = group.files(0);
        // These two are originals, and need no third voter.
        group.create_with([0, 1], &["first"]);
        group.restore(0, &copy);
        [0, 2].into_iter().for_each(|member| group.start(member));
        group.pause(LONG);
        assert_eq!(group.controller(), None, "seed {seed}");
        group.start(1);
        assert_eq!(group.elect(), 1, "seed {seed}");
        group.run_until(Group::all_alike);
        assert_eq!(group.topics(0), ["first", "shared"], "seed {seed}");
        assert_eq!(group.image(0).history().lineage(), 0, "the cluster is still the original");
    }
}

#[test]
fn a_copy_gives_no_majority_to_a_controller_whose_deposition_it_has_forgotten() {
    let mut group = Group::stopped(2);
    (0..3).for_each(|member| group.start(member));
    let deposed = group.elect();
    let [restored, intact] = [1, 2].map(|step| (deposed + step) % 3);
    group.run_until(Group::all_alike);
    let (copy, wakes_ns) = (group.files(restored), group.runtime.now_ns() + 10 * SECOND_NS);
    group.runtime.stall_executor(group.members[deposed].executor, wakes_ns);
    group.members[deposed].cut_off = true;
    group.create(group.elect(), "later");
    [restored, intact].into_iter().for_each(|member| group.kill(member));
    group.restore(restored, &copy);
    group.start(restored);
    group.run_until(|group| group.runtime.now_ns() >= wakes_ns);
    group.members[deposed].cut_off = false;
    assert_eq!(group.controller(), Some(deposed), "it has noticed nothing yet");
    group.pause(LONG);
    assert_eq!(group.controller(), None);
    group.start(intact);
    group.create(group.elect(), "last");
    group.run_until(Group::all_alike);
    assert_eq!(group.topics(deposed), ["last", "later", "shared"]);
}

#[test]
fn a_copy_that_hears_only_the_controller_follows_it_once_that_has_kept_its_majority() {
    let mut group = Group::stopped(4);
    group.restore(0, &group.files(0));
    [1, 2].into_iter().for_each(|member| group.start(member));
    let leader = group.elect();
    group.create(leader, "first");
    group.members[3 - leader].is_unheard_by = Some(0);
    group.start(0);
    group.pause(Duration::from_secs(1));
    assert!(group.image(0).topic_by_name("first").is_none());
    group.run_until(Group::all_alike);
}

#[test]
fn an_image_from_before_a_registration_is_recognised_by_a_voter_that_knows_it() {
    let mut group = Group::stopped(6);
    let image = without_origin_marker(group.files(0));
    (0..3).for_each(|member| group.start(member));
    let leader = group.elect();
    let Request::RegisterBroker(mut register) = registration(0) else { panic!() };
    register.registration.directory_id = identity(0).directory_id;
    let Ok(Reply::RegisterBroker(Ok(epoch))) = group.submit(leader, register.into()) else { panic!() };
    group.submit(leader, heartbeat(0, epoch)).unwrap();
    group.run_until(Group::all_alike);
    // The commit index reaches the disks with the next entry.
    group.create(group.elect(), "known");
    group.run_until(Group::all_alike);
    (0..3).for_each(|member| group.kill(member));
    group.create_with([0, 1], &["missed"]);
    group.restore(0, &image);
    [0, 2].into_iter().for_each(|member| group.start(member));
    group.pause(LONG);
    assert_eq!(group.controller(), None);
    group.start(1);
    assert_eq!(group.elect(), 1);
}

#[test]
fn a_copy_stays_one_across_restarts_until_it_has_registered() {
    let mut group = Group::stopped(1);
    group.restore(0, &group.files(0));
    for has_registered in [false, true] {
        (0..3).for_each(|member| group.start(member));
        group.elect();
        if has_registered {
            group.with_node(0, async |node| node.on_registered().await);
        }
        (0..3).for_each(|member| group.kill(member));
        [0, 2].into_iter().for_each(|member| group.start(member));
        group.pause(LONG);
        assert_eq!(group.controller().is_some(), has_registered);
        [0, 2].into_iter().for_each(|member| group.kill(member));
    }
}

#[test]
fn copies_of_all_voters_elect_the_newest_once_all_run() {
    for seed in 0..10 {
        let mut group = Group::stopped(seed);
        let older = [group.files(0), group.files(1)];
        group.create_with([1, 2], &["first"]);
        for (member, copy) in older.into_iter().chain([group.files(2)]).enumerate() {
            group.restore(member, &copy);
        }
        [0, 1].into_iter().for_each(|member| group.start(member));
        group.pause(LONG);
        assert_eq!(group.controller(), None, "seed {seed}");
        group.start(2);
        assert_eq!(group.elect(), 2, "seed {seed}");
        group.run_until(|group| group.image(0).history().lineage() != 0);
    }
}

#[test]
fn a_copy_that_is_not_recognised_elects_nobody_who_lacks_what_a_running_member_has_applied() {
    for seed in 0..10 {
        let mut group = Group::stopped(seed);
        let copy = without_origin_marker(group.files(0));
        group.create_with([0, 1], &["first", "second"]);
        group.restore(0, &copy);
        (0..3).for_each(|member| group.start(member));
        assert_eq!(group.elect(), 1, "seed {seed}");
    }
}

/// Both controllers have the same term, and the second one's log is shorter, as long, or longer.
#[test]
fn a_member_whose_metadata_has_diverged_stops_and_the_majority_goes_on() {
    for later in [&["w", "x"][..], &["w", "x", "y"], &["w", "x", "y", "z"]] {
        let mut group = Group::stopped(3);
        let copy = without_origin_marker(group.files(0));
        group.create_with([0, 1], &["first", "second", "third"]);
        group.restore(0, &copy);
        group.create_with([0, 2], later);
        (0..3).for_each(|member| group.start(member));
        group.run_until(|group| group.failure(1).is_some());
        assert!(group.failure(1).unwrap().contains("differs from the cluster's"));
        group.create(group.elect(), "after");
        assert_eq!((group.failure(0), group.failure(2)), (None, None));
        assert!(group.topics(1).contains(&"first".to_owned()), "it keeps its own");
    }
}

#[test]
fn a_recovery_does_not_overrule_a_majority_that_runs() {
    let mut group = Group::stopped(5);
    group.recover(2);
    (0..3).for_each(|member| group.start(member));
    group.pause(LONG);
    for member in [0, 1] {
        assert_eq!((group.image(member).history().id, group.failure(member), group.kept(member)), (0, None, vec![]));
    }
    std::assert_matches!(group.controller(), Some(0 | 1));
}

#[test]
fn a_survivor_without_a_controller_follows_a_recovery_and_keeps_its_last_logs_aside() {
    let mut group = Group::stopped(7);
    group.create_with([0, 1], &["missed"]);
    for round in 1..=4 {
        group.recover(2);
        [1, 2].into_iter().for_each(|member| group.start(member));
        assert_eq!(group.elect(), 2);
        group.run_until(Group::all_alike);
        assert_eq!(group.topics(1), ["shared"]);
        [1, 2].into_iter().for_each(|member| group.kill(member));
        assert_eq!([group.kept(1).len(), group.kept(2).len()], [round.min(3); 2]);
        if round == 1 {
            let (sim, kept) = (SimDisk::new(0, SimDiskOptions::default()), &group.kept(1)[0]);
            group.files(1).iter().for_each(|(path, bytes)| sim.set_file_bytes(path, bytes));
            let earlier = sim_block_on(&sim, Survivor::read(&Disk::Sim(sim.clone()), kept, &identity(1))).unwrap();
            assert!(earlier.image.topic_by_name("missed").is_some());
        }
    }
}

#[test]
fn one_member_of_another_history_ends_no_node_but_keeps_it_from_electing() {
    let disown = |group: &Group, by: u64, index: u64| {
        let status = NodeStatus { applied: EntryId { term: 1, index }, ..NodeStatus::default() };
        let dismissal = Some(Dismissal::Removed(Some(Box::new(status))));
        let refusal = Refusal { reason: "removed".into(), dismissal };
        group.with_node(0, async move |node| node.on_dialed(by, Some(&refusal)).await);
    };
    let far = 2 * History::REACH;
    let mut group = Group::stopped(9);
    [0, 1].into_iter().for_each(|member| group.start(member));
    disown(&group, 3, far);
    group.pause(LONG);
    assert_eq!((group.controller(), group.failure(0)), (None, None));
    group.with_node(0, async |node| node.on_dialed(3, None).await);
    let leader = group.elect();
    disown(&group, 3, far);
    group.create(leader, "meanwhile");
    assert_eq!(group.failure(0), None);
    disown(&group, 2, far);
    assert_eq!(group.failure(0).unwrap(), "removed");

    group.kill(0);
    group.start(0);
    disown(&group, 3, 100);
    assert_eq!(group.failure(0).unwrap(), "removed", "a removal in its own history is the majority's word");
}
