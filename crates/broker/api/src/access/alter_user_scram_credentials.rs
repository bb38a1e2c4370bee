//! AlterUserScramCredentials (API 51).
//!
//! *Behaviour*: sets or deletes one credential of each user (KIP-554). The salted password would be enough to log in
//! with, so it does not leave this function: the controller gets only the keys that check it. An upsertion can also
//! bring those keys from another cluster (`extensions::stored_keys`). The controller checks and counts both kinds alike.
//! *Versions*: 0.

use std::collections::BTreeMap;

use auth::credential::{Credential, ScramHash};
use auth::settings::Mechanism;
use extensions::stored_keys::StoredKeys;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use metadata::controller::{AccessError, CredentialAlteration};
use metadata::request::AlterCredentials;
use security::audit::{Event, cut};

use crate::RequestContext;
use crate::access::acls::{change, outcome};
use crate::cluster::members::{Outcome, refusal};
use crate::tags;

pub(crate) async fn run(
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
    let results = BTreeMap::from_iter(users.into_iter().zip(results));
    for asked in request.upsertions.iter().filter(|asked| is_import(asked)) {
        record_import(context, asked, results[&asked.name].as_ref().err());
    }
    let results = results.into_iter().map(|(user, result)| {
        let (code, message) = outcome(result);
        let result = AlterUserScramCredentialsResult::default().with_user(user.clone());
        result.with_error_code(code).with_error_message(message)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

fn is_import(asked: &ScramCredentialUpsertion) -> bool {
    tags::STORED_KEYS.is_in(&asked.unknown_tagged_fields)
}

fn record_import(context: &RequestContext, asked: &ScramCredentialUpsertion, refusal: Option<&Outcome>) {
    let RequestContext { broker, session, .. } = context;
    broker.security.record(|| Event {
        operation: hash_of(asked.mechanism).map(|hash| Mechanism::Scram(hash).name().to_owned()),
        resource: Some(format!("User:{}", cut(&asked.name))),
        reason: refusal.and_then(|(_, message)| message.as_deref().map(cut)),
        ..session.event(broker, "user-import", if refusal.is_none() { "ok" } else { "failed" })
    });
}

fn hash_of(mechanism: i8) -> Option<ScramHash> {
    ScramHash::ALL.into_iter().find(|hash| *hash as i8 == mechanism)
}

fn alteration(
    context: &RequestContext,
    user: &str,
    mechanism: i8,
    upsertion: Option<&ScramCredentialUpsertion>,
) -> Result<CredentialAlteration, Outcome> {
    let unacceptable = |message: &str| Err(refusal(&ResponseError::UnacceptableCredential, message.to_owned()));
    let Some(hash) = hash_of(mechanism) else {
        return Err(refusal(&ResponseError::UnsupportedSaslMechanism, "Unknown SCRAM mechanism".to_owned()));
    };
    if context.broker.security.is_file_user(user) {
        // A credential that the file overrides must be deletable: it would be valid again once the line is removed.
        if upsertion.is_some() || context.broker.image().credential(user, hash).is_none() {
            return unacceptable("This user is defined in sasl.users.file: edit that file on every broker instead.");
        }
    }
    match upsertion.map(|asked| if is_import(asked) { imported(asked) } else { derived(hash, asked) }).transpose() {
        Ok(credential) => Ok(CredentialAlteration { user: user.to_owned(), hash, credential }),
        Err(why) => unacceptable(why),
    }
}

fn derived(hash: ScramHash, asked: &ScramCredentialUpsertion) -> Result<Credential, &'static str> {
    if asked.salted_password.is_empty() {
        return Err("The salted password must not be empty");
    }
    let iterations = u32::try_from(asked.iterations).unwrap_or(0);
    Ok(Credential::from_salted_password(hash, asked.salt.to_vec(), iterations, &asked.salted_password))
}

fn imported(asked: &ScramCredentialUpsertion) -> Result<Credential, &'static str> {
    if !asked.salted_password.is_empty() || !asked.salt.is_empty() || asked.iterations != 0 {
        return Err("Stored keys must come without the fields of a password.");
    }
    let StoredKeys { iterations, salt, stored_key, server_key } =
        StoredKeys::from_fields(&asked.unknown_tagged_fields).ok_or("The stored keys are malformed.")?;
    Ok(Credential { salt: salt.to_vec(), iterations, stored_key: stored_key.to_vec(), server_key: server_key.to_vec() })
}
