//! The middleware in front of all admin routes: it demands HTTPS and a password if the settings require them.
//!
//! *Invariants*: a route is protected unless it is one of the probes. These need neither, so that a supervisor's checks
//! work unchanged on a protected port; they tell only the broker's state.
//! *Not here*: checking passwords and ACLs (`security`).

use std::sync::Arc;

use auth::settings::Secret;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use security::AdminVerdict;

use super::Shared;
use super::bounded::Client;

const PROBES: [&str; 2] = ["/live", "/ready"];
const CHALLENGE: &str = r#"Basic realm="Chronik", charset="UTF-8""#;

pub(super) async fn guard(
    State(shared): State<Arc<Shared>>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Response {
    let _serving = client.begin_request();
    if !PROBES.contains(&request.uri().path())
        && let Some(refusal) = refusal(&shared, &client, request.headers()).await
    {
        return refusal;
    }
    next.run(request).await
}

async fn refusal(shared: &Shared, client: &Client, headers: &HeaderMap) -> Option<Response> {
    if shared.security.admin_tls.is_some() && !client.uses_tls() {
        return Some((StatusCode::BAD_REQUEST, "this port needs https://\n").into_response());
    }
    if !shared.config.security.admin_asks_password {
        return None;
    }
    let verdict = match credentials(headers) {
        Some((user, password)) => {
            let verdict = shared.security.admits_admin(shared.image(), client.address(), user, password).await;
            if verdict == AdminVerdict::Unknown {
                on_failed_login(shared, client).await;
            }
            verdict
        }
        None => AdminVerdict::Unknown,
    };
    Some(match verdict {
        AdminVerdict::Admitted => return None,
        AdminVerdict::Unknown => {
            let text = "this port needs the name and password of a SASL user\n";
            (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, CHALLENGE)], text).into_response()
        }
        AdminVerdict::Forbidden => {
            (StatusCode::FORBIDDEN, "the user needs an ACL that allows Describe on the cluster\n").into_response()
        }
        AdminVerdict::Busy => {
            let text = "the broker cannot check the password now: try again\n";
            (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], text).into_response()
        }
    })
}

/// Counts the failure and delays its response. Ever fewer failures are logged, so that a client cannot fill the log.
async fn on_failed_login(shared: &Shared, client: &Client) {
    let failures = &shared.metrics.security.admin_logins_failed;
    failures.add(1);
    if failures.get().is_power_of_two() {
        tracing::info!(
            "{} has failed to log in at the admin listener ({} failures so far)",
            client.address(),
            failures.get()
        );
    }
    tokio::time::sleep(shared.config.security.failed_login_delay).await;
}

/// The user and password of basic authentication (RFC 7617).
fn credentials(headers: &HeaderMap) -> Option<(String, Secret)> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let decoded = BASE64_STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (user, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some((user.to_owned(), Secret::new(password.to_owned())))
}
