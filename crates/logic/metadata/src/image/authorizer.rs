//! The settings with which brokers apply ACLs, as they have declared them.
//!
//! *Which core*: any. Pure.
//! *Invariants*: only the voters' settings apply to other brokers, also while a voter is down.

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
    /// The strictest authorizer that a voter has.
    #[inline]
    pub fn authorizer(&self) -> Option<&Authorizer> {
        let of_voters = self.authorizers.iter().filter(|(broker, _)| self.voter(**broker).is_some());
        of_voters.map(|(_, authorizer)| authorizer).min_by_key(|it| it.allows_without_acl)
    }

    /// Whether a broker has declared no authorizer although a voter has one, or a laxer one.
    pub fn overrules_authorizer_of(&self, broker: BrokerId) -> bool {
        let own = self.authorizers.get(&broker);
        let is_stricter = |it: &Authorizer| own.is_none_or(|own| own.allows_without_acl && !it.allows_without_acl);
        self.declared_settings.contains_key(&broker) && self.authorizer().is_some_and(is_stricter)
    }
}
