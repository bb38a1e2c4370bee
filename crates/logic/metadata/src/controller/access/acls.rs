//! Creates and deletes ACLs.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: creating an ACL that exists succeeds. ACLs do not depend on topics or users, and outlive them.

use std::collections::BTreeSet;

use auth::acl::{Acl, AclFilter, CLUSTER, ResourceType};

use super::{AccessError, Count, check_length, decide_each};
use crate::change::{AclRecord, ChangeAccess};
use crate::controller::Decision;
use crate::image::Image;
use crate::limits::{ACCESS_ITEMS_PER_REQUEST_MAX, ACLS_MAX, ACLS_READ_PER_REQUEST_MAX};

pub fn create_acls(image: &Image, acls: &[Acl]) -> Decision<Vec<Result<(), AccessError>>> {
    let mut count = Count { what: "ACLs", now: image.acls().len(), max: ACLS_MAX };
    let mut created = BTreeSet::new();
    let create = |acl: &Acl, records: &mut Vec<AclRecord>| {
        check(acl).map_err(AccessError::InvalidRequest)?;
        if !image.acls().contains(acl) && !created.contains(acl) {
            count.change(1, 0)?;
            created.insert(acl.clone());
            records.push(AclRecord::of(acl));
        }
        Ok(())
    };
    decide_each(image, acls, create, |acls_created| ChangeAccess { acls_created, ..ChangeAccess::default() })
}

fn check(acl: &Acl) -> Result<(), String> {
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
        Ok(())
    }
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
    decide_each(image, filters, delete, |acls_deleted| ChangeAccess { acls_deleted, ..ChangeAccess::default() })
}
