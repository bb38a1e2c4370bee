//! Turns the errors of the crate `object_store` into a short cause and a remedy.
//!
//! *Invariants*: of an error document, only the code and the message are shown: the rest may repeat the request's
//! credentials.
//! *Why* the errors' texts are searched: the library does not export the types that hold the response.

use std::error::Error;

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::HttpError;
use url::Url;

use crate::StoreError;

/// Maximum number of characters that are quoted from an error.
const QUOTED_MAX: usize = 240;

/// What the messages need to know about the client's settings.
pub(super) struct Account {
    /// The bucket and its endpoint.
    name: String,
    secrets: Vec<String>,
}

impl Account {
    /// Refuses the settings with which the library would fail obscurely, or panic, at each request.
    pub(super) fn check(url: &Url, builder: &AmazonS3Builder) -> Result<Account, StoreError> {
        let value = |key| builder.get_config_value(&key);
        let secrets =
            Vec::from_iter([Key::Token, Key::SecretAccessKey, Key::AccessKeyId].into_iter().filter_map(value));
        if secrets.iter().chain(&value(Key::Region)).any(|text| text.contains(char::is_control)) {
            return Err(StoreError::failed("an AWS_ variable contains a control character", "remove its line break"));
        }
        let mut name = format!("bucket {}", url.host_str().unwrap_or_default());
        if let Some(text) = value(Key::S3Endpoint).or_else(|| value(Key::Endpoint)) {
            let is_valid = |url: &Url| matches!(url.scheme(), "http" | "https") && !text.contains(char::is_whitespace);
            let endpoint = Url::parse(&text).ok().filter(is_valid);
            let endpoint =
                endpoint.ok_or_else(|| StoreError::failed("AWS_ENDPOINT is not a URL", "give https://HOST:PORT"))?;
            if endpoint.scheme() == "http" && !is_true(value(Key::Client(ClientConfigKey::AllowHttp))) {
                return Err(StoreError::failed("AWS_ENDPOINT has no TLS", "use https://, or set AWS_ALLOW_HTTP=true"));
            }
            name = format!("{name} at {}", endpoint.origin().ascii_serialization());
        }
        Ok(Account { name, secrets })
    }

    pub(super) fn explain_setup(&self, error: &object_store::Error) -> StoreError {
        let cause = format!("cannot use {}: {}", self.name, self.quote(&innermost(error)));
        StoreError::failed(cause, "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the other AWS_ variables")
    }

    pub(super) fn explain(&self, key: &str, error: &object_store::Error) -> StoreError {
        let said = innermost(error);
        if let Some(http) = causes(error).find(|cause| cause.is::<HttpError>()) {
            let remedy = if said.contains("certificate") {
                "check the host in AWS_ENDPOINT, and name the certificate's authority in SSL_CERT_FILE"
            } else if self.secrets.is_empty() {
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY unless this machine has a role, and check AWS_ENDPOINT"
            } else {
                "check AWS_ENDPOINT, the network, and that the store is running"
            };
            let why = self.quote(format!("{http}: {said}").trim_start_matches("HTTP error: "));
            return StoreError::failed(format!("cannot reach {}: {why}", self.name), remedy);
        }
        // The second form is that of one object in a bulk delete.
        let code = between(&said, "<Code>", "</Code>").or_else(|| between(&said, "(code: ", ")"));
        let remedy = match code {
            // The status 404 is not enough: a missing bucket has it, and so has a proxy without a route.
            Some("NoSuchKey") => return StoreError::NotFound(key.to_owned()),
            Some("InvalidRange") => return StoreError::TooShort(key.to_owned()),
            Some("NoSuchBucket" | "InvalidBucketName") => "create the bucket, or correct its name in the URL",
            Some("InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
                "correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            }
            Some("ExpiredToken" | "InvalidToken") => "restart with a new AWS_SESSION_TOKEN, or use a role",
            Some("SlowDown") => "raise the store's limit on requests, or lower its other load",
            Some("AccessDenied") => {
                "check that the bucket exists, and that AWS_ACCESS_KEY_ID may get, put, list and delete its objects"
            }
            Some("RequestTimeTooSkewed") => "synchronise this machine's clock",
            _ if said.contains("region") => "set AWS_REGION to the bucket's region",
            _ => "check AWS_ENDPOINT and the store's own log",
        };
        let answer = match code.zip(between(&said, "<Message>", "</Message>")) {
            Some((code, message)) => format!("{code} ({})", message.trim_end_matches('.')),
            None => code.or(said.split('<').next()).unwrap_or_default().to_owned(),
        };
        StoreError::failed(format!("a request to {} failed: {}", self.name, self.quote(&answer)), remedy)
    }

    fn quote(&self, text: &str) -> String {
        let secrets = self.secrets.iter().filter(|secret| !secret.is_empty());
        let text = secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "***"));
        text.replace(char::is_control, " ").trim_end_matches([' ', ':']).chars().take(QUOTED_MAX).collect()
    }
}

/// Reads a boolean variable as the library does.
pub(super) fn is_true(value: Option<String>) -> bool {
    ["true", "1", "on", "yes", "y"].contains(&value.unwrap_or_default().to_ascii_lowercase().as_str())
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

fn innermost(error: &object_store::Error) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}
