//! Checks a signed JSON Web Token (RFC 7519). The claims are read only after the signature has passed.
//!
//! *Why* not the crate `jsonwebtoken`: its back ends are aws-lc and RustCrypto's RSA, each a second stack beside ring. It
//! also lacks ES512, and reads the machine's clock. With our own signatures and times, it would only split the token.
//!
//! A token may be signed with RS, PS or ES in the sizes 256, 384 and 512, or with EdDSA on Ed25519. The claims `nbf`
//! and `iat` are checked if a token has them.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value};

use super::check_user_name;
use super::key_set::{KeySet, is_supported};
use crate::settings::OAuth;

const TOKEN_BYTES_MAX: usize = 256 * 1024;
const MALFORMED: &str = "the token is not a signed JWT";

pub(super) struct Bearer {
    pub(super) user: String,
    pub(super) expires_ms: i64,
}

pub(super) struct Refusal {
    pub(super) reason: String,
    pub(super) lacks_key: bool,
}

impl<T: Into<String>> From<T> for Refusal {
    fn from(reason: T) -> Refusal {
        Refusal { reason: reason.into(), lacks_key: false }
    }
}

/// Keys and their addresses (`jwk`, `jku`, `x5u`) are never taken from a token.
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

pub(super) fn verify(token: &str, settings: &OAuth, keys: &KeySet, now_ms: i64) -> Result<Bearer, Refusal> {
    let claims = signed_claims(token, keys)?;
    if claims.get("iss").and_then(Value::as_str) != Some(&settings.issuer) {
        return Err("the token's iss differs from sasl.oauthbearer.expected.issuer".into());
    }
    check_audience(claims.get("aud"), &settings.audiences)?;
    let expires_ms = check_times(&claims, settings.clock_skew_seconds, now_ms)?;
    let Some(user) = claims.get(&settings.subject_claim).and_then(Value::as_str) else {
        let claim = &settings.subject_claim;
        return Err(format!("the token has no text in its claim {claim:?}: see sasl.oauthbearer.sub.claim.name").into());
    };
    check_user_name(user)?;
    Ok(Bearer { user: user.into(), expires_ms })
}

/// Without an expected audience, a token must name none: one that does was issued for another service (RFC 7519, 4.1.3).
fn check_audience(claim: Option<&Value>, expected: &[String]) -> Result<(), &'static str> {
    let audiences = match claim {
        None | Some(Value::Null) => &[],
        Some(Value::Array(several)) => several.as_slice(),
        Some(one) => std::slice::from_ref(one),
    };
    match (audiences, expected) {
        ([], []) => Ok(()),
        (_, []) => Err("the token has an aud: name it in sasl.oauthbearer.expected.audience"),
        _ if audiences.iter().any(|audience| expected.iter().any(|expected| audience == expected)) => Ok(()),
        _ => Err("the token's aud has none of sasl.oauthbearer.expected.audience"),
    }
}

fn signed_claims(token: &str, keys: &KeySet) -> Result<Map<String, Value>, Refusal> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err("the token is larger than 256 KiB".into());
    }
    let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
    let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
    let header: Header = decode(header)?;
    if !is_supported(&header.alg) {
        return Err("the token is not signed with RSA, ECDSA or Ed25519: change the provider's algorithm".into());
    }
    if header.crit.is_some() {
        return Err("the token's header requires extensions (crit)".into());
    }
    let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).map_err(|_| MALFORMED)?;
    let id = header.kid.as_deref();
    if keys.verifies(id, &header.alg, signed.as_bytes(), &signature) {
        Ok(decode(claims)?)
    } else if id.is_some_and(|id| keys.contains(id)) {
        Err("the token's signature or algorithm does not match its key".into())
    } else {
        let reason = "the token's key is not in the key set of sasl.oauthbearer.jwks.endpoint.url".into();
        Err(Refusal { reason, lacks_key: true })
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, &'static str> {
    let json = BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| MALFORMED)?;
    serde_json::from_slice(&json).map_err(|_| MALFORMED)
}

/// Returns when the session ends: with the token, or with the allowed skew if only that has admitted the token.
fn check_times(claims: &Map<String, Value>, skew_seconds: u64, now_ms: i64) -> Result<i64, String> {
    let time_ms = |name: &str| {
        let seconds = claims.get(name).map(|value| value.as_f64().ok_or(format!("the token's {name} is not a number")));
        seconds.transpose().map(|seconds| seconds.map(|seconds| (seconds * 1000.0) as i64))
    };
    let skew_ms = i64::try_from(skew_seconds.saturating_mul(1000)).unwrap_or(i64::MAX);
    let expires_ms = time_ms("exp")?.ok_or("the token has no exp")?;
    let tolerated_ms = expires_ms.saturating_add(skew_ms);
    if now_ms >= tolerated_ms {
        return Err(format!("the token expired {} s ago", now_ms.abs_diff(expires_ms) / 1000));
    }
    if let Some(start_ms) = time_ms("nbf")?.filter(|start_ms| now_ms.saturating_add(skew_ms) < *start_ms) {
        return Err(format!("the token becomes valid in {} s: check the clocks", start_ms.abs_diff(now_ms) / 1000));
    }
    // Only against `exp`: `iat` sets no start, so a provider whose clock is ahead must not lock its clients out.
    if time_ms("iat")?.is_some_and(|issued_ms| !(0..=expires_ms).contains(&issued_ms)) {
        return Err("the token's iat is negative, or later than its exp".into());
    }
    Ok(if now_ms < expires_ms { expires_ms } else { tolerated_ms })
}
