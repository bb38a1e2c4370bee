//! `chronik profile`: saves profiles, and says which one is current.
//!
//! *Invariants*: only the owner can read a profile. A current profile that cannot be read is an error, and never a
//! reason to talk to another cluster.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use kafka_client::profiles;
use kafka_client::{Client, Credentials, Failure};
use operator::table::or_dash;
use operator::{Common, Outcome, note};
use serde_json::json;

use crate::Result;
use crate::terminal::{self, done, say, table};

const VARIABLE: &str = "CHRONIK_PROFILE";
const CURRENT: &str = "current";
/// The profile of a running `chronik dev`.
pub(crate) const DEV: &str = "dev";

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Saves the connection that the flags describe in ~/.config/chronik; it becomes current if none is
    Save {
        /// The profile
        name: String,
        /// Logs in as this user instead; it asks for the password, or reads it from standard input
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
        /// Replaces a profile of this name
        #[arg(long)]
        replace: bool,
        /// Saves a login without trying it
        #[arg(long)]
        no_check: bool,
        #[command(flatten)]
        common: Box<Common>,
    },
    /// Makes a profile the current one
    Use {
        /// The profile
        name: String,
    },
    /// Lists the profiles, and marks the current one
    List {
        /// Prints the result as JSON
        #[arg(long = "json")]
        as_json: bool,
    },
    /// Deletes a profile
    Delete {
        /// The profile
        name: String,
    },
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::Save { name, user, replace, no_check, common } => {
                let path = profiles::path(&name)?;
                if name == DEV {
                    return Err("`chronik dev` uses this name: choose another".to_owned().into());
                }
                if path.exists() && !replace {
                    return Err(format!("profile {name} exists already: add --replace").into());
                }
                let password = user.as_deref().map(|user| terminal::password(user, false)).transpose()?;
                let (addresses, login) = (common.addresses(), user.as_deref().zip(password.as_ref()));
                let saved = common.settings().as_saved(&addresses, login).map_err(|error| error.to_string())?;
                if !no_check && saved.credentials().is_some() {
                    try_login(Client::new(addresses.clone(), common.client().timeout(), saved))?;
                }
                write(&path, common.settings().to_properties(&addresses, login).expose())?;
                if current()?.is_none() {
                    choose(Some(&name))?;
                }
                let is_current = current()?.as_ref() == Some(&name);
                let hint = if is_current {
                    "it is the current one".to_owned()
                } else {
                    format!("choose it with --profile {name}")
                };
                let sentence = format!("saved profile {name} for {}; {hint}", common.addresses().join(","));
                done(&common, json!({"name": name, "path": path.to_string_lossy(), "current": is_current}), sentence)
            }
            Task::Use { name } => {
                profiles::read(&name)?;
                // That profile goes when its cluster stops, and is current whenever no other is.
                choose(Some(&*name).filter(|name| *name != DEV))?;
                match current()?.filter(|current| *current != name) {
                    Some(other) => Err(format!("{VARIABLE} still chooses profile {other}: unset it").into()),
                    None => say(format!("profile {name} is the current one")),
                }
            }
            Task::List { as_json } => list(as_json),
            Task::Delete { name } => {
                let path = profiles::path(&name)?;
                fs::remove_file(&path).map_err(at(&path))?;
                if chosen()?.as_ref() == Some(&name) {
                    choose(None)?;
                }
                say(format!("deleted profile {name}"))
            }
        }
    }
}

/// A script only gets a warning, because it may create the user afterwards. The cluster may not run yet either.
fn try_login(mut client: Client) -> Result<()> {
    match client.open() {
        Ok(()) => {}
        Err(Failure::Final(why)) if io::stdin().is_terminal() => {
            return Err(format!("{why}\nnothing was saved; --no-check saves the profile as it is").into());
        }
        Err(Failure::Final(why)) => note(format_args!("warning: this profile does not work: {why}")),
        Err(Failure::Transient(why)) => note(format_args!("the login could not be tried: {why}")),
    }
    Ok(())
}

