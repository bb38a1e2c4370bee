//! The cluster's ACLs, and what they say about a request.
//!
//! *Which core*: any. Pure.
//! *Invariants*: both indexes hold the same ACLs. A decision reads only the ACLs that cover the resource and name the
//! client's principal or every principal.
//! *Not here*: super users, and which API needs which operation (api).

use std::iter::successors;
use std::sync::Arc;

use auth::acl::{
    Acl, AclFilter, Client, EVERY_PRINCIPAL, Operation, Pattern, PatternFilter, Permission, ResourceType, Verdict,
    WILDCARD,
};

use super::OrderedMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Acls {
    by_resource: OrderedMap<Arc<Acl>, ()>,
    by_principal: OrderedMap<(Arc<str>, Arc<Acl>), ()>,
}

/// What an ACL is set on. The name is bytes, because the search for prefixes cuts it inside characters.
type Resource<'a> = (ResourceType, Pattern, &'a [u8]);

fn resource_of(acl: &Acl) -> Resource<'_> {
    (acl.resource_type, acl.pattern, acl.name.as_bytes())
}

impl Acls {
    pub fn len(&self) -> usize {
        self.by_resource.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_resource.is_empty()
    }

    /// All ACLs, in their order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.by_resource.iter().map(|(acl, ())| &**acl)
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        self.by_resource.find(|probe| (**probe).cmp(acl)).is_some()
    }

    /// An ACL that denies outweighs all that allow.
    pub fn decide(
        &self,
        client: Client<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> Verdict<'_> {
        let mut verdict = Verdict::NoAcl;
        for resource in self.covering(resource_type, name) {
            if verdict == Verdict::NoAcl {
                verdict = Verdict::NoMatch;
            }
            let acls = principals(client).flat_map(|principal| self.of_resource_and_principal(resource, principal));
            for acl in acls.filter(|acl| acl.concerns(client, operation)) {
                match acl.permission {
                    Permission::Deny => return Verdict::Denied(acl),
                    Permission::Allow if verdict == Verdict::NoMatch => verdict = Verdict::Allowed(acl),
                    Permission::Allow => {}
                }
            }
        }
        verdict
    }

    /// Whether the client may do the operation on a resource of this type with any name, existing or not (Kafka's
    /// `authorizeByResourceType`).
    pub fn allows_on_any(
        &self,
        client: Client<'_>,
        operation: Operation,
        resource_type: ResourceType,
        allows_without_acl: bool,
    ) -> bool {
        let everything = (resource_type, Pattern::Literal, WILDCARD.as_bytes());
        let is_denied = |resource: Resource<'_>| {
            let mut acls = principals(client).flat_map(|principal| self.of_resource_and_principal(resource, principal));
            acls.any(|acl| acl.permission == Permission::Deny && acl.concerns(client, operation))
        };
        if is_denied(everything) {
            return false;
        }
        if allows_without_acl && self.of_resource(everything).next().is_none() {
            return true;
        }
        // A prefix covers endlessly many names, so only another prefix can deny them all.
        let is_outweighed = |acl: &Acl| {
            (acl.pattern == Pattern::Literal && is_denied(resource_of(acl)))
                || self.prefixes(resource_type, acl.name.as_bytes()).any(is_denied)
        };
        principals(client)
            .flat_map(|principal| self.of_principal(principal))
            .filter(|acl| acl.resource_type == resource_type && acl.permission == Permission::Allow)
            .any(|acl| acl.concerns(client, operation) && (resource_of(acl) == everything || !is_outweighed(acl)))
    }

    /// The ACLs that the filter matches. Those of one resource follow each other.
    pub fn matching<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = &'a Acl> {
        self.candidates(filter).filter(|acl| filter.matches(acl))
    }

    /// The ACLs that must be read to find those that the filter matches.
    pub(crate) fn candidates<'a>(&'a self, filter: &'a AclFilter) -> Box<dyn Iterator<Item = &'a Acl> + 'a> {
        let of_resource = |resource| self.of_resource(resource);
        match (filter.resource_type, filter.name.as_deref(), filter.principal.as_deref()) {
            (Some(resource_type), Some(name), _) if filter.pattern == PatternFilter::Match => {
                Box::new(self.covering(resource_type, name).flat_map(of_resource))
            }
            (Some(resource_type), Some(name), principal) => {
                let resources = Pattern::VARIANTS.iter().map(move |pattern| (resource_type, *pattern, name.as_bytes()));
                match principal {
                    Some(principal) => {
                        Box::new(resources.flat_map(move |it| self.of_resource_and_principal(it, principal)))
                    }
                    None => Box::new(resources.flat_map(of_resource)),
                }
            }
            (_, _, Some(principal)) => Box::new(self.of_principal(principal)),
            (_, _, None) => Box::new(self.iter()),
        }
    }

    pub(super) fn insert(&mut self, acl: Acl) {
        let acl = Arc::new(acl);
        self.by_principal.insert((acl.principal.as_str().into(), acl.clone()), ());
        self.by_resource.insert(acl, ());
    }

    pub(super) fn remove(&mut self, acl: Acl) {
        let acl = Arc::new(acl);
        self.by_resource.remove(&acl);
        self.by_principal.remove(&(acl.principal.as_str().into(), acl));
    }

    fn covering<'a>(&'a self, resource_type: ResourceType, name: &'a str) -> impl Iterator<Item = Resource<'a>> {
        let literals = [name].into_iter().chain((name != WILDCARD).then_some(WILDCARD));
        literals
            .map(move |name| (resource_type, Pattern::Literal, name.as_bytes()))
            .filter(|resource| self.of_resource(*resource).next().is_some())
            .chain(self.prefixes(resource_type, name.as_bytes()))
    }

    /// The prefixes of the name that have ACLs, the longest first.
    fn prefixes<'a>(&'a self, resource_type: ResourceType, name: &'a [u8]) -> impl Iterator<Item = Resource<'a>> {
        let shorter = move |longer: &&'a [u8]| self.longest_prefix(resource_type, longer.split_last()?.1);
        successors(self.longest_prefix(resource_type, name), shorter)
            .map(move |prefix| (resource_type, Pattern::Prefixed, prefix))
    }

    /// Every prefix of a name is also a prefix of all that sorts between the two. So if the name's predecessor is not
    /// the answer, the answer is a prefix of what the two have in common.
    fn longest_prefix<'n>(&self, resource_type: ResourceType, mut name: &'n [u8]) -> Option<&'n [u8]> {
        loop {
            let wanted = (resource_type, Pattern::Prefixed, name);
            let (before, ()) = self.by_resource.last_while(|acl| resource_of(acl) <= wanted)?;
            if (before.resource_type, before.pattern) != (resource_type, Pattern::Prefixed) {
                return None;
            }
            name = &name[..before.name.bytes().zip(name).take_while(|(a, b)| a == *b).count()];
            if name.len() == before.name.len() {
                return Some(name);
            }
        }
    }

    fn of_resource(&self, resource: Resource<'_>) -> impl Iterator<Item = &Acl> {
        self.by_resource.equal_range(move |acl| resource_of(acl).cmp(&resource)).map(|acl| &**acl)
    }

    fn of_resource_and_principal(&self, resource: Resource<'_>, principal: &str) -> impl Iterator<Item = &Acl> {
        let order = move |acl: &Arc<Acl>| (resource_of(acl), &*acl.principal).cmp(&(resource, principal));
        self.by_resource.equal_range(order).map(|acl| &**acl)
    }

    fn of_principal(&self, principal: &str) -> impl Iterator<Item = &Acl> {
        self.by_principal.equal_range(move |(probe, _)| (**probe).cmp(principal)).map(|(_, acl)| &**acl)
    }
}

fn principals(client: Client<'_>) -> impl Iterator<Item = &str> {
    [client.principal, EVERY_PRINCIPAL].into_iter()
}

#[cfg(test)]
mod tests;
