//! An object store in S3 or a compatible service, through the crate `object_store`.
//!
//! *Which core*: the store's own threads.
//! *Invariants*: the library's retries end before a request's time limit, so that the caller gets the library's last
//! error and not just a timeout. A put sends its pieces as they are, and a read joins what arrives with one copy.

mod explain;

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{BackoffConfig, ClientConfigKey, GetOptions, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig};
use url::Url;

use crate::{Change, Cursor, Options, Page, Part, StoreError, sizes, span};
use explain::Account;

pub(crate) struct S3 {
    client: AmazonS3,
    root: Path,
    account: Account,
}

impl S3 {
    pub(crate) fn new(url: &Url, root: Path, options: &Options) -> Result<S3, StoreError> {
        let Options { limit, retries_max, retry_pause, .. } = *options;
        let known = options.variables.iter().filter_map(|(name, value)| {
            let key: Key = name.to_ascii_lowercase().parse().ok()?;
            Some((key, value))
        });
        // No retry begins after a fifth of the limit, and an attempt takes at most three fifths.
        let backoff = BackoffConfig { init_backoff: retry_pause, max_backoff: retry_pause * 5, base: 2.0 };
        let millis = |time: Duration| format!("{}ms", time.as_millis());
        let builder = known
            .fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value))
            .with_url(url.as_str())
            .with_retry(RetryConfig { backoff, max_retries: retries_max, retry_timeout: limit / 5 })
            .with_config(Key::Client(ClientConfigKey::ConnectTimeout), millis(limit / 5))
            .with_config(Key::Client(ClientConfigKey::Timeout), millis(limit * 3 / 5));
        let account = Account::check(url, &builder)?;
        let client = builder.build().map_err(|error| account.explain_setup(&error))?;
        Ok(S3 { client, root, account })
    }

    pub(crate) async fn read(&self, key: &str, part: Part) -> Result<Vec<Bytes>, StoreError> {
        let failed = |error| self.account.explain(key, &error);
        let range = match &part {
            Part::Whole { .. } => None,
            Part::Pieces(positions) => Some(span(positions).into()),
        };
        let options = GetOptions { range, ..GetOptions::default() };
        let found = self.client.get_opts(&self.path(key)?, options).await.map_err(failed)?;
        let positions = part.within(key, found.meta.size)?;
        let (mut pieces, mut body, mut arrived) = (Vec::new(), found.into_stream(), Bytes::new());
        for size in sizes(&positions) {
            let mut piece = Vec::with_capacity(size);
            while piece.len() < size {
                if arrived.is_empty() {
                    // Drop the chunk now: the HTTP client reuses its buffer only if nothing refers to it.
                    drop(arrived);
                    arrived =
                        body.try_next().await.map_err(failed)?.ok_or_else(|| StoreError::TooShort(key.to_owned()))?;
                }
                piece.extend_from_slice(&arrived.split_to(arrived.len().min(size - piece.len())));
            }
            pieces.push(piece.into());
        }
        // Read to the end of the body, so that the connection can be reused.
        body.try_next().await.map(|_| pieces).map_err(failed)
    }

    /// Asks for the first byte: the answer to a HEAD has no error code, so a missing bucket would look like a missing key.
    pub(crate) async fn size(&self, key: &str) -> Result<u64, StoreError> {
        let options = GetOptions { range: Some((0..1).into()), ..GetOptions::default() };
        let path = self.path(key)?;
        let size = async {
            let found = self.client.get_opts(&path, options).await?;
            let size = found.meta.size;
            found.bytes().await.map(|_| size)
        };
        match size.await.map_err(|error| self.account.explain(key, &error)) {
            Err(StoreError::TooShort(_)) => Ok(0),
            size => size,
        }
    }

    pub(crate) async fn list(&self, folder: &str, prefix: &str, from: Option<String>) -> Result<Page, StoreError> {
        let path = self.path(folder)?;
        let prefix = if path.as_ref().is_empty() { prefix.to_owned() } else { format!("{path}/{prefix}") };
        let options = PaginatedListOptions { delimiter: Some("/".into()), page_token: from, ..Default::default() };
        let page = self.client.list_paginated(Some(prefix.as_str()).filter(|prefix| !prefix.is_empty()), options).await;
        let page = page.map_err(|error| self.account.explain(folder, &error))?;
        let children = page.result.objects.iter().map(|object| &object.location).chain(&page.result.common_prefixes);
        // Skip the folder itself, for which web consoles create an empty object.
        let names = children.filter(|child| **child != path).filter_map(Path::filename).map(str::to_owned).collect();
        Ok(Page { names, next: page.page_token.filter(|token| !token.is_empty()).map(Cursor) })
    }

    pub(crate) async fn change(&self, key: &str, change: Change) -> Result<(), StoreError> {
        let path = self.path(key)?;
        let failed = |error| self.account.explain(key, &error);
        let mut deleted = self.client.delete_stream(match change {
            Change::Put(pieces) => {
                return self.client.put(&path, PutPayload::from_iter(pieces)).await.map(drop).map_err(failed);
            }
            Change::Delete => futures_util::stream::iter([Ok(path)]).boxed(),
            Change::DeleteFolder => self.client.list(Some(&path)).map_ok(|object| object.location).boxed(),
        });
        while let Some(outcome) = deleted.next().await {
            match outcome.map_err(failed) {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}/{key}", self.root)).map_err(|_| StoreError::InvalidKey(key.to_owned()))
    }
}
