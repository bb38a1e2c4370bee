//! What follows from the ACLs that Chronik refuses. Pure.
//!
//! *Invariants*: no permission is copied that a refused denial may limit in Kafka, and the topics of that denial wait.
//! Each ACL that is left out is replaced by a void one, so that its resource stays closed.

use std::collections::BTreeSet;

use auth::acl::{Acl, EVERY_PRINCIPAL, Host, Operation, WILDCARD};
use metadata::controller::check_acl;

use super::{Access, is_denial, is_on_topics, narrowed};
use crate::acl::Listed;

impl Access {
    /// Returns the ACLs that Chronik should have for Kafka's. It has the ACLs `ours`.
    /// `waiting` are the selected topics that are not promoted.
    pub(super) fn admit(&mut self, theirs: Listed, ours: &BTreeSet<Acl>, waiting: &[&str]) -> BTreeSet<Acl> {
        let Listed { known: mut acls, unknown } = theirs;
        self.left.extend(unknown.iter().map(|it| format!("ACL ({}): Chronik does not know its codes", it.text)));
        let mut refused = Vec::from_iter(unknown.into_iter().filter_map(|it| it.widest));
        refused.extend(acls.extract_if(.., |acl| {
            check_acl(acl).map_err(|why| self.left.push(format!("ACL ({acl}): {why}"))).is_err()
        }));
        let unmatched = acls.iter().filter(|acl| acl.is_void() && Host::parse(&acl.host) != Some(Host::Void));
        self.remarks.extend(unmatched.map(|acl| format!("ACL ({acl}) matches no client in Chronik")));
        let denials = Vec::from_iter(refused.iter().filter(|acl| is_denial(acl)).cloned());
        let lacks_denial = |acl: &Acl| denials.iter().any(|denial| may_limit(denial, acl));
        let withheld = Vec::from_iter(acls.extract_if(.., |acl| lacks_denial(acl) && !ours.contains(acl)));
        self.left.extend(withheld.iter().map(|acl| format!("ACL ({acl}): a denial that limits it is not taken")));
        self.remarks.extend(
            ours.iter().filter(|acl| lacks_denial(acl)).map(|acl| {
                format!("ACL ({acl}) allows more than in Kafka, because a denial that limits it is not taken")
            }),
        );

        let by_name = withheld.iter().flat_map(|acl| waiting.iter().filter_map(|topic| narrowed(acl, topic)));
        acls.extend(self.unless_too_many(by_name.filter(|acl| !lacks_denial(acl))));
        acls.extend(refused.iter().chain(&withheld).filter_map(|acl| {
            let short = Acl { principal: EVERY_PRINCIPAL.to_owned(), host: WILDCARD.to_owned(), ..acl.clone() };
            [acl.voided(), short.voided()].into_iter().find(|it| check_acl(it).is_ok())
        }));
        self.refused_denials = denials;
        acls
    }

    /// Why this topic may be neither copied nor promoted, while others may.
    pub(in crate::take_over) fn obstacle(&self, topic: &str) -> Option<String> {
        let denial = self.refused_denials.iter().find(|acl| is_on_topics(acl) && acl.covers(topic))?;
        Some(format!("it waits, because Chronik refuses its ACL ({denial}) for the reason that the plan gives"))
    }
}

/// Hosts are not compared, because the denial's may be what Chronik does not understand.
fn may_limit(denial: &Acl, acl: &Acl) -> bool {
    // Any user may be a member of a group or a role.
    let is_of_many = |acl: &Acl| acl.principal == EVERY_PRINCIPAL || !acl.is_of_user();
    !is_denial(acl)
        && denial.resource_type == acl.resource_type
        && (denial.covers(&acl.name) || acl.covers(&denial.name))
        && (denial.principal == acl.principal || is_of_many(denial) || is_of_many(acl))
        && Operation::VARIANTS.iter().any(|it| denial.includes(*it) && acl.includes(*it))
        && !acl.is_void()
}

#[cfg(test)]
mod tests {
    use auth::acl::Pattern::{Literal, Prefixed};
    use auth::acl::Permission::{Allow, Deny};

    use super::super::tests::rule;
    use super::*;

    fn admit(theirs: &[&Acl], ours: &[&Acl]) -> (Access, BTreeSet<Acl>) {
        let ([known, ours], mut access) =
            ([theirs, ours].map(|it| it.iter().copied().cloned().collect()), Access::default());
        let acls = access.admit(Listed { known, unknown: Vec::new() }, &ours, &["secret", "shop"]);
        (access, acls)
    }

    #[test]
    fn a_refused_denial_holds_only_its_topics_and_the_permissions_that_it_limits() {
        let (plain, read) = (rule(Deny, Literal, "secret"), rule(Allow, Prefixed, "s"));
        let write = Acl { operation: Operation::Write, ..read.clone() };
        for denial in [
            Acl { host: "010.0.0.0/8".to_owned(), ..plain.clone() },
            Acl { principal: "Group:guests".to_owned(), ..plain },
        ] {
            let (access, acls) = admit(&[&denial, &read, &write], &[]);
            assert_eq!(acls, [denial.voided(), read.voided(), rule(Allow, Literal, "shop"), write.clone()].into());
            assert_eq!(["secret", "shop"].map(|it| access.obstacle(it).is_some()), [true, false]);
            assert_eq!(access.left.len(), 2);

            // An earlier release has copied both.
            let (access, _) = admit(&[&denial, &read], &[&denial, &read]);
            assert!(access.obstacle("secret").is_some() && access.remarks[0].contains("allows more"));
        }
    }

    #[test]
    fn a_permission_for_no_client_is_copied_and_named() {
        let plain = rule(Allow, Literal, "shop");
        let of_name = Acl { host: "till.example".to_owned(), ..plain.clone() };
        let of_group = Acl { principal: "Group:staff".to_owned(), ..plain };
        let (access, acls) = admit(&[&of_name, &of_group], &[]);
        assert_eq!((acls, access.remarks.len()), ([of_name, of_group].into(), 2));
    }

    #[test]
    fn a_refused_permission_holds_nothing_and_keeps_its_resource_closed() {
        let odd = Acl { principal: format!("User:{}", "n".repeat(600)), ..rule(Allow, Literal, "shop") };
        let (access, acls) = admit(&[&odd], &[]);
        assert_eq!(Vec::from_iter(acls.iter().map(|it| (&*it.name, it.is_void()))), [("shop", true)]);
        assert_eq!((access.obstacle("shop"), access.left.len()), (None, 1));
    }
}
