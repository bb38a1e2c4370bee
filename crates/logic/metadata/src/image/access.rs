//! The part of the image that says who may log in, do what, and how fast: credentials, ACLs and quotas.
//!
//! *Which core*: any. Pure.
//! *Why* a `Delta` says nothing about them: requests look them up in the current image.

use std::sync::Arc;

use auth::credential::{Credential, ScramHash};

use super::{Acls, Image, OrderedMap, Quotas};
use crate::change::{AclRecord, Action, Change, ChangeAccess, CredentialRecord, QuotaRecord};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Access {
    credentials: OrderedMap<(Arc<str>, ScramHash), Arc<Credential>>,
    acls: Acls,
    quotas: Quotas,
}

impl Image {
    pub fn acls(&self) -> &Acls {
        &self.access.acls
    }

    pub fn quotas(&self) -> &Quotas {
        &self.access.quotas
    }

    pub fn credential(&self, user: &str, hash: ScramHash) -> Option<&Credential> {
        let found = self.access.credentials.find(|probe| (&*probe.0, probe.1).cmp(&(user, hash)));
        found.map(|(_, credential)| &**credential)
    }

    /// All credentials, by user.
    pub fn credentials(&self) -> impl Iterator<Item = (&str, ScramHash, &Credential)> {
        self.access.credentials.iter().map(|((user, hash), credential)| (&**user, *hash, &**credential))
    }

    /// Whether a change deletes or replaces one of this image's credentials.
    pub fn loses_credential_by(&self, change: &Change) -> bool {
        let Some(Action::ChangeAccess(change)) = &change.action else { return false };
        let mut changed = change.credentials.iter().filter_map(|record| record.read().ok());
        changed.any(|(user, hash, _)| self.credential(user, hash).is_some())
    }

    pub fn credential_count(&self) -> usize {
        self.access.credentials.len()
    }

    /// This image without its ACLs, for an injected fault.
    #[must_use]
    pub fn without_acls(&self) -> Image {
        Image { access: Access { acls: Acls::default(), ..self.access.clone() }, ..self.clone() }
    }

    /// The change that gives an empty image the credentials, ACLs and quotas of this one; `None` if it has none.
    pub(super) fn access_record(&self) -> Option<ChangeAccess> {
        let record = ChangeAccess {
            acls_created: self.acls().iter().map(AclRecord::of).collect(),
            acls_deleted: Vec::new(),
            credentials: self
                .credentials()
                .map(|(user, hash, it)| CredentialRecord::of(user, hash, Some(it)))
                .collect(),
            quotas: self.quotas().iter().map(|(entity, rate, it)| QuotaRecord::of(entity, rate, Some(it))).collect(),
        };
        (record != ChangeAccess::default()).then_some(record)
    }
}

impl Access {
    pub(super) fn change(&mut self, change: &ChangeAccess) -> Result<(), String> {
        for record in &change.acls_created {
            self.acls.insert(record.read()?);
        }
        for record in &change.acls_deleted {
            self.acls.remove(record.read()?);
        }
        for record in &change.credentials {
            match record.read()? {
                (user, hash, Some(credential)) => self.credentials.insert((user.into(), hash), Arc::new(credential)),
                (user, hash, None) => self.credentials.remove(&(user.into(), hash)),
            };
        }
        for record in &change.quotas {
            let (entity, rate, value) = record.read()?;
            self.quotas.set(entity, rate, value);
        }
        Ok(())
    }
}
