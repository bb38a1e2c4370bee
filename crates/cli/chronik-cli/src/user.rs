//! `chronik user`: the SCRAM credentials in the cluster's metadata.
//!
//! *Invariants*: a password is never on a command line, and only its salted hash leaves this process. A new password
//! replaces the old one for every mechanism.

use std::collections::BTreeMap;

use auth::credential::ScramHash;
use auth::settings::Mechanism;
use kafka_client::cluster::{Cluster, only};
use kafka_client::{Client, check, requests};
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use operator::{Common, Consent, Outcome};
use serde_json::json;

use crate::Result;
use crate::terminal::{self, done, show, table};

/// Kafka's default.
const ITERATIONS: i32 = 4096;

/// The hash function and the iterations of each credential of a user.
type Credentials = Vec<(ScramHash, i32)>;

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Lists the users, except those in a broker's users file
    List(Common),
    /// Creates a user; it asks for the password, or reads it from standard input
    Create {
        /// The user
        name: String,
        /// Only for SCRAM-SHA-256 or SCRAM-SHA-512 [default: both]
        #[arg(long, value_parser = mechanism)]
        mechanism: Option<ScramHash>,
        #[command(flatten)]
        common: Common,
    },
    /// Changes a user's password; it asks for the new one, or reads it from standard input
    Password {
        /// The user
        name: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        common: Common,
    },
    /// Deletes a user's passwords, but not the user's ACLs and quotas
    Delete {
        /// The user
        name: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        common: Common,
    },
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::List(common) => {
                let users = list(&mut common.client())?;
                let json =
                    Vec::from_iter(users.iter().map(|(name, it)| json!({"name": name, "mechanisms": names(it)})));
                show(&common, json!({"users": json}), listing(&users))
            }
            Task::Create { name, mechanism, common } => {
                let cluster = &mut common.cluster()?;
                if list(&mut cluster.any)?.contains_key(&name) {
                    return Err(
                        format!("user {name} exists already; `chronik user password` changes the password").into()
                    );
                }
                let hashes = ScramHash::ALL.into_iter().filter(|hash| mechanism.is_none_or(|it| it == *hash));
                let credentials = Vec::from_iter(hashes.map(|hash| (hash, ITERATIONS)));
                set_password(cluster, &name, credentials.clone())?;
                cluster.await_spread(|broker| Ok(list(broker)?.get(&name) == Some(&credentials)));
                done(&common, json!({"created": name}), format!("created user {name}"))
            }
            Task::Password { name, consent, common } => {
                let cluster = &mut common.cluster()?;
                let credentials = find(cluster, &name)?;
                consent.ask_on_terminal(
                    &cluster.any,
                    "",
                    &format!("lock out clients that log in as {name} with the old password"),
                )?;
                set_password(cluster, &name, credentials)?;
                done(&common, json!({"changed": name}), format!("changed the password of {name}"))
            }
            Task::Delete { name, consent, common } => {
                let cluster = &mut common.cluster()?;
                let credentials = find(cluster, &name)?;
                consent.ask(&cluster.any, &listing([(&name, &credentials)]), "delete this user")?;
                for (hash, _) in credentials {
                    alter(cluster, hash, &requests::delete_scram_credential(&name, hash as i8))?;
                }
                let sentence = format!("deleted user {name}; `chronik acl delete --user {name}` deletes the ACLs");
                done(&common, json!({"deleted": name}), sentence)
            }
        }
    }
}

pub(crate) fn list(broker: &mut Client) -> Result<BTreeMap<String, Credentials>> {
    // An empty list means all users, as null does. But Kafka never answers if it denies a request with null.
    let listed = broker.call(&DescribeUserScramCredentialsRequest::default().with_users(Some(Vec::new())))?;
    check("cannot list the users", listed.error_code, listed.error_message.as_ref())?;
    let users = listed.results.iter().map(|user| {
        let of = |hash: ScramHash| {
            Some((hash, user.credential_infos.iter().find(|it| it.mechanism == hash as i8)?.iterations))
        };
        (user.user.to_string(), ScramHash::ALL.into_iter().filter_map(of).collect())
    });
    Ok(users.collect())
}

fn find(cluster: &mut Cluster, name: &str) -> Result<Credentials> {
    let why = || format!("there is no user {name}, unless in the brokers' users file; see `chronik user list`").into();
    list(&mut cluster.any)?.remove(name).ok_or_else(why)
}

/// Kafka refuses a request that names a user twice.
fn set_password(cluster: &mut Cluster, name: &str, credentials: Credentials) -> Result<()> {
    let password = terminal::password(name, true)?;
    credentials.into_iter().try_for_each(|(hash, iterations)| {
        let salt = uuid::Uuid::new_v4().into_bytes();
        let salted = hash.salt_password(password.expose().as_bytes(), &salt, iterations as u32);
        alter(cluster, hash, &requests::upsert_scram_credential(name, hash as i8, iterations, &salt, &salted))
    })
}

fn alter(cluster: &mut Cluster, hash: ScramHash, request: &AlterUserScramCredentialsRequest) -> Result<()> {
    cluster.persist(|cluster| {
        let result = only(cluster.any.call(request)?.results)?;
        check(
            &format!("cannot change the user for {}", Mechanism::Scram(hash).name()),
            result.error_code,
            result.error_message.as_ref(),
        )
    })
}

fn listing<'a>(users: impl IntoIterator<Item = (&'a String, &'a Credentials)>) -> String {
    table(["USER", "MECHANISMS"], users.into_iter().map(|(name, it)| [name.clone(), names(it).join(",")]))
}

fn names(credentials: &Credentials) -> Vec<&'static str> {
    credentials.iter().map(|(hash, _)| Mechanism::Scram(*hash).name()).collect()
}

fn mechanism(name: &str) -> Result<ScramHash, &'static str> {
    match Mechanism::named(&name.to_uppercase()) {
        Some(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err("give SCRAM-SHA-256 or SCRAM-SHA-512"),
    }
}
