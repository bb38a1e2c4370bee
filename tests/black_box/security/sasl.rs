//! Logins with PLAIN and SCRAM, and their renewal.
