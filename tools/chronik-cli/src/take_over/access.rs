//! The ACLs and quotas that Kafka has and this cluster lacks.
//!
//! *Invariants*: nothing is removed or overwritten here. Nothing is added once a topic has been promoted: the operator
//! may then have revoked it here on purpose.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_client_quotas_request::OpData;
use operator::client::text;
use operator::table::count;
use security::acl::Acl;
use security::quota::Rate;
use serde::Serialize;

use super::{Clusters, in_kafka};
use crate::cluster::Cluster;
use crate::quota::Quotas;
use crate::{Result, acl, quota, user};

#[derive(Default, Serialize)]
pub(super) struct Access {
    pub acls: BTreeSet<Acl>,
    pub quotas: Vec<Quotas>,
    /// What cannot be taken, with the reason.
    pub left: Vec<String>,
    /// The differences that this command does not remove.
    pub remarks: Vec<String>,
    /// Kafka has ACLs, and this cluster would admit everybody.
    pub is_unprotected: bool,
}

impl Access {
    pub(super) fn compare(clusters: &mut Clusters) -> Result<Access> {
        let mut access = Access::default();
        access.compare_acls(clusters)?;
        access.compare_quotas(clusters)?;
        // Only a user with Describe on the cluster is told.
        if let (Ok(kafka), Ok(here)) = (user::list(&mut clusters.kafka.any), user::list(&mut clusters.here.any))
            && let missing @ 1.. = kafka.keys().filter(|name| !here.contains_key(*name)).count()
        {
            access.remarks.push(format!("this cluster lacks {}: see `take-over users`", count(missing, "SCRAM user")));
        }
        Ok(access)
    }

    fn compare_acls(&mut self, Clusters { kafka, here }: &mut Clusters) -> Result<()> {
        let Some(theirs) = kafka.persist(|kafka| acl::list_if_enabled(&mut kafka.any)).map_err(in_kafka)? else {
            return Ok(());
        };
        let Some(ours) = here.persist(|here| acl::list_if_enabled(&mut here.any))? else {
            self.is_unprotected = !theirs.is_empty();
            let why = "this cluster has no authorizer.class.name, so every client may read the copies";
            self.left.extend(self.is_unprotected.then(|| format!("{}: {why}", count(theirs.len(), "ACL"))));
            return Ok(());
        };
        self.acls = &theirs - &ours;
        if let extra @ 1.. = ours.difference(&theirs).count() {
            self.remarks.push(format!("this cluster has {} that Kafka lacks or has revoked", count(extra, "ACL")));
        }
        Ok(())
    }

    fn compare_quotas(&mut self, Clusters { kafka, here }: &mut Clusters) -> Result<()> {
        let ours = here.persist(|here| quota::list(&mut here.any))?;
        for mut theirs in kafka.persist(|kafka| quota::list(&mut kafka.any)).map_err(in_kafka)? {
            let (whose, ours) = (quota::title(&theirs.entity), ours.iter().find(|it| it.entity == theirs.entity));
            theirs.rates.retain(|name, rate| {
                let is_known = Rate::ALL.iter().any(|it| it.key() == name);
                match ours.and_then(|ours| ours.rates.get(name)) {
                    None if is_known => return true,
                    None => self.left.push(format!("quota {name} of {whose}: Chronik has no such quota")),
                    Some(ours) if ours == rate => {}
                    Some(ours) => self.remarks.push(format!("{name} of {whose} is {ours} here, and {rate} in Kafka")),
                }
                false
            });
            self.quotas.extend(Some(theirs).filter(|it| !it.rates.is_empty()));
        }
        Ok(())
    }

    /// Such as `3 ACLs and 1 quota`; `None` if nothing is missing.
    pub(super) fn missing(&self) -> Option<String> {
        let counts = [(self.acls.len(), "ACL"), (self.quotas.iter().map(|it| it.rates.len()).sum(), "quota")];
        let parts = Vec::from_iter(counts.into_iter().filter(|it| it.0 > 0).map(|(number, noun)| count(number, noun)));
        (!parts.is_empty()).then(|| parts.join(" and "))
    }

    /// Turns what would be added into a remark.
    pub(super) fn only_remark(mut self, remedy: &str) -> Access {
        self.remarks.extend(self.missing().map(|missing| format!("this cluster lacks {missing} of Kafka's: {remedy}")));
        Access { acls: BTreeSet::new(), quotas: Vec::new(), ..self }
    }

    pub(super) fn add(&self, here: &mut Cluster) -> Result<()> {
        const ACLS_PER_REQUEST: usize = 1000;
        for Quotas { entity, rates } in &self.quotas {
            let changes = rates.iter().map(|(name, rate)| OpData::default().with_key(text(name)).with_value(*rate));
            quota::alter(here, entity, changes.collect())?;
        }
        // An interruption must not leave a permission without its denial. The cluster's own ACLs may lock this user out.
        let mut acls = Vec::from_iter(self.acls.iter().cloned());
        acls.sort_by_key(|acl| (acl.resource_type == security::acl::ResourceType::Cluster, acl.permission));
        acls.chunks(ACLS_PER_REQUEST).try_for_each(|acls| acl::add(here, acls))
    }
}
