//! Tests of the decisions about members, voters and the metadata level.

use super::super::tests::transcripts::rules;
use super::super::tests::{self, image_of, register_and_unfence};
use super::super::{Build, fence_brokers, heartbeat, promote_if_due, raise_level, raise_level_if_due, set_vote};
use super::*;
use crate::change::SetFeature;
use crate::request::{Heartbeat, QuorumVoter};

/// A controller on broker 1, and the members that do not answer it.
struct Cluster {
    image: Image,
    silent: Vec<i32>,
}

impl Cluster {
    fn of(voters: i32) -> Cluster {
        let mut cluster = Cluster { image: register_and_unfence(image_of(voters), voters), silent: Vec::new() };
        cluster.apply(&[Change::new(Action::SetFeature(SetFeature {
            name: level::FEATURE.into(),
            level: level::MEMBERS,
        }))]);
        for node in 1..=voters {
            let bind = voters::bind_voter(&cluster.image, BrokerId(node), registration(node).directory_id);
            cluster.apply(&bind.changes);
        }
        cluster
    }

    fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            let change = Change::from_bytes(&change.to_bytes().unwrap()).unwrap();
            self.image = self.image.apply(self.image.version() + 1, &change).unwrap().0;
        }
        assert_eq!(Image::from_bytes(&self.image.to_bytes()).as_ref(), Ok(&self.image));
    }

    fn take<T>(&mut self, decision: Decision<T>) -> T {
        self.apply(&decision.changes);
        decision.outcome
    }

    fn quorum(&self) -> Quorum {
        let describe = |member: &Member| {
            let ms_ago = Some(if self.silent.contains(&member.node_id.0) { 5000 } else { 0 });
            let (node, directory_id) = (member.node_id, member.directory_id);
            QuorumVoter { node, directory_id, durable_index: 0, heard_ms_ago: ms_ago, caught_up_ms_ago: ms_ago }
        };
        let (voters, learners) = (self.image.voters().values(), self.image.learners().values());
        let (voters, learners) = (voters.map(describe).collect(), learners.map(describe).collect());
        Quorum { leader: BrokerId(1), term: 1, committed_index: 0, voters, learners }
    }

    fn ask_to_join(&mut self, registration: BrokerRegistration, claim: Claim) -> Result<u64, MembersError> {
        let applicant = Applicant { registration, has_run: false, replaces: false };
        self.take(join(&self.image, &self.quorum(), (&applicant, claim), self.image.version() + 1, &rules()))
    }

    /// The broker joins, runs, and is promoted if that is due.
    fn start(&mut self, registration: BrokerRegistration) -> u64 {
        let raft_id = (0..3).find_map(|_| self.ask_to_join(registration.clone(), Claim::Good).ok()).unwrap();
        let (broker, applied) = (registration.broker, self.image.version());
        let beat = Heartbeat { broker, epoch: self.image.brokers()[&broker].epoch, wants_to_leave: false, applied };
        self.take(heartbeat(&self.image, &beat, 0, &rules())).unwrap();
        self.promote();
        raft_id
    }

    fn promote(&mut self) {
        while let Some(change) = promote_if_due(&self.image, &self.quorum()) {
            self.apply(&[change]);
        }
    }

    fn fence(&mut self, node: i32) {
        self.apply(&fence_brokers(&self.image, &[BrokerId(node)], &rules()));
    }

    fn set_vote(&mut self, node: i32, votes: bool) -> Result<(), MembersError> {
        self.take(set_vote(&self.image, &self.quorum(), (BrokerId(node), registration(node).directory_id), votes))
    }

    fn unregister(&mut self, node: i32) -> Result<(), MembersError> {
        self.take(unregister_broker(&self.image, &self.quorum(), BrokerId(node), &rules()))
    }

    fn voters(&self) -> BTreeSet<i32> {
        self.image.voters().values().map(|voter| voter.node_id.0).collect()
    }
}

fn registration(node: i32) -> BrokerRegistration {
    tests::registration(node, node as u64)
}

fn with_new_disk(node: i32) -> BrokerRegistration {
    tests::registration(node, 999)
}

#[test]
fn one_voter_becomes_three_and_further_brokers_get_no_vote() {
    let mut cluster = Cluster::of(1);
    for (node, voters) in [(2, vec![1]), (3, vec![1, 2, 3]), (4, vec![1, 2, 3])] {
        let raft_id = cluster.start(registration(node));
        assert_eq!(cluster.voters(), voters.into_iter().collect());
        assert_eq!(cluster.ask_to_join(registration(node), Claim::None), Ok(raft_id), "the request is repeated");
    }
}

