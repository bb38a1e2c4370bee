//! ACLs, with Kafka's names and codes, and what a single one says about a request.
//!
//! *Not here*: finding the ACLs of a resource among many (`metadata::image`), and super users.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

mod filter;
mod host;

pub use filter::{AclFilter, PatternFilter};
pub use host::Host;

/// The name of the only resource of the type [`ResourceType::Cluster`].
pub const CLUSTER: &str = "kafka-cluster";
/// As a literal name it stands for every resource of its type, and as a host for every address.
pub const WILDCARD: &str = "*";
pub const EVERY_PRINCIPAL: &str = "User:*";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// Only in an ACL.
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Pattern {
    Literal = 3,
    Prefixed = 4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Permission {
    Deny = 2,
    Allow = 3,
}

/// Lists the variants of an enum whose discriminants are codes of Kafka's protocol.
macro_rules! coded {
    ($type:ident: $($variant:ident),*) => {
        impl $type {
            pub const VARIANTS: &[$type] = &[$($type::$variant),*];

            /// `None` for ANY, UNKNOWN and codes that Kafka does not have.
            pub fn from_code(code: impl Into<i32>) -> Option<$type> {
                let code = code.into();
                $type::VARIANTS.iter().copied().find(|variant| *variant as i32 == code)
            }
        }
    };
}

coded!(ResourceType: Topic, Group, Cluster, TransactionalId, DelegationToken, User);
coded!(Pattern: Literal, Prefixed);
coded!(Permission: Deny, Allow);
coded!(Operation: All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs,
    IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit);

#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// Such as `User:alice`.
    pub principal: &'a str,
    pub host: IpAddr,
}

/// The order of the fields keeps the ACLs of one resource together, and among them those of one principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Acl {
    pub resource_type: ResourceType,
    pub pattern: Pattern,
    pub name: String,
    pub principal: String,
    /// A [`Host`] as the operator wrote it. Earlier releases have also stored other texts, which match no client.
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

/// What the ACLs say about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    Allowed(&'a Acl),
    Denied(&'a Acl),
    /// The resource has ACLs, but none for this client and operation.
    NoMatch,
    /// The resource has no ACL for any principal.
    NoAcl,
}

impl Acl {
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern {
            Pattern::Literal => self.name == name || self.name == WILDCARD,
            Pattern::Prefixed => name.starts_with(&self.name),
        }
    }

    /// Whether the ACL allows or denies the operation to the client, on the resources that it covers.
    pub fn concerns(&self, client: Client<'_>, operation: Operation) -> bool {
        self.includes(operation)
            && (self.principal == client.principal || self.principal == EVERY_PRINCIPAL)
            && Host::parse(&self.host).is_some_and(|host| host.contains(client.host))
    }

    /// Clients have no other type of principal.
    pub fn is_of_user(&self) -> bool {
        self.principal.starts_with("User:")
    }

    pub fn has_subnet(&self) -> bool {
        matches!(Host::parse(&self.host), Some(Host::Subnet { .. }))
    }

    /// Whether no client can match the ACL.
    pub fn is_void(&self) -> bool {
        !self.is_of_user() || Host::parse(&self.host).is_none_or(|host| host == Host::Void)
    }

    /// The same ACL for no client. Dropping it instead could open its resource under `allow.everyone.if.no.acl.found`.
    #[must_use]
    pub fn voided(&self) -> Acl {
        Acl { host: format!("void({})", self.host), ..self.clone() }
    }

    pub fn includes(&self, operation: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        match (self.operation, operation) {
            (All, _) => true,
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => {
                self.permission == Permission::Allow
            }
            (own, _) => own == operation,
        }
    }
}

impl fmt::Display for Acl {
    /// Texts are quoted and escaped, so that a name cannot forge a log line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { resource_type, pattern, name, principal, host, operation, permission } = self;
        write!(f, "{permission:?} {principal:?} from {host:?} to {operation:?} {pattern:?} {resource_type:?} {name:?}")
    }
}
