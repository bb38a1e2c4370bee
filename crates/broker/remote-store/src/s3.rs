//! An object store in S3 or a compatible service, through the crate `object_store`.
//!
//! *Which core*: the store's own threads.
//! *Invariants*: the library signs requests and parses answers, but neither retries nor limits them. A put sends its
//! pieces as they are.

mod download;
mod explain;
mod pace;
mod retry;
mod role;
mod transport;

use std::sync::Arc;

use futures_util::{StreamExt, TryFutureExt, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig};
use url::Url;

use crate::progress::RequestProgress;
use crate::{Change, Cursor, Options, Page, StoreError};
use explain::Account;
use retry::Lane;
use transport::{Connector, Exchange};

/// With the default time limit, a store that answers reads but lets a put hang is reported after about ten minutes.
const PROBES_MAX: usize = 24;
/// Buffers are expected to drain by this much between two probes.
const BYTES_PER_PROBE: usize = 64 << 10;

pub(crate) struct S3 {
    client: AmazonS3,
    root: Path,
    account: Account,
    reads: Lane,
    writes: Lane,
}

/// Applies the `AWS_` variables. Unless they say otherwise, a put has a checksum, which Object Lock demands. Amazon gets
/// a CRC and no signed payload, because SHA-256 takes a third of an upload's CPU time. Not all other stores know that CRC.
fn configured<'a>(variables: impl Iterator<Item = (&'a str, &'a str)>) -> AmazonS3Builder {
    let known = variables.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse::<Key>().ok()?, value)));
    let mut known = Vec::from_iter(known);
    let is_amazon = !known.iter().any(|(key, _)| matches!(key, Key::Endpoint | Key::S3Endpoint));
    let mut builder = AmazonS3Builder::new().with_unsigned_payload(is_amazon);
    if known.extract_if(.., |variable| *variable == (Key::Checksum, "none")).count() == 0 {
        builder = builder.with_checksum_algorithm(if is_amazon { Checksum::CRC64NVME } else { Checksum::SHA256 });
    }
    known.into_iter().fold(builder, |builder, (key, value)| builder.with_config(key, value))
}

impl S3 {
    pub(crate) fn new(url: &Url, root: Path, options: &Options) -> Result<S3, StoreError> {
        let limit = options.limit;
        let builder =
            configured(options.variables.iter().map(|(name, value)| (&**name, &**value))).with_url(url.as_str());
        let account = Account::check(url, &builder)?;
        let build = |builder: AmazonS3Builder, max_retries| {
            let retry = RetryConfig { max_retries, retry_timeout: limit / 5, ..RetryConfig::default() };
            builder.with_retry(retry).build().map_err(|error| account.explain_setup(&error))
        };
        let plain =
            build(builder.clone().with_http_connector(role::CredentialsConnector { request_timeout: limit / 2 }), 3)?;
        let builder = builder.with_credentials(plain.credentials().clone());
        let client = build(builder.with_http_connector(Connector { connect_limit: limit / 2 }), 0)?;
        Ok(S3 { client, root, account, reads: Lane::new(limit), writes: Lane::new(limit) })
    }

    pub(crate) async fn is_versioned(&self, key: &str) -> Result<bool, StoreError> {
        let object = self.reads.request(0).send(|_| self.describe(key)).await?;
        // That is the version of new objects while versioning is suspended.
        Ok(object.version.is_some_and(|version| version != "null"))
    }

    /// Asks for the first byte: the answer to a HEAD has no error code, so a missing bucket would look like a missing key.
    async fn describe(&self, key: &str) -> Result<ObjectMeta, StoreError> {
        let failed = |error| self.account.explain(key, &error);
        let options = GetOptions { range: Some((0..1).into()), ..GetOptions::default() };
        let found = self.client.get_opts(&self.path(key)?, options).await.map_err(failed)?;
        let object = found.meta.clone();
        found.bytes().await.map(|_| object).map_err(failed)
    }

    pub(crate) async fn list(&self, folder: &str, prefix: &str, from: Option<String>) -> Result<Page, StoreError> {
        let options = PaginatedListOptions { delimiter: Some("/".into()), page_token: from, ..Default::default() };
        let (path, page) = (self.path(folder)?, self.page(folder, prefix, options).await?);
        let children = page.result.objects.iter().map(|object| &object.location).chain(&page.result.common_prefixes);
        // Skip the folder itself, for which web consoles create an empty object.
        let names = children.filter(|child| **child != path).filter_map(Path::filename).map(str::to_owned).collect();
        Ok(Page { names, next: page.page_token.map(Cursor) })
    }

