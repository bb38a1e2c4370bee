//! The program `chronik`: the first steps of the manual, and the same commands against Chronik and Apache Kafka.

mod applications;
mod bug_report;
mod cluster;
mod consent;
mod daily;
mod first_steps;
mod manual;
mod pipes;
mod share_groups;
mod top;