/// The current profile, unless the command line names another cluster: a password never goes there unasked.
pub(crate) fn implied_by(matches: &clap::ArgMatches) -> Result<Option<String>> {
    if let Some((_, inner)) = matches.subcommand() {
        return implied_by(inner);
    }
    let has = |flag: &str| matches.ids().any(|id| id == flag);
    // Every command that connects has a timeout.
    if !has("timeout") || has("profile") || has("command_config") {
        return Ok(None);
    }
    let Some(name) = current()? else { return Ok(None) };
    let applies = match (profiles::read(&name), matches.get_many::<String>("bootstrap_server")) {
        (profile, Some(mut given)) => {
            profile.is_ok_and(|it| given.all(|address| it.bootstrap_servers().contains(address)))
        }
        (profile, None) => profile.map(|_| true)?,
    };
    Ok(applies.then_some(name))
}

/// The profile of a command that names no cluster.
pub(crate) fn current() -> Result<Option<String>> {
    match std::env::var_os(VARIABLE).filter(|name| !name.is_empty()) {
        Some(name) => Ok(Some(name.to_string_lossy().into_owned())),
        None => Ok(chosen()?.or_else(|| is_dev_running().then(|| DEV.to_owned()))),
    }
}

fn chosen() -> Result<Option<String>> {
    let Some(path) = profiles::folder().ok().map(|it| it.join(CURRENT)).filter(|it| it.exists()) else {
        return Ok(None);
    };
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    Ok(Some(text.trim_start_matches('\u{feff}').trim().to_owned()).filter(|name| !name.is_empty()))
}

fn choose(name: Option<&str>) -> Result<()> {
    write(&profiles::folder()?.join(CURRENT), name.unwrap_or_default())
}

fn list(as_json: bool) -> Outcome {
    let (folder, current) = (profiles::folder()?, current()?);
    let files = match fs::read_dir(&folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        files => files.map_err(at(&folder))?.flatten().map(|it| it.file_name()).collect(),
    };
    let (mut json, mut rows) = (Vec::new(), Vec::new());
    for name in
        std::collections::BTreeSet::from_iter(files.iter().filter_map(|it| it.to_str()?.strip_suffix(profiles::SUFFIX)))
    {
        let Ok(settings) = profiles::read(name).map_err(note) else { continue };
        let (brokers, protocol, is_current) =
            (settings.bootstrap_servers(), settings.protocol(), current.as_deref() == Some(name));
        let user = match settings.credentials() {
            Some(Credentials::Plain { user, .. } | Credentials::Scram { user, .. }) => Some(user),
            Some(Credentials::Kerberos(initiator)) => initiator.principal.as_ref(),
            Some(Credentials::Bearer(_)) | None => None,
        };
        json.push(json!({"name": name, "current": is_current, "brokers": brokers, "protocol": protocol, "user": user}));
        rows.push([
            format!("{name}{}", if is_current { " *" } else { "" }),
            protocol.to_owned(),
            or_dash(user),
            brokers.join(","),
        ]);
    }
    if as_json {
        say(format!("{:#}", json!({"profiles": json})))
    } else {
        say(table(["PROFILE", "PROTOCOL", "USER", "BROKERS"], rows))
    }
}

/// The profile [`DEV`]. It is a link to a file that is locked while the cluster runs, so a leftover does not count.
pub(crate) struct DevProfile {
    link: PathBuf,
    _lock: File,
}

impl DevProfile {
    /// `None`: the name is taken, or the folder cannot be written.
    pub(crate) fn offer(properties: &Path) -> Option<DevProfile> {
        let (link, lock) = (profiles::path(DEV).ok()?, File::open(properties).ok()?);
        lock.lock().ok()?;
        if link.is_symlink() && !is_dev_running() {
            fs::remove_file(&link).ok()?;
        }
        create_folder().ok()?;
        std::os::unix::fs::symlink(properties, &link).ok()?;
        Some(DevProfile { link, _lock: lock })
    }
}

impl Drop for DevProfile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.link);
    }
}

fn is_dev_running() -> bool {
    profiles::path(DEV).is_ok_and(|path| File::open(path).is_ok_and(|file| file.try_lock_shared().is_err()))
}

fn create_folder() -> Result<PathBuf> {
    let folder = profiles::folder()?;
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).map_err(at(&folder))?;
    Ok(folder)
}

/// Replaces the file at once. A temporary file is private from the start.
fn write(path: &Path, text: &str) -> Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(create_folder()?).map_err(at(path))?;
    file.write_all(text.as_bytes()).and_then(|()| file.as_file().sync_all()).map_err(at(path))?;
    Ok(file.persist(path).map(drop).map_err(|it| at(path)(it.error))?)
}

/// Puts the path into an error.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
