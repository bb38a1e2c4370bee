//! Tests of the decisions about credentials, ACLs and quotas, and that images keep them.

use std::collections::BTreeSet;

use auth::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceType};
use auth::credential::{Credential, ScramHash};
use auth::quota::{Entity, Name, Quota, Rate};
use model::BrokerId;

use super::*;
use crate::controller::tests::image_of;
use crate::image::Image;

/// Decides, and applies the changes as another broker would read them.
fn run<I, T>(image: &mut Image, decide: fn(&Image, &[I]) -> Decision<T>, items: &[I]) -> T {
    let Decision { outcome, changes } = decide(image, items);
    for change in changes {
        let read = Change::from_bytes(&change.to_bytes().unwrap()).unwrap();
        *image = image.apply(image.version() + 1, &read).unwrap().0;
    }
    outcome
}

/// Asserts that each result is an error with the given text, or a success where the text is empty.
#[track_caller]
fn assert_errors<T>(results: Vec<Result<T, AccessError>>, expected: &[&str]) {
    assert_eq!(results.len(), expected.len());
    for (result, expected) in results.into_iter().zip(expected) {
        let text = result.err().map(|error| error.to_string()).unwrap_or_default();
        assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "{text:?} is not {expected:?}");
    }
}

fn acl(pattern: Pattern, name: &str) -> Acl {
    let (name, principal, host) = (name.to_owned(), "User:alice".to_owned(), "*".to_owned());
    let (resource_type, operation, permission) = (ResourceType::Topic, Operation::Read, Permission::Allow);
    Acl { resource_type, pattern, name, principal, host, operation, permission }
}

fn user(name: &str, iterations: Option<u32>) -> CredentialAlteration {
    let hash = ScramHash::Sha256;
    let credential = iterations.map(|count| Credential::from_salted_password(hash, vec![213; 8], count, b"salted"));
    CredentialAlteration { user: name.to_owned(), hash, credential }
}

/// `-` leaves a part out, and `*` is the default.
fn quota(user: &str, client_id: &str, value: Option<u64>) -> QuotaAlteration {
    let name = |name| (name != "-").then(|| Name::of(Some(name).filter(|name| *name != "*")));
    QuotaAlteration {
        entity: Entity { user: name(user), client_id: name(client_id) },
        rates: vec![(Rate::Produce, value)],
    }
}

#[test]
fn snapshots_and_recoveries_keep_credentials_acls_and_quotas() {
    let mut image = image_of(3);
    run(&mut image, create_acls, &[acl(Pattern::Literal, "t"), acl(Pattern::Prefixed, "t")]);
    run(&mut image, alter_credentials, &[user("alice", Some(4096))]);
    run(&mut image, alter_quotas, &[quota("*", "", Some(1)), quota("-", "*", Some(2))]);
    assert_eq!(Image::from_bytes(&image.to_bytes()).unwrap(), image);
    let recovered = image.recovered(2, &BTreeSet::from([BrokerId(2), BrokerId(3)])).unwrap();
    assert_eq!((recovered.acls().len(), recovered.quotas().len()), (2, 2));
    assert_eq!(recovered.credential("alice", ScramHash::Sha256), user("alice", Some(4096)).credential.as_ref());
}

#[test]
fn an_invalid_acl_does_not_affect_the_others_and_a_repeated_one_succeeds() {
    let mut image = image_of(3);
    let good = acl(Pattern::Literal, "t");
    let acls = [
        good.clone(),
        acl(Pattern::Prefixed, ""),
        acl(Pattern::Literal, &"n".repeat(513)),
        Acl { principal: "alice".to_owned(), ..good.clone() },
        Acl { resource_type: ResourceType::Cluster, ..good.clone() },
        good,
    ];
    assert_errors(run(&mut image, create_acls, &acls), &["", "empty", "513 bytes", "no colon", "kafka-cluster", ""]);
    assert_eq!(image.acls().len(), 1);
    let confirmed_by_a_majority = Action::ChangeAccess(ChangeAccess::default());
    assert_eq!(create_acls(&image, &acls[..1]), Decision::propose(vec![Ok(())], confirmed_by_a_majority));
}

#[test]
fn a_denial_or_subnet_that_a_broker_would_ignore_is_refused() {
    let denial = |host: &str| Acl { host: host.to_owned(), permission: Permission::Deny, ..acl(Pattern::Literal, "t") };
    let of_group = Acl { principal: "Group:guests".to_owned(), ..denial("*") };
    let acls = [denial("10.0.0.0/8"), denial("10.0.0.0/33"), denial("localhost"), of_group.voided(), of_group];
    assert_errors(create_acls(&image_of(3), &acls).outcome, &["", "The host", "The host", "", "User:"]);
    let permissions = acls.map(|acl| Acl { permission: Permission::Allow, ..acl });
    assert_errors(create_acls(&image_of(3), &permissions).outcome, &["", "The host", "", "", ""]);
}

#[test]
fn each_filter_lists_what_it_deletes() {
    let mut image = image_of(3);
    let acls = [("*", Pattern::Literal), ("ab", Pattern::Literal), ("a", Pattern::Prefixed), ("b", Pattern::Prefixed)];
    let acls = acls.map(|(name, pattern)| acl(pattern, name));
    run(&mut image, create_acls, &acls);
    let filter = |pattern| AclFilter { pattern, name: Some("ab".to_owned()), ..AclFilter::default() };
    let filters = [PatternFilter::Any, PatternFilter::Match, PatternFilter::Only(Pattern::Prefixed)].map(filter);
    assert_eq!(run(&mut image, delete_acls, &filters), [Ok(acls[1..2].to_vec()), Ok(acls[..3].to_vec()), Ok(vec![])]);
    assert!(image.acls().iter().eq(&acls[3..]));
}

