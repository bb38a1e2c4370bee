//! ApiVersions (API 18).
//!
//! *Behaviour*: lists [`super::TABLE`]. A request of an unknown version gets a response of version 0 with
//! UNSUPPORTED_VERSION and the list, so that a newer client can choose a lower version (KIP-511). There are two features.
//! `chronik.version` is the metadata level. `metadata.version` is there because tools look for it; its value is that of
//! the Kafka release whose API versions this broker serves.
//! *Versions*: 0 to 4.
//! *Why* Produce is advertised from version 0: otherwise librdkafka disables compression (KAFKA-18659). Like Kafka, we
//! advertise versions 0-2 but refuse them.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;
use model::level;

use crate::api::RequestContext;
use crate::api::TABLE;

pub(super) const METADATA_VERSION: StrBytes = StrBytes::from_static_str("metadata.version");
/// `metadata.version` of Kafka 4.2.
pub(super) const KAFKA_4_2: i16 = 29;

pub(super) async fn run(context: &RequestContext, _: ApiVersionsRequest) -> ApiVersionsResponse {
    let short = |level| i16::try_from(level).unwrap_or(i16::MAX);
    let (name, current) = (StrBytes::from_static_str(level::FEATURE), short(context.broker.image().level()));
    let supported =
        |name, min, max| SupportedFeatureKey::default().with_name(name).with_min_version(min).with_max_version(max);
    let finalized = |name, level| {
        FinalizedFeatureKey::default().with_name(name).with_min_version_level(level).with_max_version_level(level)
    };
    versions()
        .with_supported_features(vec![
            supported(METADATA_VERSION, KAFKA_4_2, KAFKA_4_2),
            supported(name.clone(), short(level::FIRST), short(level::NEWEST)),
        ])
        .with_finalized_features_epoch(current.into())
        .with_finalized_features(vec![finalized(METADATA_VERSION, KAFKA_4_2), finalized(name, current)])
}

fn versions() -> ApiVersionsResponse {
    let api_keys = TABLE
        .iter()
        .map(|api| {
            let min = if api.key == ApiKey::Produce { 0 } else { api.min };
            ApiVersion::default().with_api_key(api.key as i16).with_min_version(min).with_max_version(api.max)
        })
        .collect();
    ApiVersionsResponse::default().with_api_keys(api_keys)
}

/// The response to a request of a version that is not served.
pub(crate) fn unsupported_version() -> ApiVersionsResponse {
    versions().with_error_code(ResponseError::UnsupportedVersion.code())
}
