//! Tells failures that a retry may cure from final ones.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use crate::reason::reason;

/// The error message of a broker that reaches no controller.
const NOT_CONTROLLER: &str = "not the controller";
pub const NO_CONTROLLER: &str = "no controller: the broker that answers reaches no majority of the voters. Start \
                                        them; if they are lost for good, see \"A lost majority\" in docs/operate/recovery.md";

/// Why a request or a command has not done its work.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// No broker has answered, or the answer says to try again. A change may have taken effect.
    #[error("{0}")]
    Transient(String),
    /// Trying again will not help.
    #[error("{0}")]
    Final(String),
}

impl Failure {
    /// Whether an ACL is the cause.
    pub fn is_denial(&self) -> bool {
        matches!(self, Failure::Final(text) if text.contains("this user lacks an ACL on "))
    }

    /// The same kind of failure in other words.
    pub fn reworded(self, change: impl FnOnce(String) -> String) -> Failure {
        match self {
            Failure::Transient(text) => Failure::Transient(change(text)),
            Failure::Final(text) => Failure::Final(change(text)),
        }
    }
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        Failure::Final(why)
    }
}

/// Fails if an error code of a response says that an ACL is missing.
pub fn check_allowed(what: &str, code: i16) -> Result<(), Failure> {
    let (resource, needed) = match ResponseError::try_from_code(code) {
        Some(ResponseError::ClusterAuthorizationFailed) => {
            ("the cluster", "Describe to look at it; also Alter, AlterConfigs and DescribeConfigs to change it")
        }
        Some(ResponseError::TopicAuthorizationFailed) => (
            "the topic",
            "Describe and DescribeConfigs to look at it; Write to produce; Read to consume; Create, Alter, \
             AlterConfigs or Delete to change it",
        ),
        Some(ResponseError::GroupAuthorizationFailed) => (
            "the group",
            "Describe to look at it; Read to consume or to change its offsets; Delete to delete it; \
             DescribeConfigs and AlterConfigs to see and change its configs",
        ),
        Some(ResponseError::TransactionalIdAuthorizationFailed) => {
            ("the transactional id", "Describe to look at it; Write to abort")
        }
        _ => return Ok(()),
    };
    Err(Failure::Final(format!(
        "{what}: this user lacks an ACL on {resource} ({needed}), or one denies it. A super user can change that with \
         `chronik acl add` or `delete`"
    )))
}

/// Turns an error code of a response into a failure. `what` names what was asked for.
pub fn check(what: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Failure> {
    check_allowed(what, code)?;
    let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
    let text = match message.map(StrBytes::as_str) {
        // Every broker passes requests on, so this is no reason to ask another one.
        Some(NOT_CONTROLLER) => {
            format!("{what}: {NO_CONTROLLER}")
        }
        message => format!("{what}: {}", reason(error, message)),
    };
    Err(if error.is_retriable() { Failure::Transient(text) } else { Failure::Final(text) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_denial_of_a_resource_with_configs_names_their_rights() {
        use ResponseError::*;
        for error in [ClusterAuthorizationFailed, TopicAuthorizationFailed, GroupAuthorizationFailed] {
            let said = check_allowed("it", error.code()).unwrap_err().to_string();
            assert!(said.contains("DescribeConfigs") && said.contains("AlterConfigs"), "{said}");
        }
    }
}
