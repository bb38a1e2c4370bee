//! What xtask and the tools that it starts share: the paths of this checkout, running cargo and other programs,
//! and installing third-party programs.
//!
//! Invariants: this package builds in seconds and without C libraries, as xtask must.

#![expect(unsafe_code, reason = "installs a seccomp filter, and probes io_uring")]

pub mod build;
pub mod command;
pub mod install;
pub mod io_uring;
pub mod workspace;
