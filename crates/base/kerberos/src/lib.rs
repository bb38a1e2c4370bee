//! Kerberos through the system's GSSAPI library: an [`Acceptor`] for the broker, and an [`Initiator`] for our clients.
//!
//! *Which core*: never an executor, because the library blocks on files, and a client's login also waits for the KDC.
//! *Invariants*: the library is loaded at its first use, so the programs build and run without it. No error message
//! contains a key or a token.
//! *Not here*: the broker's SASL messages, and the rules that turn a principal into a user (`auth`).

#![expect(unsafe_code, reason = "calls the C library GSSAPI")]

mod acceptor;
mod error;
mod gss;
mod initiator;
mod library;

pub use acceptor::{Acceptor, check_readable};
pub use error::Error;
pub use initiator::{Initiator, Login};
