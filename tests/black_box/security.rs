//! TLS, SASL, ACLs and quotas, as clients meet them.
