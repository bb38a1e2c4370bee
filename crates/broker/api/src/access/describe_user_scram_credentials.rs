//! DescribeUserScramCredentials (API 50).
//!
//! *Behaviour*: lists the mechanisms and iterations of the named users, or of all if none is named (KIP-554). The users
//! of `sasl.users.file` are not in the metadata, and are not listed.
//! *Versions*: 0.

use std::collections::BTreeMap;

use auth::credential::ScramHash;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use metadata::image::Image;

use crate::RequestContext;
use crate::access::acls::text;

pub(crate) async fn run(
    context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let image = context.broker.image();
    let mut is_repeated = BTreeMap::new();
    for user in request.users.iter().flatten() {
        is_repeated.entry(user.name.as_str()).and_modify(|is_repeated| *is_repeated = true).or_insert(false);
    }
    if is_repeated.is_empty() {
        is_repeated.extend(image.credentials().map(|(user, ..)| (user, false)));
    }
    let results = is_repeated.into_iter().map(|(user, is_repeated)| describe(&image, user, is_repeated));
    DescribeUserScramCredentialsResponse::default().with_error_message(None).with_results(results.collect())
}

fn describe(image: &Image, user: &str, is_repeated: bool) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default().with_user(text(user));
    let info = |hash: ScramHash| {
        let iterations = i32::try_from(image.credential(user, hash)?.iterations).unwrap_or(i32::MAX);
        Some(CredentialInfo::default().with_mechanism(hash as i8).with_iterations(iterations))
    };
    let infos: Vec<CredentialInfo> = ScramHash::ALL.into_iter().filter_map(info).collect();
    let (error, message) = if is_repeated {
        (
            ResponseError::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request",
        )
    } else if infos.is_empty() {
        (ResponseError::ResourceNotFound, "Attempt to describe a user credential that does not exist")
    } else {
        return result.with_error_message(None).with_credential_infos(infos);
    };
    result.with_error_code(error.code()).with_error_message(Some(text(&format!("{message}: {user:.100}"))))
}
