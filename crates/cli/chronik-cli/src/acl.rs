//! `chronik acl`: manages ACLs. The same flags add and select them, so `delete` with the flags of an `add` undoes it.
//!
//! *Invariants*: `delete` names each ACL of its preview exactly, and takes no denial unless it is asked to: that would
//! give rights.

use std::collections::BTreeSet;
use std::fmt::Debug;

use auth::acl::{Acl, CLUSTER, EVERY_PRINCIPAL, Host, Operation, Pattern, Permission, ResourceType, WILDCARD};
use kafka_client::cluster::{Cluster, only};
use kafka_client::{Client, check, requests, text};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{ApiVersionsRequest, DeleteAclsRequest, DescribeAclsRequest};
use model::level;
use operator::{Common, Consent, Outcome, note};
use serde_json::json;
use units::count;

use crate::Result;
use crate::configs::Resource;
use crate::terminal::{show, table};

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Lists the ACLs that apply to what the flags name, also through a prefix or `*`
    List(Flags),
    /// Allows or denies operations to a user
    Add {
        #[command(flatten)]
        flags: Flags,
        #[command(flatten)]
        consent: Consent,
    },
    /// Deletes the ACLs that have exactly the names of the flags; denials only with --deny
    Delete {
        #[command(flatten)]
        flags: Flags,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The user, or `*` for all users
    #[arg(long, alias = "principal", value_name = "NAME", value_parser = principal)]
    user: Option<String>,
    /// What a producer needs: write, describe and create on the topic; write and describe on the transactional id
    #[arg(long, requires = "topic")]
    producer: bool,
    /// What a consumer needs: read and describe on the topic; read on the group
    #[arg(long, requires = "topic")]
    consumer: bool,
    /// Such as read, write, create, delete, alter, describe, describe-configs, alter-configs or all
    #[arg(long, value_name = "NAME,..", value_delimiter = ',', value_parser = operation)]
    operation: Vec<Operation>,
    /// A topic, or `*` for all; may be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    topic: Vec<String>,
    /// A group, or `*` for all; may be repeated
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id, or `*` for all; may be repeated
    #[arg(long, value_name = "NAME")]
    transactional_id: Vec<String>,
    /// The cluster itself
    #[arg(long)]
    cluster: bool,
    /// The names stand for all names that begin with them
    #[arg(long)]
    prefixed: bool,
    /// Denials, which win over permissions
    #[arg(long)]
    deny: bool,
    /// Only for clients at this address, or in a subnet such as 10.0.0.0/8
    #[arg(long, value_name = "IP")]
    host: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::List(flags) => {
                let mut acls = list(&mut flags.common.client())?;
                acls.retain(|acl| flags.concern(acl));
                for acl in acls.iter().filter(|acl| acl.is_void()) {
                    note(format_args!("the ACL ({acl}) matches no client"));
                }
                flags.show("", &acls)
            }
            Task::Add { flags, consent } => {
                let acls = flags.spell_out()?;
                if flags.consumer && flags.group.is_empty() && !flags.deny {
                    note("without --group, these ACLs let the user join no consumer group");
                }
                let cluster = &mut flags.common.cluster()?;
                if acls.iter().any(Acl::has_subnet) && !knows_subnets(&mut cluster.any)? {
                    return Err("this cluster would ignore a subnet: upgrade all its brokers, and finish the upgrade"
                        .to_owned()
                        .into());
                }
                if closes_open_resource(cluster, &acls) {
                    let deed = "lock all other users out of resources that have no ACL yet";
                    consent.ask_on_terminal(&cluster.any, &listing(&acls), deed)?;
                } else if flags.deny {
                    consent.ask_on_terminal(
                        &cluster.any,
                        &listing(&acls),
                        "refuse these operations to running clients too",
                    )?;
                }
                add(cluster, &acls)?;
                cluster.await_spread(|broker| Ok(list(broker)?.is_superset(&acls)));
                flags.show(&format!("added {}\n", count(acls.len(), "ACL")), &acls)
            }
            Task::Delete { flags, consent } => {
                if flags.user.is_none() && flags.resources().is_empty() {
                    return Err("say which ACLs to delete: give --user or a resource, such as --topic"
                        .to_owned()
                        .into());
                }
                let cluster = &mut flags.common.cluster()?;
                let mut acls = list(&mut cluster.any)?;
                acls.retain(|acl| flags.name_exactly(acl));
                if acls.is_empty() {
                    return Err("no ACL has these names; a denial needs --deny, and a prefix --prefixed"
                        .to_owned()
                        .into());
                }
                consent.ask(&cluster.any, &listing(&acls), "delete these ACLs")?;
                delete(cluster, &acls)?;
                cluster.await_spread(|broker| Ok(list(broker)?.is_disjoint(&acls)));
                flags.show(&format!("deleted {}\n", count(acls.len(), "ACL")), &acls)
            }
        }
    }
}

