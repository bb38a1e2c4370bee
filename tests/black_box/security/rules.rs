//! Every version of every API that is served needs a login, and exactly the ACLs that Kafka asks for.
//!
//! Invariants: the tests follow `api::TABLE`, so an API without a case fails them. A case reads the error code
//! from the field in which Kafka's clients look for it.

mod case;
mod cluster;
mod groups;
mod scene;
mod share_groups;
mod topics;
mod transactions;

use std::panic::{AssertUnwindSafe, catch_unwind};

use api::{Api, TABLE};

use self::case::{Case, Grant};
use self::scene::{Call, HIDDEN, Scene};
use super::rig::{ACLS, SASL, Secured, plain};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::Wire;

fn cases() -> impl Iterator<Item = (&'static Api, Case)> {
    TABLE.iter().flat_map(|api| {
        let cases = topics::cases(api.key).or_else(|| groups::cases(api.key)).or_else(|| cluster::cases(api.key));
        let cases = cases.or_else(|| transactions::cases(api.key)).or_else(|| share_groups::cases(api.key));
        let cases = cases.unwrap_or_else(|| panic!("{:?} is served, and no case says which ACLs it needs", api.key));
        assert!(cases[0].versions(api).eq(api.min..=api.max), "the first case of {:?} has all versions", api.key);
        cases.into_iter().map(move |case| (api, case))
    })
}

#[test]
fn every_request_before_a_login_closes_the_connection() {
    let broker = Secured::new(SASL).started();
    let scene = Scene::imagined(&broker);
    for (api, case) in cases().filter(|(_, case)| !case.is_login) {
        for version in case.versions(api) {
            let (new, mut begun) = (broker.connect(), broker.connect());
            assert_eq!(begun.ask(&plain("alice", "").0, 1).error_code, 0);
            for mut wire in [new, begun] {
                assert_eq!(Call::new(&mut wire, version, &scene).run(&case), None, "{:?} {version}", api.key);
                assert!(wire.is_closed(), "{:?} {version}", api.key);
            }
        }
    }
}

#[test]
fn every_request_needs_exactly_kafkas_acls() {
    let settings = [
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];
    let broker = Secured::new(SASL).with(&ACLS).with(&settings).shards(1).started();
    scene::populate(&mut broker.login("admin"));
    // One run shows all cases that fail.
    let fails = |(api, case): &(&Api, Case)| {
        let trial = Trial { admin: broker.login("admin"), alice: broker.login("alice"), broker: &broker };
        catch_unwind(AssertUnwindSafe(|| trial.run(api, case))).is_err()
    };
    let failed: Vec<_> = cases().filter(fails).map(|(api, case)| (api.key, case.name)).collect();
    assert!(failed.is_empty(), "{failed:?}");
}

/// `admin` prepares and observes, and `alice` asks.
struct Trial<'a> {
    broker: &'a Secured,
    admin: Wire,
    alice: Wire,
}

impl Trial<'_> {
    fn run(mut self, api: &Api, case: &Case) {
        let mut scene = Scene::create(self.broker, &mut self.admin, case.setup);
        self.refuses(api, case, &scene);
        for grants in case.sufficient() {
            self.grant(&scene, &grants);
            case.versions(api).for_each(|version| self.serves(case, version, &mut scene, &grants));
        }
    }

    fn grant(&mut self, scene: &Scene, grants: &[Grant]) {
        let acls: Vec<_> = grants.iter().map(|grant| scene.acl("alice", *grant)).collect();
        self.admin.set_acls("alice", &acls);
    }

    /// Without ACLs, and with every ACL but a needed one, the request is refused and changes nothing.
    fn refuses(&mut self, api: &Api, case: &Case, scene: &Scene) {
        let before = scene.state(&mut self.admin);
        self.grant(scene, &[]);
        if let Some(first) = case.needs.first() {
            case.versions(api).for_each(|version| self.hides(case, version, scene, first.error));
        }
        for need in &case.needs {
            self.grant(scene, &need.all_others());
            for version in case.versions(api) {
                let mut call = Call::new(&mut self.alice, version, scene);
                assert_eq!(call.run(case), Some(need.error), "{version} without {:?}: {call}", need.any_of);
            }
        }
        assert_eq!(scene.state(&mut self.admin), before);
    }

    /// The refusal has only names from the request, and is the same if those names do not exist.
    fn hides(&mut self, case: &Case, version: i16, scene: &Scene, error: i16) {
        let mut call = Call::new(&mut self.alice, version, scene);
        assert_eq!(call.run(case), Some(error), "{version} without ACLs: {call}");
        let id = scene.id.to_string();
        let words = call.responses.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-');
        for word in words.filter(|word| word.starts_with(HIDDEN) || *word == id) {
            assert!(call.requests.contains(word), "{version} reveals {word}: {call}");
        }
        // Kafka tells an unknown id from a hidden one: an id cannot be guessed.
        if !call.requests.contains(&id) {
            let (of_hidden, mut missing) = (call.responses, Scene::imagined(self.broker));
            // A response may repeat the request's producer id.
            missing.producer.id = scene.producer.id;
            let mut call = Call::new(&mut self.alice, version, &missing);
            call.run(case);
            assert_eq!(call.responses.replace(&missing.name, &scene.name), of_hidden, "{version}");
        }
    }

    /// If the request changes the scene, a new scene replaces it.
    fn serves(&mut self, case: &Case, version: i16, scene: &mut Scene, grants: &[Grant]) {
        let before = case.changes.then(|| scene.state(&mut self.admin));
        let mut stranger = case.is_login.then(|| self.broker.connect());
        let mut call = Call::new(stranger.as_mut().unwrap_or(&mut self.alice), version, scene);
        assert_eq!(call.run(case), Some(case.success), "{version} with {grants:?}: {call}");
        if let Some(before) = before {
            eventually(LIMIT, "the request has an effect", || (scene.state(&mut self.admin) != before).then_some(()));
            *scene = Scene::create(self.broker, &mut self.admin, case.setup);
            self.grant(scene, grants);
        }
    }
}
