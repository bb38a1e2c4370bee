//! The filters with which clients describe and delete ACLs.

use serde::{Deserialize, Serialize};

use super::{Acl, Operation, Pattern, Permission, ResourceType};

/// A field that is `None` matches every ACL. Principals and hosts are compared as texts, wildcards too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub pattern: PatternFilter,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatternFilter {
    /// ACLs of either pattern that have exactly the filter's name.
    #[default]
    Any,
    /// ACLs that apply to a resource with the filter's name.
    Match,
    Only(Pattern),
}

impl AclFilter {
    pub fn matches(&self, acl: &Acl) -> bool {
        let has_pattern = match self.pattern {
            PatternFilter::Any => admits(&self.name, &acl.name),
            PatternFilter::Match => self.name.as_ref().is_none_or(|name| acl.covers(name)),
            PatternFilter::Only(pattern) => pattern == acl.pattern && admits(&self.name, &acl.name),
        };
        has_pattern
            && admits(&self.resource_type, &acl.resource_type)
            && admits(&self.principal, &acl.principal)
            && admits(&self.host, &acl.host)
            && admits(&self.operation, &acl.operation)
            && admits(&self.permission, &acl.permission)
    }
}

fn admits<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
    wanted.as_ref().is_none_or(|wanted| wanted == value)
}
