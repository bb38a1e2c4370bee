//! Checks and replaces output files, without losing what they held before there is something new.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileTypeExt;

use anyhow::{Context, Result};

pub(super) fn cannot_write(file: &str) -> String {
    format!("cannot write {file}")
}

/// Fails if the file cannot be written. An existing file is not changed, and no new file is left behind.
pub(super) fn check(file: &str) -> Result<()> {
    let open = || File::options().append(true).create(true).open(file).map(drop);
    let checked = match fs::metadata(file) {
        // A pipe is not opened, because its reader would take the close for the end of the output.
        Ok(known) if known.file_type().is_fifo() => Ok(()),
        Ok(_) => open(),
        Err(_) => open().and_then(|()| fs::remove_file(fs::canonicalize(file)?)),
    };
    checked.with_context(|| cannot_write(file))
}

/// Whether the path is a regular file or does not exist yet, so that a second write replaces the first. In a pipe or on
/// a terminal, the second would follow the first.
pub(super) fn is_replaceable(file: &str) -> bool {
    !fs::metadata(file).is_ok_and(|known| !known.is_file())
}

/// Replaces a file's text in one step, so that a kill or a full disk leaves the earlier text. Links, devices, mount
/// points and files in read-only directories are written in place.
pub(super) fn replace(file: &str, text: &str) -> Result<()> {
    let renamed = match fs::symlink_metadata(file).ok() {
        Some(known) if !known.is_file() => Err(ErrorKind::Unsupported.into()),
        known => rename_over(file, text, known),
    };
    let written = renamed.or_else(|error| match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Err(error),
        _ => fs::write(file, text),
    });
    written.with_context(|| cannot_write(file))
}

fn rename_over(file: &str, text: &str, earlier: Option<fs::Metadata>) -> io::Result<()> {
    let draft = format!("{file}.{:08x}.tmp", rand::random::<u32>());
    let renamed = fs::write(&draft, text)
        .and_then(|()| earlier.map_or(Ok(()), |earlier| fs::set_permissions(&draft, earlier.permissions())))
        .and_then(|()| fs::rename(&draft, file));
    if renamed.is_err() {
        let _ = fs::remove_file(&draft);
    }
    renamed
}
