//! Copies the ACLs and quotas that Kafka has and Chronik lacks.
//!
//! *Invariants*: nothing is removed or overwritten. Kafka's rules apply only to what Kafka still owns: after the first
//! promotion, only ACLs that a waiting topic lacks are added, and none that covers a promoted topic. The operator may have
//! revoked the others in Chronik, or have added them in Kafka to keep clients away from there.

mod hosts;
mod quotas;
mod refusals;

use std::collections::BTreeSet;

use auth::acl::{Acl, Pattern, Permission, ResourceType};
use kafka_client::cluster::Cluster;
use metadata::limits::ACLS_MAX;
use operator::Failure;
use serde::Serialize;
use units::count;

use super::plan::some_of;
use super::topics::{self, Pair, Stages};
use super::{Both, Clusters, in_kafka};
use crate::acl::Listed;
use crate::quota::Quotas;
use crate::{Result, acl, quota, user};

/// So many ACLs may stand in for those with a prefix or a wildcard. That is a tenth of what a cluster can hold.
const NARROWED_MAX: usize = 20_000;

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
    /// Why records would be less protected than in Kafka, even after `add`.
    pub exposure: Option<String>,
    /// The denials that Chronik cannot enforce. See [`Access::obstacle`].
    #[serde(skip)]
    pub refused_denials: Vec<Acl>,
    /// Whether both clusters enforce ACLs, and Chronik has some.
    #[serde(skip)]
    pub is_enforced: bool,
}

impl Access {
    pub(super) fn compare(both: &Both, clusters: &mut Clusters, pairs: &[Pair]) -> Result<Access> {
        Access::compare_again(both, clusters, pairs, &mut BTreeSet::new())
    }

    /// Keeps the topics that it has seen promoted in `promoted`, so that deleting them releases no withheld rule.
    pub(super) fn compare_again(
        both: &Both,
        clusters: &mut Clusters,
        pairs: &[Pair],
        promoted: &mut BTreeSet<String>,
    ) -> Result<Access> {
        let (mut access, mut present) = (Access::default(), BTreeSet::new());
        if !both.no_access {
            let hint = |failure: Failure| {
                failure.reworded(|text| format!("{text}; with --no-access, ACLs and quotas are left out"))
            };
            present = access.compare_acls(clusters, pairs).map_err(hint)?;
            access.is_enforced = !present.is_empty();
            let ours = clusters.here.persist(|it| quota::list(&mut it.any)).map_err(hint)?;
            let theirs = clusters.kafka.persist(|it| quota::list(&mut it.any)).map_err(in_kafka).map_err(hint)?;
            access.compare_quotas(theirs, &ours);
        }
        promoted.extend(pairs.iter().filter(|pair| pair.is_promoted()).map(|pair| pair.name.clone()));
        if access.missing().is_some() {
            let stages = topics::stages(clusters, pairs)?;
            promoted.extend(stages.promoted);
            access.spare_promoted(&Stages { promoted: promoted.iter().cloned().collect(), ..stages }, &present);
        }
        if present.len() + access.acls.len() > ACLS_MAX {
            access.exposure = Some(format!("Chronik would have more than {ACLS_MAX} ACLs; delete some in Kafka"));
            access.acls.clear();
        }
        Ok(access)
    }

    /// Returns the ACLs that Chronik has.
    fn compare_acls(&mut self, Clusters { kafka, here }: &mut Clusters, pairs: &[Pair]) -> Result<BTreeSet<Acl>> {
        let Some(Listed { known: theirs, unknown }) =
            kafka.persist(|kafka| acl::list_if_enabled(&mut kafka.any)).map_err(in_kafka)?
        else {
            return Ok(BTreeSet::new());
        };
        let Some(Listed { known: ours, .. }) = here.persist(|here| acl::list_if_enabled(&mut here.any))? else {
            let why = "Kafka has ACLs, but Chronik has no authorizer.class.name; set it, or give --no-access";
            self.exposure = (theirs.len() + unknown.len() > 0).then(|| why.to_owned());
            return Ok(BTreeSet::new());
        };
        let has_subnets = theirs.iter().any(Acl::has_subnet);
        let knows_subnets = |it: &mut Cluster| it.persist(|it| Ok(has_subnets && acl::knows_subnets(&mut it.any)?));
        let kafka_knows_subnets = knows_subnets(kafka).map_err(in_kafka)?;
        let theirs = BTreeSet::from_iter(theirs.into_iter().map(|acl| {
            let is_here = ours.contains(&acl);
            let (copy, remark) = hosts::copy(acl, kafka_knows_subnets, is_here);
            self.remarks.extend(remark);
            copy
        }));
        let waiting = Vec::from_iter(pairs.iter().filter(|pair| !pair.is_promoted()).map(|pair| &*pair.name));
        let admitted = self.admit(Listed { known: theirs.clone(), unknown }, &ours, &waiting);
        self.acls = &admitted - &ours;
        let mut extra = Vec::from_iter(ours.difference(&theirs).filter(|acl| !acl.is_void()).cloned());
        extra.retain(|it| !theirs.iter().any(|acl| narrowed(acl, &it.name).as_ref() == Some(it)));
        self.remarks.extend((!extra.is_empty()).then(|| {
            let named = some_of(&Vec::from_iter(extra.iter().map(|acl| format!("({acl})"))), "ACL");
            format!("Kafka lacks or has revoked the {named}; to find all, compare `chronik acl list` of both clusters")
        }));
        Ok(ours)
    }

