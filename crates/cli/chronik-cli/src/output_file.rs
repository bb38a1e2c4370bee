//! The file that a command writes after long work.
//!
//! *Invariants*: a wrong path is reported before the work. An earlier file stays until the new one is whole.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

pub(crate) const PUBLIC: u32 = 0o666;
pub(crate) const PRIVATE: u32 = 0o600;

/// A default name that differs from those of earlier runs.
pub(crate) fn dated(stem: &str, extension: &str) -> PathBuf {
    format!("{stem}-{}.{extension}", chrono::Utc::now().format("%Y%m%d-%H%M%S")).into()
}

pub(crate) struct OutputFile {
    path: PathBuf,
    mode: u32,
}

impl OutputFile {
    pub(crate) fn new(path: PathBuf, mode: u32) -> Result<OutputFile, String> {
        let file = OutputFile { path, mode };
        file.draft().map_err(|error| file.explain(&error))?;
        Ok(file)
    }

    pub(crate) fn name(&self) -> String {
        self.path.display().to_string()
    }

    pub(crate) fn write(&self, mut content: impl Read) -> Result<(), String> {
        let written = self.draft().and_then(|draft| match draft {
            Some(mut draft) => {
                io::copy(&mut content, &mut draft)?;
                draft.persist(&self.path).map(drop).map_err(io::Error::from)
            }
            None => io::copy(&mut content, &mut File::create(&self.path)?).map(drop),
        });
        written.map_err(|error| self.explain(&error))
    }

    /// `None`: the path is a link, a pipe or a device, such as `/dev/stdout`, which a rename would destroy.
    fn draft(&self) -> io::Result<Option<NamedTempFile>> {
        if self.path.is_dir() || self.name().ends_with('/') {
            return Err(ErrorKind::IsADirectory.into());
        }
        if fs::symlink_metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return Ok(None);
        }
        let folder = self.path.parent().unwrap_or(Path::new("."));
        tempfile::Builder::new().permissions(Permissions::from_mode(self.mode)).tempfile_in(folder).map(Some)
    }

    /// The error's own text would name the draft.
    fn explain(&self, error: &io::Error) -> String {
        match error.kind() {
            ErrorKind::NotFound => format!("cannot write {}: its folder does not exist", self.name()),
            kind => format!("cannot write {}: {kind}", self.name()),
        }
    }
}