impl Flags {
    fn resources(&self) -> Vec<(ResourceType, Pattern, &str)> {
        let pattern = if self.prefixed { Pattern::Prefixed } else { Pattern::Literal };
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| {
            names
                .iter()
                .map(move |name| (kind, if name == WILDCARD { Pattern::Literal } else { pattern }, name.as_str()))
        });
        named.chain(self.cluster.then_some((ResourceType::Cluster, Pattern::Literal, CLUSTER))).collect()
    }

    /// `None`: the flags name no operation. The roles are those of Kafka's tool.
    fn operations(&self, resource_type: ResourceType) -> Option<Vec<Operation>> {
        use Operation::{Create, Describe, Read, Write};
        let roles: [(bool, ResourceType, &[Operation]); 4] = [
            (self.producer, ResourceType::Topic, &[Write, Describe, Create]),
            (self.producer, ResourceType::TransactionalId, &[Write, Describe]),
            (self.consumer, ResourceType::Topic, &[Read, Describe]),
            (self.consumer, ResourceType::Group, &[Read]),
        ];
        let needed =
            roles.into_iter().filter(|(is_given, kind, _)| *is_given && *kind == resource_type).flat_map(|role| role.2);
        (self.producer || self.consumer || !self.operation.is_empty())
            .then(|| needed.chain(&self.operation).copied().collect())
    }

    fn permission(&self) -> Permission {
        if self.deny { Permission::Deny } else { Permission::Allow }
    }

    /// Refuses what would match no client: a denial that does nothing is worse than none.
    fn spell_out(&self) -> Result<BTreeSet<Acl>, String> {
        let principal = self.user.as_ref().ok_or("say whom it is for: give --user")?;
        let host = self.host.as_deref().unwrap_or(WILDCARD);
        if Host::parse(host).is_none_or(|host| host == Host::Void) {
            return Err("--host must be one IP address, or a subnet in the form 10.0.0.0/8 or 2001:db8::/32".to_owned());
        }
        let mut acls = BTreeSet::new();
        for (resource_type, pattern, name) in self.resources() {
            if name != WILDCARD && name.contains('*') {
                return Err(format!("{name} is no pattern: give the beginning of the names with --prefixed"));
            }
            let operations = self.operations(resource_type).filter(|all| !all.is_empty());
            let operations = operations
                .ok_or(format!("no operation applies to {name}: give --producer, --consumer or --operation"))?;
            acls.extend(operations.into_iter().map(|operation| Acl {
                resource_type,
                pattern,
                name: name.to_owned(),
                principal: principal.clone(),
                host: host.to_owned(),
                operation,
                permission: self.permission(),
            }));
        }
        if acls.is_empty() {
            Err("give --topic, --group, --transactional-id or --cluster".to_owned())
        } else {
            Ok(acls)
        }
    }

    fn concern(&self, acl: &Acl) -> bool {
        let resources = self.resources();
        let overlaps = |host| Host::parse(host).zip(Host::parse(&acl.host)).is_some_and(|(one, it)| one.overlaps(it));
        (resources.is_empty() || resources.iter().any(|(kind, _, name)| *kind == acl.resource_type && acl.covers(name)))
            && self.user.as_deref().is_none_or(|user| [user, EVERY_PRINCIPAL].contains(&&*acl.principal))
            && self.host.as_deref().is_none_or(|host| host == acl.host || overlaps(host))
            && self.operations(acl.resource_type).is_none_or(|all| all.iter().any(|it| acl.includes(*it)))
            && (!self.prefixed || acl.pattern == Pattern::Prefixed)
            && (!self.deny || acl.permission == Permission::Deny)
    }

    fn name_exactly(&self, acl: &Acl) -> bool {
        let is_named = match &self.resources()[..] {
            [] => !self.prefixed || acl.pattern == Pattern::Prefixed,
            resources => resources.contains(&(acl.resource_type, acl.pattern, &acl.name)),
        };
        is_named
            && self.user.as_ref().is_none_or(|user| *user == acl.principal)
            && self.host.as_ref().is_none_or(|host| *host == acl.host)
            && self.operations(acl.resource_type).is_none_or(|all| all.contains(&acl.operation))
            && self.permission() == acl.permission
    }

    fn show(&self, head: &str, acls: &BTreeSet<Acl>) -> Outcome {
        show(&self.common, json!({"acls": acls}), format!("{head}{}", listing(acls)))
    }
}

