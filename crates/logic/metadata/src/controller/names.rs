//! Which names a topic may have (Kafka's `Topic.validate`).
//!
//! *Which core*: metadata. Pure.

/// Maximum length of a name, in bytes. It leaves room for `-<partition>` and a suffix in a file name.
pub(crate) const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Kafka's name for the metadata log; no topic may have it.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// The topic in which the coordinators of consumer groups keep their state.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// The topic in which the coordinators of transactions keep their state.
pub const TRANSACTION_STATE: &str = "__transaction_state";
/// The topics that the coordinators of this broker use.
pub(super) const COORDINATED: [&str; 2] = [CONSUMER_OFFSETS, TRANSACTION_STATE];
/// The topics in which coordinators keep their state. Clients cannot create them, because in an ordinary topic
/// retention would delete the state.
const INTERNAL: [&str; 3] = [CONSUMER_OFFSETS, TRANSACTION_STATE, "__share_group_state"];

/// The reason why a topic cannot have this name, if there is one.
pub fn topic_name_fault(name: &str) -> Option<String> {
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." => "'.' is not allowed".to_owned(),
        ".." => "'..' is not allowed".to_owned(),
        _ if name.len() > TOPIC_NAME_BYTES_MAX => {
            format!("the length of '{name}' is longer than the max allowed length {TOPIC_NAME_BYTES_MAX}")
        }
        _ if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) => {
            format!("'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")
        }
        _ => return None,
    };
    Some(format!("Topic name is invalid: {reason}"))
}

/// Whether this is the name of one of Kafka's internal topics (Kafka's `Topic.isInternal`).
#[inline]
pub fn is_internal_topic(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Whether coordinators of this broker use the topic of this name.
pub fn has_coordinators(name: &str) -> bool {
    COORDINATED.contains(&name)
}

/// Whether clients are forbidden to create a topic with this name.
pub(super) fn is_reserved(name: &str) -> bool {
    name == CLUSTER_METADATA || is_internal_topic(name)
}
