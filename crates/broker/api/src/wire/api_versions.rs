//! ApiVersions (API 18).
//!
//! *Behaviour*: lists [`crate::TABLE`]. A request of an unknown version gets a response of version 0 with
//! UNSUPPORTED_VERSION and the list, so that a newer client can choose a lower version (KIP-511).
//! The feature `chronik.version` is the metadata level, and the others follow from it. `metadata.version` is there because
//! tools look for it; its value is that of the Kafka release whose API versions this broker serves. Clients take new
//! features only from a higher epoch, so the epoch is the level.
//! *Versions*: 0 to 4.
//! *Why* Produce is advertised from version 0: otherwise librdkafka disables compression (KAFKA-18659). Like Kafka, we
//! advertise versions 0-2 but refuse them.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;
use model::level;

use crate::RequestContext;
use crate::TABLE;

/// Kafka's features, each with the one version that this broker has.
pub(crate) const FEATURES: [(&str, i16); 5] = [
    // That of Kafka 4.2.
    ("metadata.version", 29),
    ("eligible.leader.replicas.version", 1),
    ("transaction.version", 2),
    ("group.version", 1),
    ("share.version", 1),
];

pub(crate) async fn run(context: &RequestContext, _: ApiVersionsRequest) -> ApiVersionsResponse {
    let short = |level| i16::try_from(level).unwrap_or(i16::MAX);
    let current = context.broker.image().level();
    let supported = |name, min, max| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_static_str(name))
            .with_min_version(min)
            .with_max_version(max)
    };
    let finalized = |name, version| {
        let feature = FinalizedFeatureKey::default().with_name(StrBytes::from_static_str(name));
        feature.with_min_version_level(version).with_max_version_level(version)
    };
    let all = FEATURES.into_iter().map(|(name, version)| supported(name, version, version));
    let in_force = FEATURES.into_iter().map(|(name, version)| finalized(name, version));
    versions()
        .with_supported_features(
            all.chain([supported(level::FEATURE, short(level::OLDEST), short(level::NEWEST))]).collect(),
        )
        .with_finalized_features_epoch(current.into())
        .with_finalized_features(in_force.chain([finalized(level::FEATURE, short(current))]).collect())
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