    /// Withholds what would change a promoted topic, or no waiting one. The waiting topics get those rules under
    /// their own names, so each of them has all that protects it in Kafka.
    fn spare_promoted(&mut self, Stages { promoted, waiting }: &Stages, present: &BTreeSet<Acl>) {
        const WHY: &str = "an earlier stage is promoted, so add by hand what Chronik needs";
        if promoted.is_empty() {
            return;
        }
        let is_lacking = |acl: &Acl| waiting.iter().filter_map(|it| narrowed(acl, it)).any(|it| !present.contains(&it));
        let is_kafkas = |acl: &Acl| is_lacking(acl) && !promoted.iter().any(|it| acl.covers(it));
        let mut withheld = Vec::from_iter(self.acls.extract_if(.., |acl| !is_kafkas(acl)));
        // A permission must not come without its denial.
        let denials = Vec::from_iter(withheld.iter().filter(|it| is_denial(it) && is_on_topics(it)).cloned());
        let lacks_denial =
            |acl: &Acl| !is_denial(acl) && denials.iter().any(|it| it.covers(&acl.name) || acl.covers(&it.name));
        withheld.extend(self.acls.extract_if(.., lacks_denial));

        let all = withheld.iter().flat_map(|acl| waiting.iter().filter_map(|topic| narrowed(acl, topic)));
        let all = self.unless_too_many(all);
        self.acls.extend(all.into_iter().filter(|acl| !present.contains(acl)));
        withheld.retain(|acl| !self.acls.contains(acl) && !acl.is_void());
        withheld.sort_by_key(|acl| acl.permission);
        self.left.extend(withheld.iter().map(|acl| format!("ACL ({acl}): {WHY}")));
        self.left.extend(self.quotas.drain(..).map(|it| format!("quotas of {}: {WHY}", quota::title(&it.entity))));
    }

    fn unless_too_many(&mut self, narrowed: impl Iterator<Item = Acl>) -> Vec<Acl> {
        let mut all = Vec::from_iter(narrowed.take(NARROWED_MAX + 1));
        if all.len() > NARROWED_MAX {
            self.exposure = Some("Chronik lacks too many of Kafka's ACLs; `status` says which, and why".to_owned());
            all.clear();
        }
        all
    }

    /// Such as `3 ACLs and 1 quota`; `None` if there is nothing to add.
    pub(super) fn missing(&self) -> Option<String> {
        let counts = [(self.acls.len(), "ACL"), (self.quotas.iter().map(|it| it.rates.len()).sum(), "quota")];
        let parts = Vec::from_iter(counts.into_iter().filter(|it| it.0 > 0).map(|(number, noun)| count(number, noun)));
        (!parts.is_empty()).then(|| parts.join(" and "))
    }

    /// What will still differ after `add`, a line for each.
    pub(super) fn differences(&self) -> Vec<String> {
        self.left.iter().map(|left| format!("not taken: {left}")).chain(self.remarks.iter().cloned()).collect()
    }

