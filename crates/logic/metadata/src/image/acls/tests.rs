//! Compares the indexes with a linear scan.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const ALICE: Client<'static> = Client { principal: "User:alice", host: HOST };
const TOPIC: ResourceType = ResourceType::Topic;

fn acl(permission: Permission, operation: Operation, pattern: Pattern, name: &str) -> Acl {
    let (name, principal, host) = (name.to_owned(), ALICE.principal.to_owned(), WILDCARD.to_owned());
    Acl { resource_type: TOPIC, pattern, name, principal, host, operation, permission }
}

fn index(acls: impl IntoIterator<Item = Acl>) -> Acls {
    let mut index = Acls::default();
    acls.into_iter().for_each(|acl| index.insert(acl));
    index
}

/// Whether the ACLs allow the operation; `None` if the resource has none.
fn scan(acls: &BTreeSet<Acl>, operation: Operation, name: &str) -> Option<bool> {
    let covering: Vec<&Acl> = acls.iter().filter(|acl| acl.resource_type == TOPIC && acl.covers(name)).collect();
    let has = |permission| covering.iter().any(|acl| acl.permission == permission && acl.concerns(ALICE, operation));
    (!covering.is_empty()).then(|| has(Permission::Allow) && !has(Permission::Deny))
}

fn allows(acls: &Acls, operation: Operation, name: &str) -> Option<bool> {
    match acls.decide(ALICE, operation, TOPIC, name) {
        Verdict::Allowed(acl) | Verdict::Denied(acl) => {
            assert!(acl.covers(name) && acl.concerns(ALICE, operation), "{acl} decides on {name}");
            Some(acl.permission == Permission::Allow)
        }
        Verdict::NoMatch => Some(false),
        Verdict::NoAcl => None,
    }
}

/// `ä` and `ö` have the same first byte.
const NAME: &str = "[ab]{1,4}|[aäö*]{1,3}";

fn any_operation() -> impl Strategy<Value = Operation> {
    select(&[Operation::All, Operation::Read, Operation::Write, Operation::Describe][..])
}

prop_compose! {
    fn any_acl()(
        resource_type in select(&[TOPIC, TOPIC, TOPIC, ResourceType::Group][..]),
        pattern in select(Pattern::VARIANTS),
        name in NAME,
        principal in "User:(alice|alice2|al|\\*)",
        host in "\\*|10\\.0\\.0\\.[12]",
        operation in any_operation(),
        permission in select(Permission::VARIANTS),
    ) -> Acl {
        Acl { resource_type, pattern, name, principal, host, operation, permission }
    }
}

prop_compose! {
    fn any_filter()(
        acl in any_acl(),
        pattern in select(&[PatternFilter::Any, PatternFilter::Match, PatternFilter::Only(Pattern::Prefixed)][..]),
        has in any::<[bool; 3]>(),
    ) -> AclFilter {
        let (name, principal) = (has[1].then_some(acl.name), has[2].then_some(acl.principal));
        AclFilter { resource_type: has[0].then_some(acl.resource_type), pattern, name, principal, ..AclFilter::default() }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn the_indexes_equal_a_linear_scan(
        steps in prop_oneof![4 => 0..25usize, 1 => 150..300usize]
            .prop_flat_map(|count| prop::collection::vec((any_acl(), prop::bool::weighted(0.3)), count)),
        names in prop::collection::vec(NAME, 10),
        filters in prop::collection::vec(any_filter(), 5),
        operation in any_operation(),
    ) {
        let mut all: BTreeSet<Acl> = steps.iter().map(|(acl, _)| acl.clone()).collect();
        let mut acls = index(steps.iter().map(|(acl, _)| acl.clone()));
        for (acl, _) in steps.into_iter().filter(|(_, is_removed)| *is_removed) {
            all.remove(&acl);
            acls.remove(acl);
        }
        // No ACL has a `~`, so these names stand for all that an ACL covers and no longer one does.
        let beyond = all.iter().flat_map(|acl| [acl.name.clone(), format!("{}~", acl.name)]);
        let names: BTreeSet<String> = beyond.chain(names).chain(["~".to_owned()]).collect();
        let scanned: Vec<Option<bool>> = names.iter().map(|name| scan(&all, operation, name)).collect();
        for (name, scanned) in names.iter().zip(&scanned) {
            prop_assert_eq!(allows(&acls, operation, name), *scanned, "{}", name);
        }
        for without_acl in [false, true] {
            let on_any = scanned.iter().any(|allowed| allowed.unwrap_or(without_acl));
            prop_assert_eq!(acls.allows_on_any(ALICE, operation, TOPIC, without_acl), on_any);
        }
        for filter in &filters {
            let mut found: Vec<&Acl> = acls.matching(filter).collect();
            found.sort();
            prop_assert_eq!(found, all.iter().filter(|acl| filter.matches(acl)).collect::<Vec<_>>());
        }
    }
}

#[test]
fn a_short_prefix_is_found_behind_longer_ones_that_do_not_match() {
    let prefix = |permission, name| acl(permission, Operation::Read, Pattern::Prefixed, name);
    let mut acls =
        index([prefix(Permission::Allow, "foobar"), prefix(Permission::Allow, "fooa"), prefix(Permission::Deny, "f")]);
    assert_eq!(allows(&acls, Operation::Read, "foobar"), Some(false));
    acls.remove(prefix(Permission::Deny, "f"));
    assert_eq!(
        ["foobar1", "fooa", "foob"].map(|it| allows(&acls, Operation::Read, it)),
        [Some(true), Some(true), None]
    );
}

#[test]
fn only_an_acl_that_allows_implies_describing() {
    let literal = |permission, operation| acl(permission, operation, Pattern::Literal, "t");
    for (held, implied) in [
        (Operation::Read, Operation::Describe),
        (Operation::Write, Operation::Describe),
        (Operation::Delete, Operation::Describe),
        (Operation::Alter, Operation::Describe),
        (Operation::AlterConfigs, Operation::DescribeConfigs),
    ] {
        let allowed = index([literal(Permission::Allow, held)]);
        let implies = |operation: &&Operation| allows(&allowed, **operation, "t") == Some(true);
        let all: BTreeSet<_> = Operation::VARIANTS.iter().filter(implies).collect();
        assert_eq!(all, BTreeSet::from([&held, &implied]));
        let denied = index([literal(Permission::Deny, held), literal(Permission::Allow, Operation::All)]);
        assert_eq!([held, implied].map(|it| allows(&denied, it, "t")), [Some(false), Some(true)]);
    }
}

#[test]
fn hosts_are_compared_as_addresses() {
    for (written, client, concerns) in [
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("10.0.0.1", "::ffff:10.0.0.1", true),
        ("10.0.0.1", "10.0.0.10", false),
        ("localhost", "127.0.0.1", false),
    ] {
        let acl = Acl { host: written.to_owned(), ..acl(Permission::Allow, Operation::Read, Pattern::Literal, "t") };
        assert_eq!(acl.concerns(Client { host: client.parse().unwrap(), ..ALICE }, Operation::Read), concerns);
    }
}
