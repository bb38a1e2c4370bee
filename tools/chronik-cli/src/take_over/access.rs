//! The ACLs and quotas that Kafka has and Chronik lacks.
//!
//! *Invariants*: nothing is removed or overwritten. Kafka's rules apply only to what Kafka still owns: after the first
//! promotion, an ACL is added only for single topics that are not promoted. The operator may have revoked the others in
//! Chronik, or have added them in Kafka to keep clients away from there.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_client_quotas_request::OpData;
use operator::Failure;
use operator::client::text;
use operator::table::count;
use security::acl::{Acl, Pattern, ResourceType};
use security::quota::Rate;
use serde::Serialize;

use super::plan::some_of;
use super::topics::{self, Pair};
use super::{Both, Clusters, in_kafka};
use crate::cluster::Cluster;
use crate::quota::Quotas;
use crate::{Result, acl, quota, user};

#[derive(Default, Serialize)]
pub(super) struct Access {
    /// What `copy` adds.
    pub acls: BTreeSet<Acl>,
    pub quotas: Vec<Quotas>,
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
    pub(super) fn compare(both: &Both, clusters: &mut Clusters, pairs: &[Pair]) -> Result<Access> {
        let (mut access, mut present) = (Access::default(), BTreeSet::new());
        if !both.no_access {
            let hint = |failure: Failure| {
                failure.reworded(|text| format!("{text}; with --no-access, ACLs and quotas are left out"))
            };
            present = access.compare_acls(clusters).map_err(hint)?;
            access.compare_quotas(clusters).map_err(hint)?;
        }
        if access.missing().is_some()
            && let Some(topics) = topics::left_to_promote(clusters, pairs)?
        {
            access.narrow_to(&topics, &present);
        }
        Ok(access)
    }

    /// Returns the ACLs that Chronik has.
    fn compare_acls(&mut self, Clusters { kafka, here }: &mut Clusters) -> Result<BTreeSet<Acl>> {
        let Some(theirs) = kafka.persist(|kafka| acl::list_if_enabled(&mut kafka.any)).map_err(in_kafka)? else {
            return Ok(BTreeSet::new());
        };
        let Some(ours) = here.persist(|here| acl::list_if_enabled(&mut here.any))? else {
            self.is_unprotected = !theirs.is_empty();
            return Ok(BTreeSet::new());
        };
        self.acls = &theirs - &ours;
        let mut extra = &ours - &theirs;
        extra.retain(|it| !theirs.iter().any(|acl| narrowed(acl, &it.name).as_ref() == Some(it)));
        self.remarks.extend((!extra.is_empty()).then(|| format!("Kafka lacks or has revoked the {}", named(&extra))));
        Ok(ours)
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

    /// Each of these topics gets all of Kafka's ACLs that cover it, so no permission comes without its denial.
    fn narrow_to(&mut self, topics: &[String], present: &BTreeSet<Acl>) {
        const WHY: &str = "topics are promoted already, so add by hand what Chronik needs";
        let missing = std::mem::take(&mut self.acls);
        let all = missing.iter().flat_map(|acl| topics.iter().filter_map(|topic| narrowed(acl, topic)));
        self.acls = all.filter(|acl| !present.contains(acl)).collect();
        let withheld = &missing - &self.acls;
        self.left.extend((!withheld.is_empty()).then(|| format!("{}: {WHY}", named(&withheld))));
        self.left.extend(self.quotas.drain(..).map(|it| format!("quotas of {}: {WHY}", quota::title(&it.entity))));
    }

    /// Such as `3 ACLs and 1 quota`; `None` if there is nothing to add.
    pub(super) fn missing(&self) -> Option<String> {
        let counts = [(self.acls.len(), "ACL"), (self.quotas.iter().map(|it| it.rates.len()).sum(), "quota")];
        let parts = Vec::from_iter(counts.into_iter().filter(|it| it.0 > 0).map(|(number, noun)| count(number, noun)));
        (!parts.is_empty()).then(|| parts.join(" and "))
    }

    /// Why records would be less protected than in Kafka, even after `add`.
    pub(super) fn exposure(&self) -> Option<String> {
        let why = "Kafka has ACLs, but Chronik has no authorizer.class.name; set it, or give --no-access";
        self.is_unprotected.then(|| why.to_owned())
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
        acls.chunks(ACLS_PER_REQUEST).try_for_each(|acls| acl::add(here, acls))
    }
}

/// The same rule for this topic alone, if the ACL covers it.
fn narrowed(acl: &Acl, topic: &str) -> Option<Acl> {
    let covers = acl.resource_type == ResourceType::Topic && acl.covers(topic);
    covers.then(|| Acl { pattern: Pattern::Literal, name: topic.to_owned(), ..acl.clone() })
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
