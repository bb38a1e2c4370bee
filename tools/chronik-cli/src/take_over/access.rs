//! The ACLs and quotas that Kafka has and Chronik lacks.
//!
//! *Invariants*: nothing is removed or overwritten. Kafka's rules apply only to what Kafka still owns: an ACL is not added
//! if it covers a promoted topic, and after the first promotion only ACLs on topics are. The operator may have revoked
//! the others in Chronik, or have added them in Kafka to keep clients away from there.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_client_quotas_request::OpData;
use operator::client::text;
use operator::table::count;
use security::acl::{Acl, Operation, Permission, ResourceType};
use security::quota::Rate;
use serde::Serialize;

use super::plan::some_of;
use super::{Both, Clusters, in_kafka, topics};
use crate::cluster::Cluster;
use crate::quota::Quotas;
use crate::{Result, acl, quota, user};

#[derive(Default, Serialize)]
pub(super) struct Access {
    /// What `copy` adds.
    pub acls: BTreeSet<Acl>,
    pub quotas: Vec<Quotas>,
    /// The ACLs that Chronik lacks, and that `copy` does not add.
    withheld: BTreeSet<Acl>,
    /// The ACLs that Chronik has.
    #[serde(skip)]
    present: BTreeSet<Acl>,
    /// What is not taken, with the reason.
    #[serde(skip)]
    pub left: Vec<String>,
    /// Other differences.
    #[serde(skip)]
    pub remarks: Vec<String>,
    /// Kafka has ACLs, and Chronik would admit everybody.
    is_unprotected: bool,
}

impl Access {
    pub(super) fn compare(both: &Both, clusters: &mut Clusters) -> Result<Access> {
        let mut access = Access::default();
        if !both.no_access {
            let hint = |text| format!("{text}; with --no-access, ACLs and quotas are left out");
            access
                .compare_acls(clusters)
                .and_then(|()| access.compare_quotas(clusters))
                .map_err(|it| it.reworded(hint))?;
        }
        if access.missing().is_some() {
            access.withhold(&topics::promoted(clusters)?);
        }
        Ok(access)
    }

    fn compare_acls(&mut self, Clusters { kafka, here }: &mut Clusters) -> Result<()> {
        let Some(theirs) = kafka.persist(|kafka| acl::list_if_enabled(&mut kafka.any)).map_err(in_kafka)? else {
            return Ok(());
        };
        let Some(ours) = here.persist(|here| acl::list_if_enabled(&mut here.any))? else {
            self.is_unprotected = !theirs.is_empty();

            return Ok(());
        };
        self.acls = &theirs - &ours;
        let extra = &ours - &theirs;
        self.remarks.extend((!extra.is_empty()).then(|| format!("Kafka lacks or has revoked the {}", named(&extra))));
        self.present = ours;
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
                    Some(ours) => self.remarks.push(format!("{name} of {whose} is {ours}, but {rate} in Kafka")),
                }
                false
            });
            self.quotas.extend(Some(theirs).filter(|it| !it.rates.is_empty()));
        }
        Ok(())
    }

    fn withhold(&mut self, promoted: &[String]) {
        const WHY: &str = "topics are promoted already, so add by hand what Chronik needs";
        if promoted.is_empty() {
            return;
        }
        let is_kafkas =
            |acl: &Acl| acl.resource_type == ResourceType::Topic && !promoted.iter().any(|it| acl.covers(it));
        (self.acls, self.withheld) = std::mem::take(&mut self.acls).into_iter().partition(is_kafkas);
        // A permission must not come without its denial.
        let denials = Vec::from_iter(self.withheld.iter().filter(|it| is_denial(it) && protects_records(it)).cloned());
        let lacks_denial =
            |acl: &Acl| !is_denial(acl) && denials.iter().any(|it| it.covers(&acl.name) || acl.covers(&it.name));
        self.withheld.extend(self.acls.extract_if(.., lacks_denial));
        self.left.extend((!self.withheld.is_empty()).then(|| format!("{}: {WHY}", named(&self.withheld))));
        self.left.extend(self.quotas.drain(..).map(|it| format!("quotas of {}: {WHY}", quota::title(&it.entity))));
    }

    /// Such as `3 ACLs and 1 quota`; `None` if there is nothing to add.
    pub(super) fn missing(&self) -> Option<String> {
        let counts = [(self.acls.len(), "ACL"), (self.quotas.iter().map(|it| it.rates.len()).sum(), "quota")];
        let parts = Vec::from_iter(counts.into_iter().filter(|it| it.0 > 0).map(|(number, noun)| count(number, noun)));
        (!parts.is_empty()).then(|| parts.join(" and "))
    }

    /// Why the topic's records would be less protected than in Kafka, even after `add`.
    pub(super) fn exposure(&self, topic: &str) -> Option<String> {
        if self.is_unprotected {
            return Some(
                "Kafka has ACLs, but Chronik has no authorizer.class.name; set it, or give --no-access".into(),
            );
        }
        let covers = |acl: &&Acl| acl.resource_type == ResourceType::Topic && acl.covers(topic);
        // With allow.everyone.if.no.acl.found, a topic without any ACL is open to everybody.
        let is_bare = || !self.present.iter().chain(&self.acls).any(|acl| covers(&acl));
        let mut lacking = self.withheld.iter().filter(covers).filter(|acl| protects_records(acl));
        let acl = lacking.find(|acl| is_denial(acl) || is_bare())?;
        Some(format!("Chronik lacks Kafka's ACL ({acl}); add it, or give --no-access"))
    }

    pub(super) fn add(&mut self, here: &mut Cluster) -> Result<()> {
        const ACLS_PER_REQUEST: usize = 1000;
        for Quotas { entity, rates } in std::mem::take(&mut self.quotas) {
            let changes = rates.iter().map(|(name, rate)| OpData::default().with_key(text(name)).with_value(*rate));
            quota::alter(here, &entity, changes.collect())?;
        }
        // An interruption must not leave a permission without its denial. The cluster's own ACLs may lock this user out.
        let mut acls = Vec::from_iter(std::mem::take(&mut self.acls));
        acls.sort_by_key(|acl| (acl.resource_type == ResourceType::Cluster, acl.permission));
        acls.chunks(ACLS_PER_REQUEST).try_for_each(|acls| acl::add(here, acls))?;
        self.present.extend(acls);
        Ok(())
    }
}

fn is_denial(acl: &Acl) -> bool {
    acl.permission == Permission::Deny
}

/// A denial of Write does not keep clients from reading, and may only be meant to keep producers away from Kafka.
fn protects_records(acl: &Acl) -> bool {
    acl.resource_type == ResourceType::Topic && !(is_denial(acl) && acl.operation == Operation::Write)
}

fn named(acls: &BTreeSet<Acl>) -> String {
    some_of(&Vec::from_iter(acls.iter().map(|acl| format!("({acl})"))), "ACL")
}

/// Only a user with Describe on both clusters is told.
pub(super) fn missing_users(clusters: &mut Clusters) -> Option<String> {
    let (kafka, here) = (user::list(&mut clusters.kafka.any).ok()?, user::list(&mut clusters.here.any).ok()?);
    let missing = Vec::from_iter(kafka.into_keys().filter(|name| !here.contains_key(name)));
    let remedy = "run `take-over users`, unless sasl.users.file has them";
    (!missing.is_empty()).then(|| format!("not imported yet: {}; {remedy}", some_of(&missing, "SCRAM user")))
}