    /// Returns why some quotas were refused. [`Access::missing`] then counts what was added.
    pub(super) fn add(&mut self, here: &mut Cluster) -> Result<Vec<String>> {
        const ACLS_PER_REQUEST: usize = 1000;
        let refusals = self.add_quotas(here)?;
        // Neither an interruption nor a refusal may leave a permission without its denial. The cluster's own ACLs come
        // last and together, because they may lock this user out.
        let is_on_cluster = |acl: &Acl| acl.resource_type == ResourceType::Cluster;
        let mut acls = Vec::from_iter(&self.acls);
        acls.sort_by_key(|acl| (is_on_cluster(acl), acl.permission));
        let (denials, others) = acls.split_at(acls.partition_point(|acl| is_denial(acl) && !is_on_cluster(acl)));
        for acls in denials.chunks(ACLS_PER_REQUEST).chain(others.chunks(ACLS_PER_REQUEST)) {
            acl::add(here, acls.iter().copied())?;
        }
        Ok(refusals)
    }
}

fn is_denial(acl: &Acl) -> bool {
    acl.permission == Permission::Deny
}

fn is_on_topics(acl: &Acl) -> bool {
    acl.resource_type == ResourceType::Topic
}

/// The same rule for this topic alone, if the ACL covers it.
fn narrowed(acl: &Acl, topic: &str) -> Option<Acl> {
    (is_on_topics(acl) && acl.covers(topic)).then(|| Acl {
        pattern: Pattern::Literal,
        name: topic.to_owned(),
        ..acl.clone()
    })
}

/// Only a user with Describe on both clusters is told.
pub(super) fn missing_users(clusters: &mut Clusters) -> Option<String> {
    let (kafka, here) = (user::list(&mut clusters.kafka.any).ok()?, user::list(&mut clusters.here.any).ok()?);
    let missing = Vec::from_iter(kafka.into_keys().filter(|name| !here.contains_key(name)));
    let remedy = "run `take-over users`, unless sasl.users.file has them";
    (!missing.is_empty()).then(|| format!("not imported yet: {}; {remedy}", some_of(&missing, "SCRAM user")))
}

#[cfg(test)]
mod tests {
    use auth::acl::Operation;

    use super::*;

    pub(super) fn rule(permission: Permission, pattern: Pattern, name: &str) -> Acl {
        let (principal, host) = ("User:eve".to_owned(), "*".to_owned());
        let (resource_type, operation) = (ResourceType::Topic, Operation::Read);
        Acl { resource_type, pattern, name: name.to_owned(), principal, host, operation, permission }
    }

    /// What `copy` makes of these ACLs, once the topic `old` is promoted.
    fn in_second_stage(acls: &[Acl], waiting: Vec<String>) -> Access {
        let mut access = Access { acls: acls.iter().cloned().collect(), ..Access::default() };
        access.spare_promoted(&Stages { promoted: vec!["old".to_owned()], waiting }, &BTreeSet::new());
        access
    }

    #[test]
    fn a_prefix_stays_whole_unless_it_meets_a_promoted_topic_or_a_withheld_denial() {
        use {Pattern::*, Permission::*};
        let acls = [rule(Allow, Prefixed, "new"), rule(Allow, Prefixed, "ot"), rule(Deny, Prefixed, "o")];
        let access = in_second_stage(&acls, vec!["new.a".to_owned(), "other".to_owned()]);
        let expected = [rule(Allow, Prefixed, "new"), rule(Allow, Literal, "other"), rule(Deny, Literal, "other")];
        assert_eq!((access.acls, access.exposure), (expected.into(), None));
        let [denial, permission] = &access.left[..] else { panic!("{:?}", access.left) };
        assert!(denial.contains(&acls[2].to_string()) && permission.contains(&acls[1].to_string()));
    }

    #[test]
    fn the_rules_of_a_promoted_topic_stay_out_after_it_is_deleted() {
        use {Pattern::*, Permission::*};
        let acls = [rule(Allow, Literal, "t.gone"), rule(Deny, Prefixed, "t.")];
        let mut access = Access { acls: acls.into(), ..Access::default() };
        let stages = Stages { promoted: vec!["old".to_owned()], waiting: vec!["t.next".to_owned()] };
        access.spare_promoted(&stages, &[rule(Deny, Literal, "t.next")].into());
        assert_eq!((access.missing(), access.left.len()), (None, 2));
    }

    #[test]
    fn the_copies_wait_rather_than_fill_the_cluster_with_acls() {
        let acls = [rule(Permission::Deny, Pattern::Literal, "*")];
        let outcome = |topics: usize| {
            let access = in_second_stage(&acls, (0..topics).map(|it| format!("t{it}")).collect());
            (access.acls.len(), access.exposure.is_some())
        };
        assert_eq!([NARROWED_MAX, NARROWED_MAX + 1].map(outcome), [(NARROWED_MAX, false), (0, true)]);
    }
}
