//! Tests of the replication logic: as transcripts, against a model, and in a whole cluster on one thread.

mod cluster;
mod model;
mod standby;
mod transcripts;
