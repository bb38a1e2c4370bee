//! Kafka's wire format: versions, the shapes of requests, error codes, and the encoding of responses.

pub(crate) mod api_versions;
pub(crate) mod error;
pub(crate) mod frame;
pub(crate) mod response;
pub(crate) mod schemas;
pub mod shape;
