//! `chronik convert`: turns Kafka's `server.properties` into a settings file.
//!
//! Map: `properties` reads the file. `listeners`, `security`, `quorum` and `directories` take the properties that they translate,
//! and `settings` takes the rest, by its tables. All write into a `draft`, which `report` prints.
//! *Invariants*: every property is carried over or listed as dropped. The broker accepts the result, or the result has
//! gaps, and no broker starts until the operator has filled them in. The value of a dropped property is never printed.
//! Passwords and keys go only into the settings, and not to a terminal.

mod directories;
mod draft;
mod kerberos;
mod listeners;
mod properties;
mod quorum;
mod report;
mod security;
mod settings;

use std::fs::{File, Permissions};
use std::io::{IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use crate::{Failure, Outcome, Verdict, note};
use draft::Draft;
use listeners::Listeners;
use properties::Properties;

/// Real files have a few KiB. The bound ends the reading of a device or a segment that was named by mistake.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The settings of one Kafka broker, with KRaft or ZooKeeper
    #[arg(value_name = "server.properties")]
    file: PathBuf,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let failure = |why: String| Failure::Final(format!("{}: {why}", args.file.display()));
    let mut bytes = Vec::new();
    let read = File::open(&args.file).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| failure(error.to_string()))? as u64 > FILE_BYTES_MAX {
        return Err(failure("it is larger than 1 MiB; name a broker's server.properties".into()));
    }
    let mut draft = convert(&bytes).map_err(failure)?;
    let mut stdout = std::io::stdout();
    if stdout.is_terminal() {
        draft.hide_secrets();
    } else if draft.has_secrets() {
        // The note about the file's readers stands in if this fails.
        let _ = stdout.as_fd().try_clone_to_owned().and_then(|it| keep_from_others(&it.into()));
    }
    let written = stdout.write_all(report::file(&draft).as_bytes()).and_then(|()| stdout.flush());
    written.map_err(|error| Failure::Final(format!("cannot write the settings: {error}")))?;
    report::summary(&draft).lines().for_each(note);
    Ok(Verdict::fine_if(draft.is_complete()))
}

/// The shell has made the file, usually for all to read.
fn keep_from_others(output: &File) -> std::io::Result<()> {
    match output.metadata()? {
        file if file.is_file() => output.set_permissions(Permissions::from_mode(file.permissions().mode() & !0o007)),
        _ => Ok(()),
    }
}

fn convert(bytes: &[u8]) -> Result<Draft, String> {
    let mut draft = Draft::default();
    let mut properties = Properties::read(bytes, &mut draft)?;
    if !properties.iter().any(|property| settings::is_kafkas(&property.name)) {
        return Err("it has no setting of a Kafka broker; name a broker's server.properties".into());
    }
    let listeners = Listeners::convert(&mut properties, &mut draft);
    security::convert(&mut properties, &listeners, &mut draft);
    quorum::convert(&mut properties, &listeners, &mut draft);
    security::protect_peers(&listeners, &mut draft);
    directories::convert(&mut properties, &mut draft);
    settings::convert(properties, &mut draft);
    draft.validate();
    Ok(draft)
}

#[cfg(test)]
mod tests;
