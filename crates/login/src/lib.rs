//! The client's side of TLS and SASL, for this project's own programs.
