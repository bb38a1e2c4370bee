//! The version and the commit of the running program.
//!
//! *Invariants*: only a program's `main` contains the commit, so that a new commit rebuilds no library.

use std::sync::{LazyLock, OnceLock};

#[doc(hidden)]
pub use commit::head;

pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

#[doc(hidden)]
pub static COMMIT: OnceLock<&str> = OnceLock::new();

/// The first statement of `main`. Builds for tests leave the commit out, so that a new commit rebuilds nothing of theirs.
#[macro_export]
macro_rules! record_commit {
    () => {
        #[cfg(not(debug_assertions))]
        $crate::version::COMMIT.get_or_init(|| $crate::version::head!());
    };
}

/// The commit that was built, abbreviated; `unknown` without git's files, and in a build for tests.
pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}

/// Version and commit, as `--version` and the log show them.
pub fn text() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| format!("{NUMBER} ({})", commit()));
    &TEXT
}
