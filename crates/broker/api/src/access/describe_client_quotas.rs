//! DescribeClientQuotas (API 48).
//!
//! *Behaviour*: lists the quotas of the entities that a filter matches (KIP-546). A filter for `ip` matches nothing,
//! because addresses have no quotas.
//! *Versions*: 0 and 1.

use auth::quota::{Entity, Name, Rate};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;

use crate::RequestContext;
use crate::access::acls::{invalid, text};
use crate::cluster::members::{Outcome, refusal};

pub(crate) const USER: &str = "user";
pub(crate) const CLIENT_ID: &str = "client-id";
pub(crate) const IP: &str = "ip";

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY_NAME: i8 = 2;

pub(crate) async fn run(
    context: &RequestContext,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let response = DescribeClientQuotasResponse::default().with_error_message(None);
    if let Err((code, message)) = check(&request.components) {
        return response.with_error_code(code).with_error_message(message).with_entries(None);
    }
    let image = context.broker.image();
    let quotas: Vec<_> = image.quotas().iter().filter(|(entity, ..)| matches(&request, entity)).collect();
    response.with_entries(Some(quotas.chunk_by(|a, b| a.0 == b.0).map(entry).collect()))
}

fn check(components: &[ComponentData]) -> Result<(), Outcome> {
    for (index, component) in components.iter().enumerate() {
        let kind = component.entity_type.as_str();
        let fault = match (component.match_type, &component._match) {
            _ if kind.is_empty() => "Unexpected empty filter component entity type".to_owned(),
            _ if ![USER, CLIENT_ID, IP].contains(&kind) => {
                let message = format!("Unsupported entity type {kind:.100}");
                return Err(refusal(&ResponseError::UnsupportedVersion, message));
            }
            _ if components[..index].iter().any(|earlier| earlier.entity_type == component.entity_type) => {
                format!("Entity type {kind} cannot appear more than once in the filter.")
            }
            _ if kind == IP && components.len() > 1 => {
                "An ip filter component cannot be combined with a user or client-id filter component.".to_owned()
            }
            (MATCH_EXACT, Some(_)) | (MATCH_DEFAULT | MATCH_ANY_NAME, None) => continue,
            (MATCH_EXACT, None) => "The match type EXACT needs a name.".to_owned(),
            (MATCH_DEFAULT | MATCH_ANY_NAME, Some(_)) => "Only the match type EXACT takes a name.".to_owned(),
            (other, _) => format!("Unknown match type {other}"),
        };
        return Err(invalid(fault));
    }
    Ok(())
}

/// A strict filter also requires that the entity has no part which the filter does not name.
fn matches(filter: &DescribeClientQuotasRequest, entity: &Entity) -> bool {
    let has = |component: &ComponentData| {
        parts(entity).any(|(kind, name)| {
            kind == component.entity_type.as_str()
                && (component.match_type == MATCH_ANY_NAME || name.exact() == component._match.as_deref())
        })
    };
    filter.components.iter().all(has) && (!filter.strict || parts(entity).count() == filter.components.len())
}

fn parts(entity: &Entity) -> impl Iterator<Item = (&'static str, &Name)> {
    [(USER, &entity.user), (CLIENT_ID, &entity.client_id)]
        .into_iter()
        .filter_map(|(kind, it)| Some((kind, it.as_ref()?)))
}

fn entry(quotas: &[(&Entity, Rate, u64)]) -> EntryData {
    let entity = parts(quotas[0].0).map(|(kind, name)| {
        EntityData::default().with_entity_type(StrBytes::from_static_str(kind)).with_entity_name(name.exact().map(text))
    });
    let values = quotas.iter().map(|(_, rate, value)| {
        ValueData::default().with_key(StrBytes::from_static_str(rate.key())).with_value(rate.decode(*value))
    });
    EntryData::default().with_entity(entity.collect()).with_values(values.collect())
}
