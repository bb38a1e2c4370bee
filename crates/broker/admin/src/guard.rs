//! The middleware in front of all admin routes: it demands HTTPS and a password if the settings require them.
//!
//! *Invariants*: a route is protected unless it is one of the probes. These need neither, so that a supervisor's checks
//! work unchanged on a protected port; they tell only the broker's state. Unless `admin.authentication` says otherwise, a
//! client without a password also gets the routes for scrapers and restarts, but no name of a topic or group.
//! *Not here*: checking passwords and ACLs (`security`).

use std::net::IpAddr;
use std::sync::Arc;

use auth::settings::Secret;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use config::address::Advertised;
use config::process::ProcessConfig;
use config::security::Listener;
use metadata::image::Image;
use security::AdminVerdict;

use super::Shared;
use super::bounded::Client;

const PROBES: [&str; 2] = ["/live", "/ready"];
const HAVE_NAMELESS_ANSWERS: [&str; 2] = ["/metrics", "/stoppable"];
const CHALLENGE: &str = r#"Basic realm="Chronik", charset="UTF-8""#;

/// What a route may show.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shown {
    Everything,
    NoNames,
}

pub(super) async fn guard(
    State(shared): State<Arc<Shared>>,
    ConnectInfo(client): ConnectInfo<Client>,
    mut request: Request,
    next: Next,
) -> Response {
    let _serving = client.begin_request();
    let (path, headers, security) = (request.uri().path(), request.headers(), &shared.config.security);
    let is_default = security.admin_asks_password.is_none();
    let may_be_nameless = is_default && HAVE_NAMELESS_ANSWERS.contains(&path);
    let shown = if PROBES.contains(&path) {
        Shown::NoNames
    } else if shared.security.admin_tls.is_some() && !client.uses_tls() {
        return (StatusCode::BAD_REQUEST, "this port needs https://\n").into_response();
    } else if !security.admin_hides_names(shared.image().as_deref()) || is_default && admits_anonymous(&shared, &client)
    {
        if is_default && is_rebound(&shared.config.process, headers) {
            let text =
                "this port is on loopback, and does not know that host. Use localhost, or set admin.authentication\n";
            return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
        }
        Shown::Everything
    } else if may_be_nameless && !headers.contains_key(header::AUTHORIZATION) {
        Shown::NoNames
    } else if let Some(refusal) = refuse_login(&shared, &client, headers).await {
        return refusal;
    } else {
        Shown::Everything
    };
    request.extensions_mut().insert(shown);
    next.run(request).await
}

/// Whether a Kafka client without a login could describe the cluster.
fn admits_anonymous(shared: &Shared, client: &Client) -> bool {
    let has_open_listener = !shared.config.process.listeners.iter().all(Listener::knows_its_clients);
    let may_describe =
        |image: Arc<Image>| shared.security.may_describe_cluster(&image, "User:ANONYMOUS", client.address());
    has_open_listener && shared.image().is_some_and(may_describe)
}

/// Whether a listener on loopback is asked for a foreign host. A web page can do that by rebinding its own name in DNS.
fn is_rebound(process: &ProcessConfig, headers: &HeaderMap) -> bool {
    let is_own = |host: Advertised| {
        host.is_loopback()
            || host.host.parse::<IpAddr>().is_ok()
            || host.host.eq_ignore_ascii_case(&process.advertised().host)
    };
    let is_foreign = |host: &HeaderValue| !host.to_str().is_ok_and(|host| host.parse().is_ok_and(is_own));
    process.admin_bind.ip().is_loopback() && headers.get(header::HOST).is_some_and(is_foreign)
}

async fn refuse_login(shared: &Shared, client: &Client, headers: &HeaderMap) -> Option<Response> {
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
