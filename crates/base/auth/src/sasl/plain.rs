//! PLAIN (RFC 4616). The only message is `authorization id, NUL, user, NUL, password`.

use super::{Failure, Known, Step, check_authorization_id, check_user_name};
use crate::credential::ScramHash;

pub(super) fn check(message: &str, known: &Known) -> Result<Step, Failure> {
    let fields: Vec<&str> = message.splitn(4, '\0').collect();
    let [authorization_id, user, password] = fields[..] else {
        return Err("the message is not PLAIN's three fields: check the client's mechanism".into());
    };
    check_user_name(user)?;
    check_authorization_id(authorization_id, user)?;
    if known.passwords.check(known.users, user, password) {
        return Ok(Step::Done { reply: Vec::new(), user: user.into(), expires_ms: None });
    }
    let exists = ScramHash::ALL.iter().any(|hash| known.users.credential(user, *hash).is_some());
    Err(Failure::of(user, if exists { "wrong password" } else { "unknown user" }))
}
