//! The error of opening a replica. It tells a shortage, which is retried, from damage and from a failed disk.

use std::path::{Path, PathBuf};

use storage::data_dir::DataDirError;
use storage::disk::{DiskError, DiskErrorReason};
use storage::log::OpenError;

/// Why a replica could not be opened, made the leader or truncated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotOpened {
    /// Space, or another resource, has run out. The operation will be retried.
    #[error("no space left")]
    NoSpace,
    /// Recovery has found damage in the file `path`. The log is opened again once that is repaired.
    #[error("{reason}")]
    Damaged { path: PathBuf, reason: String },
    #[error("{0}")]
    Failed(String),
}

impl NotOpened {
    pub(crate) fn without_directory(path: &Path) -> NotOpened {
        NotOpened::Failed(format!("its data directory {} has failed or is gone", path.display()))
    }
}

impl From<DiskError> for NotOpened {
    fn from(error: DiskError) -> NotOpened {
        match error.reason {
            DiskErrorReason::NoSpace | DiskErrorReason::Exhausted(_) => NotOpened::NoSpace,
            DiskErrorReason::NotFound | DiskErrorReason::Io(_) => NotOpened::Failed(error.to_string()),
        }
    }
}

impl From<DataDirError> for NotOpened {
    fn from(error: DataDirError) -> NotOpened {
        match error {
            DataDirError::Disk(error) => error.into(),
            error => NotOpened::Failed(error.to_string()),
        }
    }
}

impl From<OpenError> for NotOpened {
    fn from(error: OpenError) -> NotOpened {
        match error {
            OpenError::Disk(error) => error.into(),
            OpenError::Corrupt { ref path, .. } => NotOpened::Damaged { path: path.clone(), reason: error.to_string() },
        }
    }
}
