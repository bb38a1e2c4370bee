//! Who a client is, and what it may do: SASL exchanges, tokens, principals, ACLs and quotas.
//!
//! *Which core*: any. Pure: time and random bytes are arguments.
//! *Invariants*: no secret has a `Display`, and none shows in a `Debug` or an error.
//! *Not here*: cryptography itself (`ring`), files of keys (`tls`), TLS streams (`net`), which API needs which ACL
//! (`api`).

pub mod acl;
pub mod credential;
pub mod misplaced;
pub mod principal;
pub mod quota;
pub mod sasl;
pub mod settings;
