//! The APIs that describe and change the configs of topics, brokers, groups and loggers.

pub(crate) mod alter_configs;
pub(crate) mod broker_loggers;
pub(crate) mod describe_configs;
pub(crate) mod incremental_alter_configs;
pub(crate) mod list_config_resources;
