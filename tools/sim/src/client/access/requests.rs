//! The requests of the operator and the guests.
//!
//! *Why* SCRAM with a made-up salted password: neither side then computes PBKDF2, which would slow every run down.

use anyhow::{Context, Result, ensure};
use auth::acl::{Operation, Pattern, Permission, ResourceType, WILDCARD};
use auth::credential::ScramHash;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kafka_client::requests::{self, text, topic_name};
use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use crate::client::rpc::fetch;
use crate::wire::Wire;

const HASH: ScramHash = ScramHash::Sha256;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const SASL_AUTHENTICATION_FAILED: i16 = 58;

fn salted_password(user: &str) -> Vec<u8> {
    HASH.digest(user.as_bytes())
}

pub(crate) async fn create_user(wire: &mut Wire, user: &str) -> Result<()> {
    alter_user(wire, requests::upsert_scram_credential(user, HASH as i8, 4096, b"salt", &salted_password(user))).await
}

pub(super) async fn delete_user(wire: &mut Wire, user: &str) -> Result<()> {
    alter_user(wire, requests::delete_scram_credential(user, HASH as i8)).await
}

async fn alter_user(wire: &mut Wire, request: AlterUserScramCredentialsRequest) -> Result<()> {
    let result = wire.ask(&request, 0).await?.results.pop().context("no user")?;
    ensure!(
        result.error_code == 0,
        "AlterUserScramCredentials: error {} {:?}",
        result.error_code,
        result.error_message
    );
    Ok(())
}

/// Lets the user read the topic: by its name, a prefix or the wildcard, as `form` says.
pub(super) async fn create_acl(wire: &mut Wire, user: &str, topic: &str, form: usize) -> Result<()> {
    let (pattern, name) =
        [(Pattern::Literal, topic), (Pattern::Prefixed, &topic[..1]), (Pattern::Literal, WILDCARD)][form];
    let creation = AclCreation::default()
        .with_resource_type(ResourceType::Topic as i8)
        .with_resource_pattern_type(pattern as i8)
        .with_resource_name(text(name))
        .with_principal(text(&format!("User:{user}")))
        .with_host(text(WILDCARD))
        .with_operation(Operation::Read as i8)
        .with_permission_type(Permission::Allow as i8);
    let request = requests::create_acls([creation]);
    let result = wire.ask(&request, 3).await?.results.pop().context("no ACL")?;
    ensure!(result.error_code == 0, "CreateAcls: error {} {:?}", result.error_code, result.error_message);
    Ok(())
}

pub(super) async fn delete_acls(wire: &mut Wire, user: &str) -> Result<()> {
    let request = requests::delete_acls_of_user(user);
    let result = wire.ask(&request, 3).await?.filter_results.pop().context("no filter")?;
    ensure!(result.error_code == 0, "DeleteAcls: error {} {:?}", result.error_code, result.error_message);
    Ok(())
}

/// Returns whether the broker admits the user.
pub(crate) async fn log_in(wire: &mut Wire, user: &str) -> Result<bool> {
    let code = wire.ask(&requests::sasl_handshake("SCRAM-SHA-256"), 1).await?.error_code;
    ensure!(code == 0, "SaslHandshake: error {code}");
    let first = format!("n={user},r=simulated");
    let Some(challenge) = authenticate(wire, format!("n,,{first}")).await? else { return Ok(false) };
    let last = format!("c=biws,{}", challenge.split(',').next().context("no nonce")?);
    let client_key = HASH.hmac(&salted_password(user), b"Client Key");
    let signature = HASH.hmac(&HASH.digest(&client_key), format!("{first},{challenge},{last}").as_bytes());
    let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
    Ok(authenticate(wire, format!("{last},p={}", BASE64_STANDARD.encode(proof))).await?.is_some())
}

/// The broker's next message; `None` if it refuses the user.
async fn authenticate(wire: &mut Wire, message: String) -> Result<Option<String>> {
    let answer = wire.ask(&requests::sasl_authenticate(message), 2).await?;
    if answer.error_code == SASL_AUTHENTICATION_FAILED {
        return Ok(None);
    }
    ensure!(answer.error_code == 0, "SaslAuthenticate: error {}", answer.error_code);
    Ok(Some(String::from_utf8(answer.auth_bytes.to_vec())?))
}

/// A broker authorizes before it looks for the partition, so every other answer shows that the fetch was allowed.
pub(super) async fn may_fetch(wire: &mut Wire, topic: &str) -> Result<bool> {
    let topic = FetchTopic::default().with_topic(topic_name(topic));
    let answer = fetch(wire, topic, FetchPartition::default().with_partition_max_bytes(1), 12, 0).await?;
    Ok(answer.error_code != TOPIC_AUTHORIZATION_FAILED)
}
