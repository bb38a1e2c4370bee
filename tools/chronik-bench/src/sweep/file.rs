//! Checks and replaces output files, without losing what they held before there is something new.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileTypeExt;

use anyhow::{Context, Result};

pub(super) fn cannot_write_message(file: &str) -> String {
    format!("cannot write {file}")
}

/// Fails if the file cannot be written. An existing file is not changed, and no new file is left behind.
pub(super) fn check_writable(file: &str) -> Result<()> {
    let open = || File::options().append(true).create(true).open(file).map(drop);
    let checked = match fs::metadata(file) {
        // A named pipe is not opened for this check, because closing it again would signal the end of the output to its
        // reader.
        Ok(known) if known.file_type().is_fifo() => Ok(()),
        Ok(_) => open(),
        Err(_) => open().and_then(|()| fs::remove_file(fs::canonicalize(file)?)),
    };
    checked.with_context(|| cannot_write_message(file))
}

/// Whether writing to the path again would replace what was written before. That is true for a regular file and for a
/// path that does not exist yet. A pipe or a terminal would instead get both texts, one after the other.
pub(super) fn is_overwritable(file: &str) -> bool {
    !fs::metadata(file).is_ok_and(|known| !known.is_file())
}

/// Replaces a file's text in one step, so that a kill or a full disk leaves the earlier text. Links, devices, mount
/// points and files in read-only directories are written in place.
pub(super) fn replace(file: &str, text: &str) -> Result<()> {
    let renamed = match fs::symlink_metadata(file).ok() {
        Some(known) if !known.is_file() => Err(ErrorKind::Unsupported.into()),
        known => replace_by_rename(file, text, known),
    };
    let written = renamed.or_else(|error| match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Err(error),
        _ => fs::write(file, text),
    });
    written.with_context(|| cannot_write_message(file))
}

fn replace_by_rename(file: &str, text: &str, old_metadata: Option<fs::Metadata>) -> io::Result<()> {
    let draft = format!("{file}.{:08x}.tmp", rand::random::<u32>());
    let renamed = fs::write(&draft, text)
        .and_then(|()| old_metadata.map_or(Ok(()), |old| fs::set_permissions(&draft, old.permissions())))
        .and_then(|()| fs::rename(&draft, file));
    if renamed.is_err() {
        let _ = fs::remove_file(&draft);
    }
    renamed
}
