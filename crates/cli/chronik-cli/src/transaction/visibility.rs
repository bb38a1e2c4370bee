//! Checks that ACLs hide nothing from the user, because brokers shorten their lists without saying so.
//!
//! *Why* it asks about names: a broker refuses a hidden name even if nothing has that name, and only the broker knows
//! the user's principal and the super users.

use std::collections::BTreeSet;

use auth::acl::{Pattern, ResourceType};
use kafka_client::cluster::Cluster;
use kafka_client::{check_allowed, text};
use kafka_protocol::messages::DescribeTransactionsRequest;

use crate::Result;
use crate::acl::list_if_enabled;

/// Stands for all endings of a name that no ACL mentions.
const OTHER: &str = "~other";

pub(super) fn check_transactional_ids(cluster: &mut Cluster) -> Result<()> {
    let Some(names) = samples(cluster, ResourceType::TransactionalId)? else { return Ok(()) };
    let ids = names.iter().map(|name| text(name).into()).collect();
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
    let states = cluster.persist(|cluster| cluster.any.call(&request))?.transaction_states;
    let why = "this user may not describe all transactional ids, so a running transaction could seem to hang";
    check_all(states.iter().map(|it| it.error_code), why)
}

pub(super) fn check_topics(cluster: &mut Cluster) -> Result<()> {
    let Some(names) = samples(cluster, ResourceType::Topic)? else { return Ok(()) };
    let topics = cluster.persist(|cluster| cluster.metadata(Some(&names)))?;
    check_all(topics.values().map(|it| it.error_code), "this user may not describe all topics")
}

fn check_all(mut codes: impl Iterator<Item = i16>, why: &str) -> Result<()> {
    codes.try_for_each(|code| check_allowed("", code)).map_err(|_| format!("{why}: log in as a super user").into())
}

/// One name of each set that the ACLs treat alike. `None` if the brokers have no authorizer.
fn samples(cluster: &mut Cluster, of: ResourceType) -> Result<Option<Vec<String>>> {
    Ok(cluster.persist(|cluster| list_if_enabled(&mut cluster.any))?.map(|acls| {
        let all = acls.known.into_iter().chain(acls.unknown.into_iter().filter_map(|it| it.widest));
        let names = all
            .filter(|it| it.resource_type == of)
            .map(|it| if it.pattern == Pattern::Literal { it.name } else { it.name + OTHER });
        Vec::from_iter(BTreeSet::from_iter(names.chain([OTHER.to_owned()])))
    }))
}