#[test]
fn large_requests_are_split_into_changes_and_larger_ones_refused() {
    let mut image = image_of(3);
    let largest = |number: usize| {
        let text = format!("User:{number:0width$}", width = ACCESS_NAME_BYTES_MAX - 5);
        Acl { principal: text.clone(), host: format!("void({})", &text[6..]), ..acl(Pattern::Literal, &text) }
    };
    let acls: Vec<Acl> = (0..=ACCESS_ITEMS_PER_REQUEST_MAX).map(largest).collect();
    assert!(run(&mut image, create_acls, &acls).iter().all(|it| matches!(it, Err(AccessError::OverLimit(_)))));
    for part in [&acls[..1], &acls[1..]] {
        assert!(run(&mut image, create_acls, part).iter().all(Result::is_ok));
    }
    assert_errors(run(&mut image, delete_acls, &[AclFilter::default()]), &["Cannot remove more than 10000"]);
    let broad = AclFilter { operation: Some(Operation::Write), ..AclFilter::default() };
    assert_errors(run(&mut image, delete_acls, &vec![broad; 100]).split_off(98), &["", "too many broad filters"]);
    assert_eq!(image.acls().len(), acls.len());
}

#[test]
fn a_full_cluster_still_replaces_and_deletes() {
    let mut count = Count { what: "quotas", now: 2, max: 2 };
    let results = [(1, 0), (1, 1), (0, 1), (2, 0), (1, 0)].map(|(added, removed)| count.change(added, removed));
    assert_errors(results.into(), &["at most 2 quotas", "", "", "at most 2 quotas", ""]);
}

#[test]
fn credentials_are_checked_replaced_and_deleted() {
    let mut image = image_of(3);
    let asked = [("a", 4096), ("b", 4095), ("c", 16385), ("", 4096), ("d", 4096), ("d", 8192), ("e", 16384)];
    let results = run(&mut image, alter_credentials, &asked.map(|(name, count)| user(name, Some(count))));
    assert_errors(results, &["", "Too few", "Too many", "must not be empty", "twice", "twice", ""]);
    let results = run(&mut image, alter_credentials, &[user("a", Some(8192)), user("d", None), user("e", None)]);
    assert_errors(results, &["", "does not exist", ""]);
    assert!(image.credentials().map(|(name, _, it)| (name, it.iterations)).eq([("a", 8192)]));
    assert_eq!(image.credential("a", ScramHash::Sha512), None);
}

#[test]
fn no_debug_output_shows_a_credential() {
    let mut image = image_of(3);
    let asked = [user("alice", Some(4096))];
    let decision = alter_credentials(&image, &asked);
    run(&mut image, alter_credentials, &asked);
    let shown = format!("{asked:?} {decision:?} {image:?}");
    assert!(shown.contains("alice") && !shown.contains("213") && !shown.contains("_key"), "{shown}");
}

#[test]
fn the_most_specific_quota_counts_and_says_who_shares_it() {
    let mut image = image_of(3);
    let order = [("u", "c"), ("u", "*"), ("u", "-"), ("*", "c"), ("*", "*"), ("*", "-"), ("-", "c"), ("-", "*")];
    let all: Vec<_> = order.iter().zip(1..).map(|((user, id), value)| quota(user, id, Some(value))).collect();
    run(&mut image, alter_quotas, &all);
    assert_eq!(image.quotas().find(Rate::Consume, "u", "c"), None);
    for ((user, id), value) in order.into_iter().zip(1..) {
        let shared = |part: &str, name: &str| (part != "-").then(|| name.to_owned());
        let expected = Quota { value: f64::from(value), user: shared(user, "u"), client_id: shared(id, "c") };
        assert_eq!(image.quotas().find(Rate::Produce, "u", "c"), Some(expected));
        run(&mut image, alter_quotas, &[quota(user, id, None)]);
    }
    assert!(image.quotas().is_empty());
}

#[test]
fn invalid_quotas_are_refused() {
    let mut image = image_of(3);
    let repeated = QuotaAlteration { rates: vec![(Rate::Consume, None); 2], ..quota("b", "-", None) };
    let asked =
        [quota("-", "-", Some(1)), quota("a", "-", Some(0)), repeated, quota("c", "-", None), quota("c", "-", None)];
    let expected = ["empty", "greater than 0", "Duplicate quota key", "duplicate entity", "duplicate entity"];
    assert_errors(run(&mut image, alter_quotas, &asked), &expected);
    assert!(image.quotas().is_empty());
}

#[test]
fn quotas_of_work_keep_their_fractions_and_can_only_be_removed_below_their_level() {
    for rate in [Rate::RequestTime, Rate::Mutations] {
        let asked = [("a", Some(0.1)), ("b", None), ("c", Some(f64::NAN))].map(|(user, value)| QuotaAlteration {
            rates: vec![(rate, value.map(|it| rate.encode(it)))],
            ..quota(user, "-", None)
        });
        let mut image = image_of(3);
        assert_errors(run(&mut image, alter_quotas, &asked), &["", "", "greater than 0"]);
        assert_eq!(Image::from_bytes(&image.to_bytes()).unwrap().quotas().find(rate, "a", "").unwrap().value, 0.1);
    }
}
