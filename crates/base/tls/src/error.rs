//! Errors that name the setting, the file, what it holds and the remedy. None contains a password or part of a key.

use std::path::Path;

use auth::misplaced::shown;
use auth::settings::File;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KeyError(pub(crate) String);

/// Where keys or certificates come from: a file, or the value of a setting.
#[derive(Clone, Debug)]
pub(crate) struct Origin<'a> {
    setting: String,
    path: Option<&'a Path>,
}

impl<'a> Origin<'a> {
    pub(crate) fn file(file: &'a File) -> Origin<'a> {
        Origin { setting: file.setting.clone(), path: Some(&file.path) }
    }

    pub(crate) fn inline(setting: String) -> Origin<'a> {
        Origin { setting, path: None }
    }

    pub(crate) fn name(&self) -> String {
        self.path.map_or_else(|| self.setting.clone(), |path| format!("{} ({})", shown(path), self.setting))
    }

    /// `problem` continues a sentence about the file. `{file}` in it becomes the path, quoted for a shell.
    pub(crate) fn error(&self, problem: impl AsRef<str>) -> KeyError {
        let (subject, argument) = match self.path.map(shown) {
            Some(path) if path.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it)) => {
                (path.to_string(), path.to_string())
            }
            Some(path) => (path.to_string(), format!("'{}'", path.replace('\'', r"'\''"))),
            None => ("the value".to_owned(), "FILE".to_owned()),
        };
        KeyError(format!("{}: {subject} {}", self.setting, problem.as_ref().replace("{file}", &argument)))
    }
}
