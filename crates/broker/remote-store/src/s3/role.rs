//! The HTTP client with which the crate `object_store` fetches a role's credentials.
//!
//! *Why* not `transport`: credentials are small and come from another server, so a limit on the total time is enough,
//! and their requests say nothing about the store's progress.

use std::time::Duration;

use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::Client;

use super::transport;

#[derive(Debug)]
pub(super) struct CredentialsConnector {
    pub(super) request_timeout: Duration,
}

impl HttpConnector for CredentialsConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // Keep the connect timeout that `object_store` asks for. It is one second if the machine may have no metadata
        // service.
        let asked = options.get_config_value(&ClientConfigKey::ConnectTimeout);
        let seconds = asked.and_then(|text| text.strip_suffix('s')?.parse().ok());
        let builder = https::client().connect_timeout(seconds.map_or(self.request_timeout, Duration::from_secs));
        let client = transport::build_http_client(builder.timeout(self.request_timeout), options)?;
        Ok(HttpClient::new(CredentialsTransport(client)))
    }
}

#[derive(Debug)]
struct CredentialsTransport(Client);

#[async_trait::async_trait]
impl HttpService for CredentialsTransport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // `object_store` retries errors of the kind `Request`. Every request for credentials is safe to repeat.
        let failed = |error: reqwest::Error| HttpError::new(HttpErrorKind::Request, error.without_url());
        let (head, body) = request.into_parts();
        let request = self.0.request(head.method, head.uri.to_string()).headers(head.headers);
        let response = request.body(body.collect().await?.to_bytes()).send().await.map_err(failed)?;
        Ok(http::Response::from(response).map(|body| HttpResponseBody::new(body.map_err(failed))))
    }
}
