//! `chronik-server convert`: turns Kafka's `server.properties` into a settings file.
