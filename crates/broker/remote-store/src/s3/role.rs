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
pub(super) struct Connector {
    pub(super) limit: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // Keep the connect timeout that `object_store` asks for. It is one second if the machine may have no metadata
        // service.
        let asked = options.get_config_value(&ClientConfigKey::ConnectTimeout);
        let seconds = asked.and_then(|text| text.strip_suffix('s')?.parse().ok());
        let builder = Client::builder().connect_timeout(seconds.map_or(self.limit, Duration::from_secs));
        Ok(HttpClient::new(Transport(transport::client(builder.timeout(self.limit), options)?)))
    }
}

#[derive(Debug)]
struct Transport(Client);

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // `object_store` retries errors of the kind `Request`. Every request for credentials is safe to repeat.
        let failed = |error: reqwest::Error| HttpError::new(HttpErrorKind::Request, error.without_url());
        let (head, body) = request.into_parts();
        let request = self.0.request(head.method, head.uri.to_string()).headers(head.headers);
        let response = request.body(body.collect().await?.to_bytes()).send().await.map_err(failed)?;
        Ok(http::Response::from(response).map(|body| HttpResponseBody::new(body.map_err(failed))))
    }
}
