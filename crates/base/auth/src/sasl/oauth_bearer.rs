//! OAUTHBEARER (RFC 7628): `n,,^Aauth=Bearer <token>^Aextension=value^A^A`. Extensions are ignored.

use super::jwt::{self, Refusal};
use super::{Failure, Known, Step, check_authorization_id, split_gs2_header};

pub(super) const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

/// The outer error ends the exchange at once. The inner one is first told to the client.
pub(super) fn check(message: &str, known: &Known) -> Result<Result<Step, Refusal>, Failure> {
    let (authorization_id, pairs) = split_gs2_header(message)?;
    let token = bearer_token(pairs).ok_or("the OAUTHBEARER message does not have exactly one bearer token")?;
    let (settings, keys) = known.tokens.ok_or("this listener accepts no tokens")?;
    match jwt::verify(token, settings, keys, known.now_ms) {
        Ok(jwt::Bearer { user, expires_ms }) => {
            check_authorization_id(&authorization_id, &user)?;
            Ok(Ok(Step::Done { reply: Vec::new(), user, expires_ms: Some(expires_ms) }))
        }
        Err(refusal) => Ok(Err(refusal)),
    }
}

fn bearer_token(pairs: &str) -> Option<&str> {
    let pairs = pairs.strip_prefix('\x01')?.strip_suffix("\x01\x01")?;
    let mut values = pairs.split('\x01').filter_map(|pair| pair.strip_prefix("auth="));
    let (scheme, token) = values.next()?.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && values.next().is_none()).then(|| token.trim_ascii())
}
