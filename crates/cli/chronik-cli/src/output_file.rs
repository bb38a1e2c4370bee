//! Writes the result of a long-running command, such as a flame graph or a bug report, to a file.
//!
//! *Invariants*: a path that cannot be written is reported before the command begins its work. An existing file is
//! replaced only when the new one is complete.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

pub(crate) const PUBLIC_FILE_MODE: u32 = 0o666;
pub(crate) const PRIVATE_FILE_MODE: u32 = 0o600;

/// Returns the file name `STEM-DATE-TIME.EXTENSION`, so that a run does not overwrite the output of an earlier one.
pub(crate) fn timestamped_name(stem: &str, extension: &str) -> PathBuf {
    format!("{stem}-{}.{extension}", chrono::Utc::now().format("%Y%m%d-%H%M%S")).into()
}

pub(crate) struct OutputFile {
    path: PathBuf,
    mode: u32,
}

impl OutputFile {
    pub(crate) fn new(path: PathBuf, mode: u32) -> Result<OutputFile, String> {
        let file = OutputFile { path, mode };
        file.create_temporary_file().map_err(|error| file.explain_error(&error))?;
        Ok(file)
    }

    pub(crate) fn display_path(&self) -> String {
        self.path.display().to_string()
    }

    pub(crate) fn write(&self, mut content: impl Read) -> Result<(), String> {
        let written = self.create_temporary_file().and_then(|draft| match draft {
            Some(mut draft) => {
                io::copy(&mut content, &mut draft)?;
                draft.persist(&self.path).map(drop).map_err(io::Error::from)
            }
            None => io::copy(&mut content, &mut File::create(&self.path)?).map(drop),
        });
        written.map_err(|error| self.explain_error(&error))
    }

    /// Creates the temporary file that is later renamed to the output path. Returns `None` if that path is a link, a
    /// pipe or a device, such as `/dev/stdout`, which a rename would destroy.
    fn create_temporary_file(&self) -> io::Result<Option<NamedTempFile>> {
        if self.path.is_dir() || self.display_path().ends_with('/') {
            return Err(ErrorKind::IsADirectory.into());
        }
        if fs::symlink_metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return Ok(None);
        }
        let folder = self.path.parent().unwrap_or(Path::new("."));
        tempfile::Builder::new().permissions(Permissions::from_mode(self.mode)).tempfile_in(folder).map(Some)
    }

    /// Returns the error message for the user. The text of `error` is not used, because it names the temporary file
    /// instead of the output file.
    fn explain_error(&self, error: &io::Error) -> String {
        match error.kind() {
            ErrorKind::NotFound => format!("cannot write {}: its folder does not exist", self.display_path()),
            kind => format!("cannot write {}: {kind}", self.display_path()),
        }
    }
}
