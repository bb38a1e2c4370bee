//! The settings with which brokers apply ACLs, as they have declared them.
//!
//! *Which core*: any. Pure.
//! *Invariants*: only the settings of the senior majority of the voters apply to other brokers, also while one is down.
//! *Why* not those of every voter: a stray broker that gets a free vote would lock all clients out.

use std::cmp::Ordering;

use model::BrokerId;

use super::{Configs, Image};

const SUPER_USERS: &str = "super.users";
const ALLOWS_WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorizer {
    /// Principals, such as `User:admin`.
    pub super_users: Vec<String>,
    pub allows_without_acl: bool,
}

impl Authorizer {
    /// Its part of the settings that a broker declares.
    pub fn declared(&self) -> [(String, String); 2] {
        [
            (SUPER_USERS.to_owned(), self.super_users.join(";")),
            (ALLOWS_WITHOUT_ACL.to_owned(), self.allows_without_acl.to_string()),
        ]
    }

    pub(super) fn of(declared: &Configs) -> Option<Authorizer> {
        Some(Authorizer {
            super_users: declared.get(SUPER_USERS)?.split_terminator(';').map(str::to_owned).collect(),
            allows_without_acl: declared.get(ALLOWS_WITHOUT_ACL)? == "true",
        })
    }
}

impl Image {
    /// The strictest authorizer among the majority of the voters that has been in the cluster longest.
    #[inline]
    pub fn authorizer(&self) -> Option<&Authorizer> {
        // Raft ids rise in the order in which brokers join.
        let seniors = self.voters().values().take(self.voters().len() / 2 + 1);
        seniors.filter_map(|voter| self.authorizers.get(&voter.node_id)).min_by_key(|it| it.allows_without_acl)
    }

    /// How strict a broker's settings are beside [`Image::authorizer`]; `None` if it has not declared them yet.
    pub fn strictness_of(&self, broker: BrokerId) -> Option<Ordering> {
        let strictness = |authorizer: Option<&Authorizer>| authorizer.map(|it| !it.allows_without_acl);
        self.declared_settings(broker)?;
        Some(strictness(self.authorizers.get(&broker)).cmp(&strictness(self.authorizer())))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use uuid::Uuid;

    use super::*;
    use crate::image::Member;

    /// Whether the ACLs apply everywhere, if these voters have joined in this order, and some have an authorizer.
    fn applies(has_authorizer: &[bool]) -> bool {
        let node = |index: usize| BrokerId(10 - index as i32);
        let voter = |index| Member::joined(index as u64, node(index), Uuid::nil());
        let mut image = Image::empty("", (0..has_authorizer.len()).map(voter));
        let authorizer = Authorizer { super_users: Vec::new(), allows_without_acl: false };
        let strict = (0..has_authorizer.len()).filter(|index| has_authorizer[*index]);
        image.authorizers = Arc::new(strict.map(|index| (node(index), authorizer.clone())).collect());
        image.authorizer().is_some()
    }

    #[test]
    fn a_new_voter_neither_opens_a_cluster_nor_locks_it() {
        assert!(applies(&[true, false, false]));
        assert!(applies(&[false, true, true]));
        assert!(!applies(&[false, false, true]));
        assert!(!applies(&[false, false, false, true, true]));
    }
}
