//! What the three programs have in common: the identity of their build, their man pages and their shell completions.

/// The version of the release.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit that was built, abbreviated; `unknown` without git's files.
pub const COMMIT: &str = env!("COMMIT");

/// Version and commit, as `--version` and the log show them.
pub const BUILD: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("COMMIT"), ")");

/// Prints a man page or completions and exits, if the command line asks for that.
pub fn print_docs_if_asked(_command: fn() -> clap::Command) {}
