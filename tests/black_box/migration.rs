//! Coming from Apache Kafka.
