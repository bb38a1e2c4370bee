//! The APIs of logins, ACLs, users and quotas.

pub(crate) mod acls;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod authorized_operations;
pub(crate) mod create_acls;
pub(crate) mod delete_acls;
pub(crate) mod describe_acls;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod login;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