/// Under `allow.everyone.if.no.acl.found`, the first ACL of a resource takes everybody else's access away.
fn closes_open_resource(cluster: &mut Cluster, new: &BTreeSet<Acl>) -> bool {
    const OPEN: &str = "allow.everyone.if.no.acl.found";
    let old = list(&mut cluster.any).unwrap_or_default();
    let is_first = |acl: &Acl| !old.iter().any(|it| it.resource_type == acl.resource_type && it.covers(&acl.name));
    let keeps_open =
        |acl: &&Acl| acl.principal == EVERY_PRINCIPAL && acl.operation == Operation::All && acl.host == WILDCARD;
    new.iter().filter(|acl| !keeps_open(acl)).any(is_first)
        && only(cluster.broker_ids())
            .and_then(|id| Resource::Broker(id).describe_some(cluster, Some(&[OPEN])))
            .is_ok_and(|configs| configs.iter().any(|it| it.name == OPEN && it.value.as_deref() == Some("true")))
}

/// Before 4.4, Kafka stores an ACL with a subnet, but matches no client with it.
pub(crate) fn knows_subnets(broker: &mut Client) -> Result<bool> {
    const KAFKA_4_4_IV1: i64 = 32;
    let request = ApiVersionsRequest::default().with_client_software_name(text("chronik"));
    let found = broker.call(&request.with_client_software_version(text(env!("CARGO_PKG_VERSION"))))?;
    Ok(found.finalized_features.iter().any(|it| match (it.name.as_str(), i64::from(it.max_version_level)) {
        (level::FEATURE, version) => version >= level::OLDEST.into(),
        (name, version) => name == "metadata.version" && version >= KAFKA_4_4_IV1,
    }))
}

fn list(broker: &mut Client) -> Result<BTreeSet<Acl>> {
    let why = "cannot list the ACLs: the brokers have no authorizer. Set authorizer.class.name";
    let Listed { known, unknown } = list_if_enabled(broker)?.ok_or_else(|| why.to_owned())?;
    unknown.first().map_or(Ok(known), |it| Err(format!("this program does not know the ACL ({})", it.text).into()))
}

#[derive(Default)]
pub(crate) struct Listed {
    pub known: BTreeSet<Acl>,
    pub unknown: Vec<Unknown>,
}

/// An ACL with a code that this program does not know.
pub(crate) struct Unknown {
    pub text: String,
    /// The most that it may cover and deny. `None` if Chronik has no resources of its type.
    pub widest: Option<Acl>,
}

impl Listed {
    fn add(&mut self, resource: &DescribeAclsResource, it: &AclDescription) {
        let (pattern, operation) = (Pattern::from_code(resource.pattern_type), Operation::from_code(it.operation));
        let (name, permission) = (resource.resource_name.as_str(), Permission::from_code(it.permission_type));
        let widest = ResourceType::from_code(resource.resource_type).map(|resource_type| Acl {
            resource_type,
            pattern: pattern.unwrap_or(Pattern::Literal),
            name: pattern.map_or(WILDCARD, |_| name).to_owned(),
            principal: it.principal.to_string(),
            host: it.host.to_string(),
            operation: operation.unwrap_or(Operation::All),
            permission: permission.unwrap_or(Permission::Deny),
        });
        if widest.is_some() && pattern.is_some() && operation.is_some() && permission.is_some() {
            self.known.extend(widest);
        } else {
            let text = format!(
                "permission {} for {:?}, operation {}, pattern {}, resource type {}, name {name:?}",
                it.permission_type,
                it.principal.as_str(),
                it.operation,
                resource.pattern_type,
                resource.resource_type
            );
            self.unknown.push(Unknown { text, widest });
        }
    }
}