    async fn page(
        &self,
        folder: &str,
        prefix: &str,
        options: PaginatedListOptions,
    ) -> Result<PaginatedListResult, StoreError> {
        let path = self.path(folder)?;
        let prefix = if path.as_ref().is_empty() { prefix.to_owned() } else { format!("{path}/{prefix}") };
        let prefix = Some(prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let failed = |error| self.account.explain(folder, &error);
        let list = |_| self.client.list_paginated(prefix, options.clone()).map_err(failed);
        let mut page = self.reads.request(0).send(list).await?;
        page.page_token.take_if(|token| token.is_empty());
        if page.page_token.is_some() && page.page_token == options.page_token {
            return Err(StoreError::failed("the store repeats a page of a listing", "put no cache in front of it"));
        }
        Ok(page)
    }

    pub(crate) async fn change(&self, key: &str, change: Change) -> Result<(), StoreError> {
        match change {
            Change::Put(pieces) => self.put(key, &PutPayload::from_iter(pieces)).await,
            Change::Delete => self.delete(key, &[self.path(key)?]).await,
            Change::DeleteFolder => self.delete_folder(key).await,
        }
    }

    async fn put(&self, key: &str, payload: &PutPayload) -> Result<(), StoreError> {
        let path = &self.path(key)?;
        let request = self.writes.request(payload.content_length());
        let progress = &request.progress.clone();
        let put = |exchange: Arc<Exchange>| async move {
            tokio::select! {
                done = self.client.put(path, payload.clone()) => {
                    done.map(drop).map_err(|error| self.account.explain(key, &error))
                }
                never = self.probe_while_put_drains(key, &exchange, progress) => match never {},
            }
        };
        request.send(put).await
    }

    /// Sockets and proxies buffer megabytes, and while a slow link drains those, a put looks frozen. So the answer to a
    /// small read then counts as the put's progress, for a time that follows the bytes that may be in the buffers.
    async fn probe_while_put_drains(
        &self,
        key: &str,
        put: &Exchange,
        progress: &Arc<RequestProgress>,
    ) -> std::convert::Infallible {
        let mut sent_bytes = 0;
        let mut probes = 0;
        loop {
            tokio::time::sleep(progress.limit() / 3).await;
            if put.sent_bytes() > sent_bytes {
                sent_bytes = put.sent_bytes();
                probes = 0;
            }
            if probes < (sent_bytes / BYTES_PER_PROBE).min(PROBES_MAX) {
                probes += 1;
                _ = Exchange::new(progress, None).observe(self.describe(key)).await;
            }
        }
    }

    async fn delete_folder(&self, folder: &str) -> Result<(), StoreError> {
        let mut page_token = None;
        loop {
            let page = self.page(folder, "", PaginatedListOptions { page_token, ..Default::default() }).await?;
            let paths = Vec::from_iter(page.result.objects.into_iter().map(|object| object.location));
            if !paths.is_empty() {
                self.delete(folder, &paths).await?;
            }
            page_token = page.page_token;
            if page_token.is_none() {
                return Ok(());
            }
        }
    }

    async fn delete(&self, key: &str, paths: &[Path]) -> Result<(), StoreError> {
        let delete = |_| async move {
            let mut deleted = self.client.delete_stream(stream::iter(Vec::from(paths)).map(Ok).boxed());
            while let Some(outcome) = deleted.next().await {
                match outcome.map_err(|error| self.account.explain(key, &error)) {
                    Err(error) if !error.is_not_found() => return Err(error),
                    _ => {}
                }
            }
            Ok(())
        };
        self.writes.request(0).send(delete).await
    }

    fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}/{key}", self.root)).map_err(|_| StoreError::InvalidKey(key.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn puts_have_a_checksum_and_only_amazon_gets_unsigned_payloads() {
        let terms = |variable| {
            [Key::UnsignedPayload, Key::Checksum]
                .map(|key| configured([variable].into_iter()).get_config_value(&key).unwrap_or_default())
        };
        assert_eq!(terms(("AWS_REGION", "eu-west-1")), ["true", "crc64nvme"]);
        assert_eq!(terms(("AWS_ENDPOINT", "https://store:9000")), ["false", "sha256"]);
        assert_eq!(terms(("AWS_UNSIGNED_PAYLOAD", "false")), ["false", "crc64nvme"]);
        assert_eq!(terms(("AWS_CHECKSUM_ALGORITHM", "none")), ["true", ""]);
    }
}
