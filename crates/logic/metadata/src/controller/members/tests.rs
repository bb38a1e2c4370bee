//! Tests of the decisions about members, voters and the metadata level.

use model::level;

use super::super::tests::transcripts::rules;
use super::super::tests::{self, image_of, register_and_unfence};
use super::super::{Build, fence_brokers, heartbeat, raise_level, raise_level_if_due, set_vote};
use super::super::{CrowdedVotes, VoterGap, approach_voter_goal, voter_gaps};
use super::*;
use crate::change::{ConfigChange, ConfigOwner, ConfigRecord, SetConfigs, SetFeature};
use crate::image::{ACTIVE_SITE, PLACEMENT};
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
            level: level::OLDEST,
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
        self.unfence(registration.broker);
        raft_id
    }

    fn unfence(&mut self, broker: BrokerId) {
        let applied = self.image.version();
        let beat = Heartbeat {
            broker,
            epoch: self.image.brokers()[&broker].epoch,
            wants_to_leave: false,
            applied,
            stalled_followers: Vec::new(),
            sheds_leaders: false,
            disk: Default::default(),
        };
        self.take(heartbeat(&self.image, &beat, 0, &rules())).unwrap();
        self.promote();
    }

    fn promote(&mut self) {
        while let Ok(Some(change)) = approach_voter_goal(&self.image, &self.quorum()) {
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

    /// With a broker in each of these racks, from 1 on.
    fn in_racks(voters: i32, racks: &[&str]) -> Cluster {
        let mut cluster = Cluster::of(voters);
        (1..).zip(racks).for_each(|(node, rack)| cluster.start_in(node, rack));
        cluster
    }

    fn start_in(&mut self, node: i32, rack: &str) {
        let registration = BrokerRegistration { rack: Some(rack.to_owned()), ..registration(node) };
        if self.image.voter(BrokerId(node)).is_some() {
            self.take(register_broker(&self.image, &registration, &rules())).unwrap();
        }
        self.start(registration);
    }

    /// The controller works on between the requests.
    fn remove(&mut self, node: i32) {
        for _ in 0..2 {
            let outcome = self.unregister(node);
            self.promote();
            if outcome.is_ok() {
                return;
            }
        }
        panic!("broker {node} is not removed");
    }

    fn configure(&mut self, name: &str, value: &str) {
        let configs = vec![ConfigRecord { name: name.into(), value: Some(value.into()) }];
        let changes = vec![ConfigChange { owner: Some(ConfigOwner::AllBrokers(true)), configs }];
        self.apply(&[Change::new(Action::SetConfigs(SetConfigs { changes }))]);
    }

    fn state(&self) -> (Vec<i32>, Vec<VoterGap>) {
        (Vec::from_iter(self.voters()), voter_gaps(&self.image))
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
    std::assert_matches!(cluster.ask_to_join(with_new_disk(3), Claim::None), Err(MembersError::Refused(_)));
    std::assert_matches!(cluster.ask_to_join(with_new_disk(3), Claim::Unproven), Err(MembersError::Later(_)));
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
    std::assert_matches!(raft_ids[..], [first, again] if first == again && Member::admitted_at(first).is_some());
}

#[test]
fn the_voters_do_not_change_if_the_new_ones_lack_a_majority() {
    let mut cluster = Cluster::of(3);
    cluster.start(registration(4));
    cluster.silent = vec![3];
    std::assert_matches!(cluster.set_vote(2, false), Err(MembersError::Later(_)));
    cluster.silent = vec![4];
    std::assert_matches!(cluster.set_vote(4, true), Err(MembersError::Later(_)));
    assert_eq!(cluster.set_vote(1, false), Err(MembersError::IsController(BrokerId(1))));
    assert_eq!(cluster.voters(), [1, 2, 3].into());
    std::assert_matches!(Cluster::of(1).set_vote(1, false), Err(MembersError::Refused(_)));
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

const TWO_SITES: [&str; 5] = ["east/a", "east/b", "east/c", "west/a", "west/b"];

#[test]
fn a_vote_stays_in_its_site_also_before_the_metadata_can_keep_a_goal() {
    for mut cluster in [Cluster::in_racks(3, &[]), Cluster::of(3)] {
        (1..).zip(TWO_SITES).for_each(|(node, rack)| cluster.start_in(node, rack));
        cluster.start_in(6, "east/a");
        cluster.remove(2);
        assert_eq!((cluster.state(), cluster.image.voter_goal()), ((vec![1, 3, 6], vec![]), None));
    }
}

#[test]
fn another_site_stands_in_until_a_broker_of_the_right_one_joins() {
    let mut cluster = Cluster::in_racks(3, &TWO_SITES);
    cluster.configure(PLACEMENT, "east:1,west:1:async");
    let displaced = || VoterGap::Displaced { site: "east".into() };
    cluster.remove(2);
    assert_eq!(cluster.state(), (vec![1, 3, 4], vec![displaced()]));
    cluster.remove(3);
    let standby = VoterGap::Standby { site: "west".into(), votes: 2, voters: 3 };
    assert_eq!(cluster.state(), (vec![1, 4, 5], vec![standby, displaced()]));
    cluster.start_in(6, "east/b");
    assert_eq!(cluster.state(), (vec![1, 5, 6], vec![displaced()]));
    cluster.start_in(7, "east/c");
    assert_eq!((cluster.state(), cluster.image.voter_goal()), ((vec![1, 6, 7], vec![]), None));
}

#[test]
fn votes_do_not_return_to_a_site_that_has_become_the_standby() {
    let mut cluster = Cluster::in_racks(3, &TWO_SITES);
    cluster.configure(PLACEMENT, "east:1,west:1:async");
    [2, 3].into_iter().for_each(|node| cluster.remove(node));
    cluster.configure(ACTIVE_SITE, "west");
    cluster.start_in(6, "east/b");
    assert_eq!(cluster.voters(), [1, 4, 5].into());
}

#[test]
fn an_operators_choice_replaces_the_goal() {
    let mut cluster = Cluster::in_racks(3, &TWO_SITES);
    cluster.remove(2);
    assert_eq!(cluster.set_vote(5, true), Ok(()));
    assert_eq!(cluster.state(), (vec![1, 3, 4, 5], vec![VoterGap::Even { voters: 4 }]));
    assert_eq!(cluster.set_vote(3, false), Ok(()));
    cluster.start_in(6, "east/b");
    assert_eq!(cluster.state(), (vec![1, 4, 5], vec![]));
    assert_eq!([4, 5].map(|node| cluster.set_vote(node, false)), [Ok(()), Ok(())]);
    cluster.promote();
    assert_eq!(cluster.state(), (vec![1], vec![VoterGap::Few { voters: 1 }]));
}

/// Created by this build, with three voters.
fn created_in(racks: &[&str]) -> Cluster {
    let mut cluster = Cluster::of(3);
    for name in [level::FEATURE, "chronik.created"] {
        cluster.apply(&[Change::new(Action::SetFeature(SetFeature { name: name.into(), level: level::NEWEST }))]);
    }
    (1..).zip(racks).for_each(|(node, rack)| cluster.start_in(node, rack));
    cluster
}

#[test]
fn the_votes_spread_over_the_racks_of_their_site_once_it_has_three_and_all_voters_answer() {
    for [a, b, c, elsewhere] in
        [["a", "b", "c", "b"], ["a", "b", "c", "west/a"], ["east/a", "east/b", "east/c", "west/a"]]
    {
        let mut cluster = created_in(&[a, a, a, b, elsewhere]);
        assert_eq!(cluster.state(), (vec![1, 2, 3], vec![]));
        cluster.silent = vec![2];
        cluster.start_in(6, c);
        std::assert_matches!(&cluster.state().1[..], [VoterGap::Crowded(it)] if it.is_automatic && it.votes == 3);
        cluster.silent.clear();
        cluster.promote();
        assert_eq!((cluster.state(), cluster.image.voter_goal()), ((vec![1, 4, 6], vec![]), None));
    }
}

#[test]
fn voters_that_an_operator_may_have_chosen_stay_and_the_moves_are_named() {
    let mut chosen = created_in(&["a", "a", "a", "b"]);
    assert_eq!([chosen.set_vote(4, true), chosen.set_vote(4, false)], [Ok(()), Ok(())]);
    let mut upgraded = Cluster::in_racks(3, &["a", "a", "a", "b"]);
    upgraded.apply(&[Change::new(Action::SetFeature(SetFeature { name: "chronik.created".into(), level: 11 }))]);
    upgraded
        .apply(&[Change::new(Action::SetFeature(SetFeature { name: level::FEATURE.into(), level: level::NEWEST }))]);
    for mut cluster in [chosen, upgraded] {
        cluster.start_in(5, "c");
        let moves = [(3, 4), (2, 5)].map(|(from, to)| (BrokerId(from), BrokerId(to))).into();
        let crowded = CrowdedVotes { domain: ("rack", "a".into()), votes: 3, voters: 3, moves, is_automatic: false };
        assert_eq!(cluster.state(), (vec![1, 2, 3], vec![VoterGap::Crowded(crowded)]));
    }
}

#[test]
fn no_move_of_a_vote_is_promised_that_would_not_come() {
    let mut cluster = created_in(&["a", "a"]);
    cluster.start_in(4, "b");
    assert_eq!(cluster.state(), (vec![1, 2, 3], vec![]), "broker 3 has no rack, so there are only two");
}

#[test]
fn votes_in_one_site_are_crowded_only_if_three_sites_have_synchronous_replicas() {
    let mut cluster = created_in(&["a/1", "a/2", "a/3", "b/1", "c/1"]);
    cluster.configure(PLACEMENT, "a:2,b:1,c:1:async");
    assert_eq!(cluster.state(), (vec![1, 2, 3], vec![]));
    cluster.configure(PLACEMENT, "a:1,b:1,c:1");
    cluster.promote();
    std::assert_matches!(&cluster.state().1[..], [VoterGap::Crowded(it)] if it.domain.0 == "site" && !it.is_automatic);
}

#[test]
fn vacant_seats_are_filled_later_but_never_to_an_even_number() {
    let mut cluster = Cluster::in_racks(5, &["a", "b", "c", "d", "e"]);
    [4, 5].into_iter().for_each(|node| cluster.remove(node));
    cluster.start_in(6, "f");
    assert_eq!(cluster.state(), (vec![1, 2, 3], vec![]));
    cluster.silent = vec![7];
    cluster.start_in(7, "g");
    assert_eq!(cluster.state(), (vec![1, 2, 3], vec![VoterGap::Missing { voting: 3, wanted: 5 }]));
    cluster.silent.clear();
    cluster.promote();
    assert_eq!((cluster.state(), cluster.image.voter_goal()), ((vec![1, 2, 3, 6, 7], vec![]), None));
}

#[test]
fn the_seats_of_brokers_that_a_recovery_has_lost_are_inherited() {
    // Broker 1 survives as a voter, or as a learner that takes the seat of a lost one.
    for lost in [&[2, 3][..], &[2, 3, 4]] {
        let mut cluster = Cluster::in_racks(3, &["a"; 7]);
        if lost.contains(&4) {
            assert_eq!(cluster.set_vote(4, true), Ok(()));
            let (me, seats) = (*cluster.image.voter(BrokerId(1)).unwrap(), [2, 3, 4].map(BrokerId).into());
            cluster.apply(&[change(MemberStep::Demote, &me, &seats)]);
        }
        let survivor = cluster.image.member_on(BrokerId(1)).unwrap().raft_id;
        cluster.image = cluster.image.recovered(survivor, &lost.iter().copied().map(BrokerId).collect()).unwrap();
        [1, 5, 6, 7].into_iter().for_each(|node| cluster.unfence(BrokerId(node)));
        assert_eq!(cluster.state(), (vec![1], vec![VoterGap::Missing { voting: 1, wanted: 3 }]));
        lost.iter().for_each(|node| cluster.remove(*node));
        assert_eq!(cluster.state(), (vec![1, 5, 6], vec![]));
    }
}

/// The image is at a lower level than any real one, because this build knows only one.
#[test]
fn a_held_upgrade_and_a_dead_broker_keep_the_level_until_the_operator_raises_it() {
    let image = register_and_unfence(image_of(3), 3);
    let new = Build { level: level::NEWEST, holds_upgrade: false, serves_old_levels: false };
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
    assert_eq!(cluster.image.seats(), lost(&[1, 3, 4]));
    assert!(cluster.image.has_removed(before.voter(BrokerId(1)).unwrap().raft_id));
    assert!(cluster.image.next_producer_id() > before.next_producer_id());
    let rival = before.recovered(before.voter(BrokerId(3)).unwrap().raft_id, &lost(&[1, 2])).unwrap();
    assert_ne!(rival.version(), cluster.image.version(), "raft would take the two for the same");
}