/// `None` if the cluster has no authorizer.
pub(crate) fn list_if_enabled(broker: &mut Client) -> Result<Option<Listed>> {
    const ANY: i8 = 1;
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let listed =
        broker.call(&request.with_resource_name_filter(None).with_principal_filter(None).with_host_filter(None))?;
    if listed.error_code == kafka_protocol::ResponseError::SecurityDisabled.code() {
        return Ok(None);
    }
    check("cannot list the ACLs", listed.error_code, listed.error_message.as_ref())?;
    let mut all = Listed::default();
    for resource in &listed.resources {
        resource.acls.iter().for_each(|acl| all.add(resource, acl));
    }
    Ok(Some(all))
}

pub(crate) fn add<'a>(cluster: &mut Cluster, acls: impl IntoIterator<Item = &'a Acl>) -> Result<()> {
    let creations = acls.into_iter().map(|acl| {
        AclCreation::default()
            .with_resource_type(acl.resource_type as i8)
            .with_resource_pattern_type(acl.pattern as i8)
            .with_resource_name(text(&acl.name))
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation as i8)
            .with_permission_type(acl.permission as i8)
    });
    let request = requests::create_acls(creations);
    cluster.persist(|cluster| {
        let results = cluster.any.call(&request)?.results;
        results.iter().try_for_each(|it| check("cannot add all ACLs", it.error_code, it.error_message.as_ref()))
    })
}

fn delete(cluster: &mut Cluster, acls: &BTreeSet<Acl>) -> Result<()> {
    let filters = acls.iter().map(|acl| {
        DeleteAclsFilter::default()
            .with_resource_type_filter(acl.resource_type as i8)
            .with_pattern_type_filter(acl.pattern as i8)
            .with_resource_name_filter(Some(text(&acl.name)))
            .with_principal_filter(Some(text(&acl.principal)))
            .with_host_filter(Some(text(&acl.host)))
            .with_operation(acl.operation as i8)
            .with_permission_type(acl.permission as i8)
    });
    let request = DeleteAclsRequest::default().with_filters(filters.collect());
    cluster.persist(|cluster| {
        let results = cluster.any.call(&request)?.filter_results;
        results.iter().try_for_each(|it| check("cannot delete all ACLs", it.error_code, it.error_message.as_ref()))
    })
}

fn listing(acls: &BTreeSet<Acl>) -> String {
    let rows = acls.iter().map(|it| {
        [
            it.principal.clone(),
            word(it.permission),
            word(it.operation),
            word(it.resource_type),
            it.name.clone(),
            word(it.pattern),
            it.host.clone(),
        ]
    });
    table(["USER", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"], rows)
}

fn word(variant: impl Debug) -> String {
    format!("{variant:?}")
}

fn operation(name: &str) -> Result<Operation, String> {
    let found = Operation::VARIANTS.iter().find(|it| word(it).eq_ignore_ascii_case(&name.replace(['-', '_'], "")));
    found.copied().ok_or_else(|| format!("give one of {:?}", Operation::VARIANTS))
}

fn principal(user: &str) -> Result<String, &'static str> {
    match user.strip_prefix("User:").unwrap_or(user) {
        "" => Err("the name is empty"),
        name => Ok(format!("User:{name}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_code_is_read_in_its_widest_sense_and_hides_no_other_acl() {
        let mut listed = Listed::default();
        for [kind, pattern, operation, permission] in [[2, 3, 3, 3], [99, 3, 3, 2], [2, 99, 99, 99]] {
            let resource = DescribeAclsResource::default().with_resource_type(kind).with_pattern_type(pattern);
            listed
                .add(&resource, &AclDescription::default().with_operation(operation).with_permission_type(permission));
        }
        let widest =
            listed.unknown.iter().map(|it| it.widest.as_ref().map(|it| (&*it.name, it.operation, it.permission)));
        assert_eq!(Vec::from_iter(widest), [None, Some(("*", Operation::All, Permission::Deny))]);
        assert_eq!(listed.known.len(), 1);
    }
}
