//! TLS between brokers, and the protected admin listener.
