//! `chronik quota`: the rates that each broker grants to a user or a client id.

use std::collections::BTreeMap;

use kafka_client::cluster::{Cluster, only};
use kafka_client::{Client, check, text};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use operator::{Common, Outcome};
use serde::Serialize;
use serde_json::json;
use units::shown_value;

use crate::Result;
use crate::configs::assignment;
use crate::terminal::{done, show, table};

/// Names by their types, such as `user`. `None` is the default of that type.
pub(crate) type Entity = BTreeMap<String, Option<String>>;

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Lists the quotas
    List(Whose),
    /// Sets quotas; each broker grants the whole rate
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate, and a value such as 10MB
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = rate)]
        rates: Vec<(String, f64)>,
        #[command(flatten)]
        whose: Whose,
    },
    /// Removes quotas
    Unset {
        /// The quotas
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        whose: Whose,
    },
}

#[derive(clap::Args)]
pub(crate) struct Whose {
    /// For this user
    #[arg(long, value_name = "NAME", conflicts_with = "default_user")]
    user: Option<String>,
    /// For each user who has no quota by name
    #[arg(long)]
    default_user: bool,
    /// For this client id
    #[arg(long, value_name = "ID", conflicts_with = "default_client_id")]
    client_id: Option<String>,
    /// For each client id that has no quota by name
    #[arg(long)]
    default_client_id: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
pub(crate) struct Quotas {
    pub entity: Entity,
    pub rates: BTreeMap<String, f64>,
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        let change = |name: &str| OpData::default().with_key(text(name));
        match self {
            Task::List(whose) => whose.list(),
            Task::Set { rates, whose } => {
                whose.alter(rates.iter().map(|(name, rate)| change(name).with_value(*rate)).collect())
            }
            Task::Unset { names, whose } => {
                whose.alter(names.iter().map(|name| change(name).with_remove(true)).collect())
            }
        }
    }
}

impl Whose {
    fn entity(&self) -> Entity {
        // ACLs write a user with this prefix, and quotas without it.
        let user = self.user.as_deref().map(|name| name.strip_prefix("User:").unwrap_or(name));
        let parts =
            [("user", user, self.default_user), ("client-id", self.client_id.as_deref(), self.default_client_id)];
        let given = parts.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        given.map(|(kind, name, _)| (kind.to_owned(), name.map(str::to_owned))).collect()
    }

    fn list(&self) -> Outcome {
        let mut all = list(&mut self.common.client())?;
        all.retain(|it| self.entity().iter().all(|(kind, name)| it.entity.get(kind) == Some(name)));
        all.sort_by(|one, other| one.entity.cmp(&other.entity));
        let rows = all.iter().flat_map(|it| {
            it.rates.iter().map(|(name, rate)| [title(&it.entity), name.clone(), shown_value(name, &rate.to_string())])
        });
        show(&self.common, json!({"quotas": all}), table(["FOR", "QUOTA", "VALUE"], rows))
    }

    fn alter(&self, changes: Vec<OpData>) -> Outcome {
        let (entity, names) = (self.entity(), Vec::from_iter(changes.iter().map(|it| it.key.to_string())));
        if entity.is_empty() {
            return Err("give --user, --default-user, --client-id or --default-client-id".to_owned().into());
        }
        alter(&mut self.common.cluster()?, &entity, changes)?;
        done(
            &self.common,
            json!({"entity": entity, "changed": names}),
            format!("changed {} for {}", names.join(", "), title(&entity)),
        )
    }
}

pub(crate) fn list(broker: &mut Client) -> Result<Vec<Quotas>> {
    let listed = broker.call(&DescribeClientQuotasRequest::default())?;
    check("cannot list the quotas", listed.error_code, listed.error_message.as_ref())?;
    let all = Vec::from_iter(listed.entries.iter().flatten().map(|entry| {
        let parts =
            entry.entity.iter().map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
        Quotas {
            entity: parts.collect(),
            rates: entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect(),
        }
    }));
    Ok(all)
}

pub(crate) fn alter(cluster: &mut Cluster, entity: &Entity, changes: Vec<OpData>) -> Result<()> {
    let parts = entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
    });
    let request = AlterClientQuotasRequest::default()
        .with_entries(vec![EntryData::default().with_entity(parts.collect()).with_ops(changes)]);
    cluster.persist(|cluster| {
        let result = only(cluster.any.call(&request)?.entries)?;
        check("cannot change the quotas", result.error_code, result.error_message.as_ref())
    })
}

pub(crate) fn title(entity: &Entity) -> String {
    let parts = entity
        .iter()
        .rev()
        .map(|(kind, name)| name.as_ref().map_or_else(|| format!("each {kind}"), |name| format!("{kind} {name}")));
    Vec::from_iter(parts).join(", ")
}

fn rate(text: &str) -> Result<(String, f64), String> {
    let (name, value) = assignment(text)?;
    Ok((name, value.parse().ok().filter(|rate: &f64| rate.is_finite()).ok_or("give a number")?))
}
