//! AlterUserScramCredentials (API 51).
//!
//! *Behaviour*: sets or deletes one credential of each user (KIP-554). The salted password would be enough to log in
//! with, so it does not leave this function: the controller gets only the keys that check it.
//! *Versions*: 0.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use metadata::controller::{AccessError, CredentialAlteration};
use metadata::request::AlterCredentials;
use security::credential::{Credential, ScramHash};

use crate::api::RequestContext;
use crate::api::acls::{change, outcome};
use crate::api::members::{Outcome, refusal};

pub(super) async fn run(
    context: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.iter().map(|asked| (&asked.name, asked.mechanism, None));
    let upsertions = request.upsertions.iter().map(|asked| (&asked.name, asked.mechanism, Some(asked)));
    let mut by_user = BTreeMap::new();
    for (user, mechanism, upsertion) in deletions.chain(upsertions) {
        by_user
            .entry(user)
            .and_modify(|it| *it = Err(refusal(&AccessError::DuplicateUser, AccessError::DuplicateUser.to_string())))
            .or_insert_with(|| alteration(context, user, mechanism, upsertion));
    }
    let (users, alterations): (Vec<_>, Vec<_>) = by_user.into_iter().unzip();
    let results = change(context, alterations, |alterations| AlterCredentials { alterations }).await;
    let results = users.into_iter().zip(results.into_iter().map(outcome)).map(|(user, (code, message))| {
        let result = AlterUserScramCredentialsResult::default().with_user(user.clone());
        result.with_error_code(code).with_error_message(message)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

fn alteration(
    context: &RequestContext,
    user: &str,
    mechanism: i8,
    upsertion: Option<&ScramCredentialUpsertion>,
) -> Result<CredentialAlteration, Outcome> {
    let unacceptable = |message: &str| Err(refusal(&ResponseError::UnacceptableCredential, message.to_owned()));
    let Some(hash) = ScramHash::ALL.into_iter().find(|hash| *hash as i8 == mechanism) else {
        return Err(refusal(&ResponseError::UnsupportedSaslMechanism, "Unknown SCRAM mechanism".to_owned()));
    };
    if context.broker.security.is_file_user(user) {
        // A credential that the file overrides must be deletable: it would be valid again once the line is removed.
        if upsertion.is_some() || context.broker.image().credential(user, hash).is_none() {
            return unacceptable("This user is defined in sasl.users.file: edit that file on every broker instead.");
        }
    }
    if upsertion.is_some_and(|asked| asked.salted_password.is_empty()) {
        return unacceptable("The salted password must not be empty");
    }
    let credential = upsertion.map(|asked| {
        let iterations = u32::try_from(asked.iterations).unwrap_or(0);
        Credential::from_salted_password(hash, asked.salt.to_vec(), iterations, &asked.salted_password)
    });
    Ok(CredentialAlteration { user: user.to_owned(), hash, credential })
}
