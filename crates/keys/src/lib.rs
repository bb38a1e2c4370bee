//! Keys and certificates as people have them, and the TLS configurations that they make.