#[test]
fn a_new_disk_gets_a_new_raft_id_and_the_earlier_brokers_vote() {
    let mut cluster = Cluster::of(3);
    cluster.start(registration(4));
    let earlier = cluster.image.voter(BrokerId(3)).unwrap().raft_id;
    assert!(matches!(cluster.ask_to_join(with_new_disk(3), Claim::Good), Err(MembersError::Later(_))), "it runs");
    cluster.fence(3);
    assert!(matches!(cluster.ask_to_join(with_new_disk(3), Claim::None), Err(MembersError::Refused(_))));
    assert!(matches!(cluster.ask_to_join(with_new_disk(3), Claim::Unproven), Err(MembersError::Later(_))));
    assert_eq!(cluster.voters(), [1, 2, 3].into());
    assert_ne!(cluster.start(with_new_disk(3)), earlier);
    assert_eq!(cluster.voters(), [1, 2, 3].into());
    assert!(cluster.image.has_removed(earlier) && check_member(&cluster.image, &registration(3)).is_err());
}

#[test]
fn a_voter_that_has_lost_only_its_metadata_gets_one_new_raft_id() {
    let mut cluster = Cluster::of(3);
    cluster.fence(3);
    let applicant = Applicant { registration: registration(3), has_run: true, replaces: true };
    let mut ask = || {
        let (image, quorum) = (&cluster.image, cluster.quorum());
        cluster.take(join(image, &quorum, (&applicant, Claim::Good), image.version() + 1, &rules())).ok()
    };
    let raft_ids: Vec<u64> = (0..4).filter_map(|_| ask()).collect();
    assert!(matches!(raft_ids[..], [first, again] if first == again && Member::admitted_at(first).is_some()));
}

#[test]
fn the_voters_do_not_change_if_the_new_ones_lack_a_majority() {
    let mut cluster = Cluster::of(3);
    cluster.start(registration(4));
    cluster.silent = vec![3];
    assert!(matches!(cluster.set_vote(2, false), Err(MembersError::Later(_))));
    cluster.silent = vec![4];
    assert!(matches!(cluster.set_vote(4, true), Err(MembersError::Later(_))));
    assert_eq!(cluster.set_vote(1, false), Err(MembersError::IsController(BrokerId(1))));
    assert_eq!(cluster.voters(), [1, 2, 3].into());
    assert!(matches!(Cluster::of(1).set_vote(1, false), Err(MembersError::Refused(_))));
}

#[test]
fn a_removed_vote_stays_away_but_that_of_a_removed_broker_is_inherited() {
    let mut cluster = Cluster::of(3);
    cluster.start(registration(4));
    assert!(cluster.unregister(3).unwrap_err().is_passing());
    assert_eq!(cluster.unregister(3), Ok(()));
    assert_eq!(cluster.unregister(3), Err(MembersError::NoMember(BrokerId(3))));
    cluster.promote();
    assert_eq!(cluster.voters(), [1, 2, 4].into());
    assert_eq!(cluster.set_vote(2, false), Ok(()));
    cluster.promote();
    assert_eq!(cluster.voters(), [1, 4].into());
}

#[test]
fn a_held_upgrade_and_a_dead_broker_keep_the_level_until_the_operator_raises_it() {
    let image = register_and_unfence(image_of(3), 3);
    let new = Build { level: level::NEWEST, holds_upgrade: false };
    let with_third = |third| [(BrokerId(1), new), (BrokerId(2), new), (BrokerId(3), third)].into();
    let (held, old) = (with_third(Build { holds_upgrade: true, ..new }), with_third(Build { level: 1, ..new }));
    assert!(raise_level_if_due(&image, &with_third(new)).is_some());
    assert!(raise_level_if_due(&image, &held).is_none());
    assert_eq!(raise_level(&image, level::NEWEST, &held).changes.len(), 1);
    assert!(raise_level(&image, level::NEWEST, &old).outcome.unwrap_err().contains("broker 3"));
    let mut cluster = Cluster { image, silent: Vec::new() };
    cluster.fence(3);
    assert!(raise_level_if_due(&cluster.image, &with_third(new)).is_none());
    assert_eq!(raise_level(&cluster.image, level::NEWEST, &old).changes.len(), 1);
}

#[test]
fn a_recovery_needs_a_lost_majority_and_removes_the_lost_members() {
    let mut cluster = Cluster::of(3);
    let (survivor, before) = (cluster.start(registration(4)), cluster.image.clone());
    let lost = |nodes: &[i32]| nodes.iter().copied().map(BrokerId).collect();
    for refused in [&[1][..], &[1, 2, 4], &[1, 2, 9]] {
        assert!(before.recovered(survivor, &lost(refused)).is_err(), "{refused:?}");
    }
    cluster.image = before.recovered(survivor, &lost(&[1, 2])).unwrap();
    cluster.apply(&[]);
    assert_eq!((cluster.voters(), cluster.image.learners().len()), ([4].into(), 1));
    assert!(cluster.image.has_removed(before.voter(BrokerId(1)).unwrap().raft_id));
    assert!(cluster.image.next_producer_id() > before.next_producer_id());
    let rival = before.recovered(before.voter(BrokerId(3)).unwrap().raft_id, &lost(&[1, 2])).unwrap();
    assert_ne!(rival.version(), cluster.image.version(), "raft would take the two for the same");
}
