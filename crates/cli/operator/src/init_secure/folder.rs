//! The folder that `init-secure` writes to. Nothing here replaces a file.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub(super) const PRIVATE: u32 = 0o600;
pub(super) const PUBLIC: u32 = 0o644;

pub(super) struct Folder {
    /// As the user wrote it.
    root: PathBuf,
    absolute: PathBuf,
    /// The names of the files that this run has made.
    pub(super) created: Vec<String>,
}

impl Folder {
    pub(super) fn at(root: &Path) -> Result<Folder, String> {
        let absolute = std::path::absolute(root).map_err(|error| format!("{}: {error}", root.display()))?;
        // The path becomes part of settings files and commands.
        if absolute.to_str().is_none_or(|text| text.contains(char::is_control)) {
            return Err(format!("{absolute:?} has a control character or is not UTF-8; name another folder"));
        }
        if root.exists() && !root.is_dir() {
            return Err(format!("{} is a file; name a folder", root.display()));
        }
        Ok(Folder { root: root.to_owned(), absolute, created: Vec::new() })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub(super) fn absolute(&self, name: &str) -> PathBuf {
        self.absolute.join(name)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.path(name).symlink_metadata().is_ok()
    }

    pub(super) fn read(&self, name: &str) -> Result<Option<String>, String> {
        match fs::read_to_string(self.path(name)) {
            Ok(text) => Ok(Some(text.trim_start_matches('\u{feff}').to_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("cannot read {}: {error}", self.path(name).display())),
        }
    }

    /// Does nothing if `name` exists.
    pub(super) fn copy(&mut self, original: &str, name: &str, mode: u32) -> Result<(), String> {
        if self.has(name) {
            return Ok(());
        }
        let path = self.path(original);
        self.create(name, mode, &fs::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))?)
    }

    /// Does nothing if the file exists.
    pub(super) fn create(&mut self, name: &str, mode: u32, text: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), String> {
        if self.has(name) {
            return Ok(());
        }
        let mut file = self.open(name, OpenOptions::new().write(true).create_new(true).mode(mode))?;
        if let Err(error) = file.write_all(text.as_ref()).and_then(|()| file.sync_all()) {
            // The next run would keep half a file.
            let _ = fs::remove_file(self.path(name));
            return Err(self.failure(name, &error));
        }
        self.created.push(name.to_owned());
        Ok(())
    }

    /// Adds whole lines, also if an editor has left the last one open.
    pub(super) fn append(&self, name: &str, lines: &str) -> Result<(), String> {
        let is_open = !lines.is_empty() && self.read(name)?.is_some_and(|text| !text.ends_with('\n'));
        let mut file = self.open(name, OpenOptions::new().append(true).create(true).mode(PUBLIC))?;
        let text = if is_open { format!("\n{lines}") } else { lines.to_owned() };
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(|error| self.failure(name, &error))
    }

    fn open(&self, name: &str, options: &OpenOptions) -> Result<fs::File, String> {
        let path = self.absolute(name);
        let parent = DirBuilder::new().recursive(true).mode(0o700).create(path.parent().expect("it has a name"));
        parent.and_then(|()| options.open(&path)).map_err(|error| self.failure(name, &error))
    }

    fn failure(&self, name: &str, error: &io::Error) -> String {
        format!("cannot write {}: {error}", self.path(name).display())
    }
}
