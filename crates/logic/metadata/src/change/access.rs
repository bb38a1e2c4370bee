//! The records of users' credentials, ACLs and client quotas, in changes and in snapshots.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: no `Debug` and no error shows a credential.

use std::fmt;

use auth::acl::{Acl, Operation, Pattern, Permission, ResourceType};
use auth::credential::{Credential, ScramHash};
use auth::quota::{Entity, Name, Rate};

/// See [`super::Action::ChangeAccess`]. A snapshot holds the one that leads from nothing to its image.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeAccess {
    #[prost(message, repeated, tag = "1")]
    pub acls_created: Vec<AclRecord>,
    #[prost(message, repeated, tag = "2")]
    pub acls_deleted: Vec<AclRecord>,
    #[prost(message, repeated, tag = "3")]
    pub credentials: Vec<CredentialRecord>,
    #[prost(message, repeated, tag = "4")]
    pub quotas: Vec<QuotaRecord>,
}

/// An [`Acl`], with the codes of Kafka's protocol.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AclRecord {
    #[prost(int32, tag = "1")]
    resource_type: i32,
    #[prost(int32, tag = "2")]
    pattern: i32,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    principal: String,
    #[prost(string, tag = "5")]
    host: String,
    #[prost(int32, tag = "6")]
    operation: i32,
    #[prost(int32, tag = "7")]
    permission: i32,
}

impl AclRecord {
    pub(crate) fn of(acl: &Acl) -> AclRecord {
        AclRecord {
            resource_type: acl.resource_type as i32,
            pattern: acl.pattern as i32,
            name: acl.name.clone(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation as i32,
            permission: acl.permission as i32,
        }
    }

    pub(crate) fn read(&self) -> Result<Acl, String> {
        let invalid = || format!("{self:?}");
        Ok(Acl {
            resource_type: ResourceType::from_code(self.resource_type).ok_or_else(invalid)?,
            pattern: Pattern::from_code(self.pattern).ok_or_else(invalid)?,
            name: Some(self.name.clone()).filter(|name| !name.is_empty()).ok_or_else(invalid)?,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: Operation::from_code(self.operation).ok_or_else(invalid)?,
            permission: Permission::from_code(self.permission).ok_or_else(invalid)?,
        })
    }
}

/// Sets or deletes a user's credential for one SCRAM mechanism.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct CredentialRecord {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(int32, tag = "2")]
    hash: i32,
    /// Absent if the credential is deleted.
    #[prost(uint32, optional, tag = "3")]
    iterations: Option<u32>,
    #[prost(bytes = "vec", tag = "4")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    server_key: Vec<u8>,
}

impl CredentialRecord {
    pub(crate) fn of(user: &str, hash: ScramHash, credential: Option<&Credential>) -> CredentialRecord {
        let deleted = CredentialRecord { user: user.to_owned(), hash: hash as i32, ..CredentialRecord::default() };
        let Some(Credential { salt, iterations, stored_key, server_key }) = credential.cloned() else { return deleted };
        CredentialRecord { iterations: Some(iterations), salt, stored_key, server_key, ..deleted }
    }

    pub(crate) fn read(&self) -> Result<(&str, ScramHash, Option<Credential>), String> {
        let hash = ScramHash::ALL.into_iter().find(|hash| *hash as i32 == self.hash);
        let CredentialRecord { iterations, salt, stored_key, server_key, .. } = self.clone();
        let credential = iterations.map(|iterations| Credential { salt, iterations, stored_key, server_key });
        Ok((&self.user, hash.ok_or_else(|| format!("{self:?}"))?, credential))
    }
}

impl fmt::Debug for CredentialRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialRecord").field("user", &self.user).field("hash", &self.hash).finish_non_exhaustive()
    }
}

/// Sets or removes one quota of an entity.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QuotaRecord {
    #[prost(message, optional, tag = "1")]
    user: Option<NameRecord>,
    #[prost(message, optional, tag = "2")]
    client_id: Option<NameRecord>,
    #[prost(int32, tag = "3")]
    rate: i32,
    /// See [`Rate::encode`]. Absent if the quota is removed.
    #[prost(uint64, optional, tag = "4")]
    value: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct NameRecord {
    /// Absent for the default.
    #[prost(string, optional, tag = "1")]
    exact: Option<String>,
}

impl QuotaRecord {
    pub(crate) fn of(entity: &Entity, rate: Rate, value: Option<u64>) -> QuotaRecord {
        let record = |name: &Name| NameRecord { exact: name.exact().map(str::to_owned) };
        let (user, client_id) = (entity.user.as_ref().map(record), entity.client_id.as_ref().map(record));
        QuotaRecord { user, client_id, rate: rate as i32, value }
    }

    pub(crate) fn read(&self) -> Result<(Entity, Rate, Option<u64>), String> {
        let name = |record: &NameRecord| Name::of(record.exact.as_deref());
        let entity = Entity { user: self.user.as_ref().map(name), client_id: self.client_id.as_ref().map(name) };
        match Rate::ALL.into_iter().find(|rate| *rate as i32 == self.rate) {
            Some(rate) if entity != Entity::default() && self.value.is_none_or(|it| rate.is_valid(it)) => {
                Ok((entity, rate, self.value))
            }
            _ => Err(format!("{self:?}")),
        }
    }
}

impl ChangeAccess {
    pub(super) fn check(&self) -> Result<(), String> {
        self.acls_created.iter().chain(&self.acls_deleted).try_for_each(|record| record.read().map(drop))?;
        self.credentials.iter().try_for_each(|record| record.read().map(drop))?;
        self.quotas.iter().try_for_each(|record| record.read().map(drop))
    }
}
