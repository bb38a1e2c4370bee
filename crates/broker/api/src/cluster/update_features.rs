//! UpdateFeatures (API 57).
//!
//! *Behaviour*: raises `chronik.version`, the metadata level. Any other change is refused, and with it the whole request.
//! *Versions*: 0 to 2.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use metadata::request::{RaiseLevel, SubmitError};
use model::level;

use crate::RequestContext;
use crate::cluster::members::{Outcome, refusal};
use crate::wire::api_versions::FEATURES;
use crate::wire::error::NONE;

/// First version whose response has no result for each feature.
const WITHOUT_RESULTS_FROM: i16 = 2;
/// The value of `upgrade_type` that is no downgrade.
const UPGRADE: i8 = 1;

pub(crate) async fn run(context: &RequestContext, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let (code, message) = update(context, &request).await;
    let response = UpdateFeaturesResponse::default().with_error_code(code).with_error_message(message);
    if code != NONE || context.header.version >= WITHOUT_RESULTS_FROM {
        return response;
    }
    let results =
        request.feature_updates.into_iter().map(|it| UpdatableFeatureResult::default().with_feature(it.feature));
    response.with_results(results.map(|result| result.with_error_message(None)).collect())
}

async fn update(context: &RequestContext, request: &UpdateFeaturesRequest) -> Outcome {
    let invalid = |message| refusal(&ResponseError::InvalidUpdateVersion, message);
    let (mut wanted, current) = (None, context.broker.image().level());
    for update in &request.feature_updates {
        let asked = (update.feature.as_str(), update.max_version_level);
        // In version 0, `allow_downgrade` only permits a downgrade, but Kafka treats it as a request for one.
        let is_upgrade = update.upgrade_type == UPGRADE && !update.allow_downgrade;
        match u32::try_from(update.max_version_level) {
            Ok(level) if update.feature.as_str() == level::FEATURE && level > current && !is_upgrade => {
                return invalid(format!("{level} is above the current level, {current}, so this is no downgrade"));
            }
            Ok(level) if update.feature.as_str() == level::FEATURE && wanted.is_none() => wanted = Some(level),
            _ if FEATURES.contains(&asked) => {}
            _ => return invalid(format!("only {} can be raised, to at most {}", level::FEATURE, level::NEWEST)),
        }
    }
    let Some(level) = wanted else { return (NONE, None) };
    let wait = Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into());
    match context.broker.change_metadata(RaiseLevel { level, validate_only: request.validate_only }, wait).await {
        Ok(Ok(())) => (NONE, None),
        Ok(Err(reason)) => invalid(reason),
        Err(SubmitError::Busy) => invalid("the controller is busy".to_owned()),
        Err(error) => refusal(&error, error.to_string()),
    }
}
