//! AlterClientQuotas (API 49).
//!
//! *Behaviour*: sets and removes the quotas of users and client ids (KIP-546). Quotas for addresses are refused, because
//! nothing would enforce them.
//! *Versions*: 0 and 1.

use auth::quota::{Entity, Name, Rate};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response as response;
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use metadata::controller::QuotaAlteration;
use metadata::request::AlterQuotas;

use crate::RequestContext;
use crate::access::acls::{change, invalid, outcome};
use crate::access::describe_client_quotas::{CLIENT_ID, IP, USER};

pub(crate) async fn run(context: &RequestContext, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let AlterClientQuotasRequest { entries, validate_only, .. } = request;
    let alterations = entries.iter().map(|entry| alteration(entry).map_err(invalid)).collect();
    let results = change(context, alterations, |alterations| AlterQuotas { alterations, validate_only }).await;
    let entries = entries.into_iter().zip(results.into_iter().map(outcome)).map(|(entry, (code, message))| {
        let entity = entry.entity.into_iter().map(|part| {
            response::EntityData::default().with_entity_type(part.entity_type).with_entity_name(part.entity_name)
        });
        response::EntryData::default().with_entity(entity.collect()).with_error_code(code).with_error_message(message)
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

fn alteration(entry: &EntryData) -> Result<QuotaAlteration, String> {
    // Earlier releases stored such a quota, so it can still be removed.
    let is_empty = |part: &EntityData| part.entity_name.as_deref() == Some("");
    if entry.entity.iter().any(is_empty) && entry.ops.iter().any(|operation| !operation.remove) {
        return Err(
            "The name of a user or client id is empty. Use the default for a quota that applies to all.".to_owned()
        );
    }
    Ok(QuotaAlteration { entity: entity(&entry.entity)?, rates: entry.ops.iter().map(rate).collect::<Result<_, _>>()? })
}

fn entity(parts: &[EntityData]) -> Result<Entity, String> {
    let mut entity = Entity::default();
    for part in parts {
        let kind = part.entity_type.as_str();
        let name = match kind {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => {
                return Err("Quotas for the entity type ip are not supported: use the broker settings \
                            max.connections.per.ip and max.connection.creation.rate."
                    .to_owned());
            }
            _ => return Err(format!("Unhandled client quota entity type: {kind:.100}")),
        };
        if name.replace(Name::of(part.entity_name.as_deref())).is_some() {
            return Err(format!("The entity type {kind} occurs twice in one entity."));
        }
    }
    Ok(entity)
}

fn rate(operation: &OpData) -> Result<(Rate, Option<u64>), String> {
    Rate::read(&operation.key, (!operation.remove).then_some(operation.value))
}
