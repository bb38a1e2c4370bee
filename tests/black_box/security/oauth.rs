//! Logins with OAUTHBEARER.
