//! `init-secure`, and the operator's subcommands on a secure cluster.
