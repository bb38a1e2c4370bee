//! `chronik take-over users`: imports the SCRAM credentials in Kafka's metadata files.
//!
//! *Invariants*: all files are read and checked before the first change. No salt or key is printed, and they are sent
//! only to Chronik.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

use auth::credential::{Credential, ScramHash};
use auth::settings::Mechanism;
use extensions::stored_keys::StoredKeys;
use kafka_client::cluster::Cluster;
use kafka_client::{Client, check, check_allowed, text};
use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use operator::{Common, Consent, Failure, Outcome, Verdict, note};
use serde_json::json;
use takeover::users::{self, Action, Login, Users};

use super::{Names, in_kafka};
use crate::Result;
use crate::position::time_text;
use crate::terminal::{show, table};

const METADATA_FOLDER: &str = "__cluster_metadata-0";
/// Keeps a request small, and lets the audit log keep up.
const USERS_PER_REQUEST: usize = 500;

type Plan = BTreeMap<Login, Action>;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Kafka's folder __cluster_metadata-0, files from it, or the output of `kafka-dump-log.sh --cluster-metadata-decoder`
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Asks Kafka which users it has now, skips the others, and names those that the files lack
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = operator::address)]
    from: Vec<String>,
    /// A client's properties file with the settings for Kafka's TLS and SASL
    #[arg(long, value_name = "FILE", value_parser = |path: &str| kafka_client::Settings::read(path.as_ref()))]
    from_config: Option<kafka_client::Settings>,
    /// Only the users whose whole names match one of these regular expressions [default: all]
    #[arg(long, value_name = "REGEX,..", value_parser = Names::parse)]
    users: Option<Names>,
    /// Leaves these users out
    #[arg(long, value_name = "REGEX,..", value_parser = Names::parse)]
    exclude_users: Option<Names>,
    /// Also replaces the passwords that users have here already
    #[arg(long)]
    replace: bool,
    /// Only shows what would happen
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(args: &Args) -> Outcome {
    let found = read(&args.files).map_err(|why| format!("{why}\nnothing was changed"))?;
    let cluster = &mut args.common.cluster()?;
    super::check_target(&mut cluster.any)?;
    let here = cluster.persist(|cluster| list(&mut cluster.any))?;
    let of_kafka = args.list_in_kafka(cluster)?;
    let mut plan = users::plan(&found.credentials, &here, of_kafka.as_ref(), args.replace);
    plan.retain(|(user, _), _| args.selects(user));
    note(age(&found, of_kafka.is_some()));
    let due = changes(&plan).count();
    if due > 0 && !args.dry_run {
        let replaced = plan.values().filter(|action| **action == Action::Replace).count();
        let deed = format!("add {} credentials and replace {replaced}", due - replaced);
        args.consent.ask(&cluster.any, &listing(&plan, false), &deed)?;
        import(cluster, &found, &mut plan)?;
    }
    report(args, &found, &plan)?;
    Ok(Verdict::fine_if(!plan.values().any(Action::is_trouble)))
}

impl Args {
    fn list_in_kafka(&self, here: &Cluster) -> Result<Option<BTreeMap<Login, u32>>> {
        if self.from.is_empty() && self.from_config.is_none() {
            return Ok(None);
        }
        let mut kafka = super::connect_to_kafka(&self.from, self.from_config.as_ref(), here)?;
        kafka.persist(|kafka| list(&mut kafka.any)).map(Some).map_err(in_kafka)
    }

    fn selects(&self, user: &str) -> bool {
        self.users.as_ref().is_none_or(|it| it.contains(user))
            && !self.exclude_users.as_ref().is_some_and(|it| it.contains(user))
    }
}

fn read(paths: &[PathBuf]) -> Result<Users, String> {
    let mut parts = Vec::new();
    for path in paths {
        for file in files_in(path).map_err(|error| format!("{}: {error}", path.display()))? {
            let name = file.display().to_string();
            let opened = File::open(&file).map_err(users::Error::from);
            let read = opened.and_then(|file| users::read(&name, BufReader::new(file)));
            parts.extend(read.map_err(|error| format!("{name}: {error}"))?);
        }
    }
    users::replay(parts).map_err(|error| error.to_string())
}

