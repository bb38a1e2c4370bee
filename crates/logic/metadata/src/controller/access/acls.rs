//! Creates and deletes ACLs.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: creating an ACL that exists succeeds. ACLs do not depend on topics or users, and outlive them.
//! No denial and no subnet is accepted that a broker would ignore, unless its host says so.

use std::collections::BTreeSet;

use auth::acl::{Acl, AclFilter, CLUSTER, Host, Permission, ResourceType};

use super::{AccessError, Count, RECORDS_PER_CHANGE_MAX, check_length, decide_each};
use crate::change::{AclRecord, Action, Change, ChangeAccess};
use crate::controller::Decision;
use crate::image::Image;
use crate::limits::{ACCESS_ITEMS_PER_REQUEST_MAX, ACLS_MAX, ACLS_READ_PER_REQUEST_MAX};

pub fn create_acls(image: &Image, acls: &[Acl]) -> Decision<Vec<Result<(), AccessError>>> {
    let mut count = Count { what: "ACLs", now: image.acls().len(), max: ACLS_MAX };
    let mut created = BTreeSet::new();
    let create = |acl: &Acl, records: &mut Vec<AclRecord>| {
        check_acl(acl).map_err(AccessError::InvalidRequest)?;
        if !image.acls().contains(acl) && !created.contains(acl) {
            count.change(1, 0)?;
            created.insert(acl.clone());
            records.push(AclRecord::of(acl));
        }
        Ok(())
    };
    decide_each(acls, create, |acls_created| ChangeAccess { acls_created, ..ChangeAccess::default() })
}

/// Says why the ACL is refused.
pub fn check_acl(acl: &Acl) -> Result<(), String> {
    check_length("resource name", &acl.name)?;
    check_length("principal", &acl.principal)?;
    check_length("host", &acl.host)?;
    if acl.resource_type == ResourceType::Cluster && acl.name != CLUSTER {
        Err(format!("The only valid name for the CLUSTER resource is {CLUSTER}"))
    } else if acl.name.is_empty() {
        Err("Invalid empty resource name".to_owned())
    } else if !acl.principal.contains(':') {
        Err(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the \
             principal name)",
            acl.principal.escape_debug()
        ))
    } else {
        check_clients(acl)
    }
}

fn check_clients(acl: &Acl) -> Result<(), String> {
    // A permission for no client exposes nothing, and Kafka stores it too.
    let is_denial = acl.permission == Permission::Deny;
    match Host::parse(&acl.host) {
        Some(Host::Void) => Ok(()),
        _ if is_denial && !acl.is_of_user() => {
            Err(format!("The principal {:?} must begin with `User:`.", acl.principal))
        }
        None if !is_denial && !acl.host.contains('/') => Ok(()),
        None => Err(format!(
            "The host {:?} must be `*`, an IP address, or a subnet in the form 10.0.0.0/8 or 2001:db8::/32.",
            acl.host
        )),
        Some(_) => Ok(()),
    }
}

/// Voids the permissions that old releases have ignored, so that an upgrade gives no client a new right.
pub(crate) fn void_subnet_permissions(image: &Image) -> Vec<Change> {
    let acls = image.acls();
    let ignored = Vec::from_iter(acls.iter().filter(|acl| acl.permission == Permission::Allow && acl.has_subnet()));
    let change = |acls: &[&Acl]| {
        let (acls_created, acls_deleted) =
            acls.iter().map(|it| (AclRecord::of(&it.voided()), AclRecord::of(it))).unzip();
        Change::new(Action::ChangeAccess(ChangeAccess { acls_created, acls_deleted, ..ChangeAccess::default() }))
    };
    ignored.chunks(RECORDS_PER_CHANGE_MAX / 2).map(change).collect()
}

/// Returns the ACLs that each filter deletes. An ACL that several filters match is listed for each of them.
pub fn delete_acls(image: &Image, filters: &[AclFilter]) -> Decision<Vec<Result<Vec<Acl>, AccessError>>> {
    let (mut reads_left, mut matches_left) = (ACLS_READ_PER_REQUEST_MAX, ACCESS_ITEMS_PER_REQUEST_MAX);
    let mut deleted = BTreeSet::new();
    let delete = |filter: &AclFilter, records: &mut Vec<AclRecord>| {
        let mut matched = Vec::new();
        for acl in image.acls().candidates(filter) {
            reads_left = reads_left.checked_sub(1).ok_or_else(|| {
                AccessError::OverLimit("The request has too many broad filters: send several requests.".to_owned())
            })?;
            matched.extend(filter.matches(acl).then_some(acl));
        }
        matches_left = matches_left.checked_sub(matched.len()).ok_or_else(|| {
            let max = ACCESS_ITEMS_PER_REQUEST_MAX;
            AccessError::InvalidRequest(format!("Cannot remove more than {max} acls in a single delete operation."))
        })?;
        records.extend(matched.iter().filter(|acl| deleted.insert(Acl::clone(acl))).map(|acl| AclRecord::of(acl)));
        Ok(matched.into_iter().cloned().collect())
    };
    decide_each(filters, delete, |acls_deleted| ChangeAccess { acls_deleted, ..ChangeAccess::default() })
}
