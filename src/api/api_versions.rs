//! ApiVersions (API 18).
//!
//! *Behaviour*: lists [`super::TABLE`]. A request of an unknown version gets a response of version 0 with
//! UNSUPPORTED_VERSION and the list, so that a newer client can choose a lower version (KIP-511). The only feature is
//! `metadata.version`, because tools look for it. Its value is that of the Kafka release whose API versions this broker
//! serves.
//! *Versions*: 0 to 4.
//! *Why* Produce is advertised from version 0: otherwise librdkafka disables compression (KAFKA-18659). Like Kafka, we
//! advertise versions 0-2 but refuse them.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::RequestContext;
use crate::api::TABLE;

const METADATA_VERSION: StrBytes = StrBytes::from_static_str("metadata.version");
/// `metadata.version` of Kafka 4.2.
const KAFKA_4_2: i16 = 29;

pub(super) async fn run(_: &RequestContext, _: ApiVersionsRequest) -> ApiVersionsResponse {
    versions()
}

fn versions() -> ApiVersionsResponse {
    let api_keys = TABLE
        .iter()
        .map(|api| {
            let min = if api.key == ApiKey::Produce { 0 } else { api.min };
            ApiVersion::default().with_api_key(api.key as i16).with_min_version(min).with_max_version(api.max)
        })
        .collect();
    ApiVersionsResponse::default()
        .with_api_keys(api_keys)
        .with_supported_features(vec![
            SupportedFeatureKey::default()
                .with_name(METADATA_VERSION)
                .with_min_version(KAFKA_4_2)
                .with_max_version(KAFKA_4_2),
        ])
        .with_finalized_features_epoch(0)
        .with_finalized_features(vec![
            FinalizedFeatureKey::default()
                .with_name(METADATA_VERSION)
                .with_min_version_level(KAFKA_4_2)
                .with_max_version_level(KAFKA_4_2),
        ])
}

/// The response to a request of a version that is not served.
pub(crate) fn unsupported_version() -> ApiVersionsResponse {
    versions().with_error_code(ResponseError::UnsupportedVersion.code())
}