/// A path stands for itself, or for the files that count in a metadata folder or in the data directory around it.
fn files_in(path: &Path) -> io::Result<Vec<PathBuf>> {
    let Some(folder) = [path.join(METADATA_FOLDER), path.to_owned()].into_iter().find(|it| it.is_dir()) else {
        return Ok(vec![path.to_owned()]);
    };
    let names = fs::read_dir(&folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    match &users::needed(&names.collect::<io::Result<Vec<_>>>()?)[..] {
        [] => Err(io::Error::other(format!("has no snapshot or segment; give Kafka's folder {METADATA_FOLDER}"))),
        needed => Ok(needed.iter().map(|name| folder.join(name)).collect()),
    }
}

/// The iterations of each credential.
fn list(broker: &mut Client) -> Result<BTreeMap<Login, u32>> {
    let of_user = |(user, credentials): (String, Vec<(ScramHash, i32)>)| {
        credentials.into_iter().map(move |(hash, iterations)| ((user.clone(), hash), iterations as u32))
    };
    Ok(crate::user::list(broker)?.into_iter().flat_map(of_user).collect())
}

fn age(found: &Users, is_compared: bool) -> String {
    let time = time_text(found.time_ms);
    let risk = if is_compared { "old passwords" } else { "old passwords and deleted users" };
    match found.has_log {
        true => format!("The files have Kafka's users as of {time}."),
        false => format!(
            "Warning: this is only a snapshot, of {time}. It lacks all later changes, so it may bring back {risk}. \
             Give the whole folder {METADATA_FOLDER} to get those too."
        ),
    }
}

fn changes(plan: &Plan) -> impl Iterator<Item = &Login> {
    plan.iter().filter(|(_, action)| matches!(action, Action::Import | Action::Replace)).map(|(login, _)| login)
}

/// Enters the brokers' refusals into the plan.
fn import(cluster: &mut Cluster, found: &Users, plan: &mut Plan) -> Result<()> {
    // A request may name a user only once.
    for hash in ScramHash::ALL {
        let due = changes(plan).filter(|login| login.1 == hash);
        let upsertions = Vec::from_iter(due.map(|login| upsertion(login, &found.credentials[login])));
        for upsertions in upsertions.chunks(USERS_PER_REQUEST) {
            let request = AlterUserScramCredentialsRequest::default().with_upsertions(upsertions.to_vec());
            let refusals = cluster.persist(|cluster| send(&mut cluster.any, &request))?;
            plan.extend(refusals.into_iter().map(|(user, why)| ((user, hash), Action::Refused(why))));
        }
    }
    cluster.await_spread(|broker| list(broker).map(|here| changes(plan).all(|login| here.contains_key(login))));
    Ok(())
}

fn upsertion((user, hash): &Login, credential: &Credential) -> ScramCredentialUpsertion {
    let Credential { salt, iterations, stored_key, server_key } = credential;
    let fields = StoredKeys { iterations: *iterations, salt, stored_key, server_key }.to_fields();
    let upsertion = ScramCredentialUpsertion::default().with_name(text(user)).with_mechanism(*hash as i8);
    upsertion.with_unknown_tagged_fields(fields)
}

/// Returns the users that were refused for good, each with the reason.
fn send(broker: &mut Client, request: &AlterUserScramCredentialsRequest) -> Result<Vec<(String, String)>> {
    let (what, mut refusals) = ("cannot import the users", Vec::new());
    for result in broker.call(request)?.results {
        check_allowed(what, result.error_code)?;
        match check(what, result.error_code, result.error_message.as_ref()) {
            Err(Failure::Final(why)) => {
                refusals.push((result.user.to_string(), result.error_message.map_or(why, |it| it.to_string())));
            }
            outcome => outcome?,
        }
    }
    Ok(refusals)
}

/// The word for scripts, and the words for people.
fn explain(action: &Action, is_done: bool) -> (&'static str, String) {
    let (word, text) = match action {
        Action::Import => ("import", if is_done { "imported" } else { "to be imported" }),
        Action::Replace => ("replace", if is_done { "replaced" } else { "to be replaced" }),
        Action::Keep => ("keep", "kept: exists here already; --replace takes Kafka's password"),
        Action::OnlyHere => ("only-here", "kept: exists only here"),
        Action::Deleted => ("deleted", "skipped: Kafka has deleted it since"),
        Action::Changed => ("changed", "NOT imported: Kafka has changed it since; give newer files"),
        Action::Missing => ("missing", "NOT imported: Kafka has it, but the files do not; give newer files"),
        Action::Refused(why) => return ("refused", format!("NOT imported: {why}")),
    };
    (word, text.to_owned())
}

fn listing(plan: &Plan, is_done: bool) -> String {
    let row = |((user, hash), action): (&Login, &Action)| {
        [user.clone(), Mechanism::Scram(*hash).name().to_owned(), explain(action, is_done).1]
    };
    table(["USER", "MECHANISM", "CREDENTIAL"], plan.iter().map(row))
}

fn report(args: &Args, found: &Users, plan: &Plan) -> Outcome {
    let entries = plan.iter().map(|((user, hash), action)| {
        let (word, text) = explain(action, !args.dry_run);
        json!({"user": user, "mechanism": Mechanism::Scram(*hash).name(), "action": word, "message": text})
    });
    let json = json!({
        "as_of": time_text(found.time_ms),
        "snapshot_only": !found.has_log,
        "dry_run": args.dry_run,
        "credentials": Vec::from_iter(entries),
    });
    let rows = if plan.is_empty() { String::new() } else { listing(plan, !args.dry_run) };
    let (verb, all) = (if args.dry_run { "would import" } else { "imported" }, found.credentials.len());
    show(&args.common, json, format!("{rows}{verb} {} of the {all} credentials in the files", changes(plan).count()))
}
