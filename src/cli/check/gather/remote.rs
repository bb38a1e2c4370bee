//! Tries each kind of request that a broker sends to its store.
//!
//! The check warns if its object gets a version, because a versioned bucket keeps deleted records.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::TryFutureExt;
use remote_store::{Options, RealStore, Store, StoreError};
use url::Url;
use uuid::Uuid;

use crate::cli::check::facts::StoreTrial;

/// How long a request may make no progress.
const LIMIT: Duration = Duration::from_secs(10);
const CONTENT: &[u8] = b"written by chronik-server check, and safe to delete\n";

pub(super) fn gather(url: &Url) -> Result<StoreTrial, StoreError> {
    let real = RealStore::open(url, &Options { limit: LIMIT, ..Options::from_environment() })?;
    let store = Store::Real(real.clone());
    // In no folder: one that root had created would be closed to the broker.
    let (key, began) = (format!("check-{}", Uuid::new_v4().simple()), Instant::now());
    futures_lite::future::block_on(async {
        store.put(&key, vec![Bytes::from_static(CONTENT)]).await?;
        let read = read_back(&store, &key).and_then(|()| real.is_versioned(&key)).await;
        let deleted = store.delete(&key).await;
        let is_versioned = read?;
        deleted.map(|()| StoreTrial { time: began.elapsed(), is_versioned })
    })
}

async fn read_back(store: &Store, key: &str) -> Result<(), StoreError> {
    if store.get_pieces(key, vec![3, 20]).await? == [&CONTENT[3..20]]
        && store.list_page("", key, None).await?.names == [key]
    {
        return Ok(());
    }
    Err(StoreError::Failed {
        cause: "the store does not return or list an object that it has just accepted".to_owned(),
        remedy: "use a store with strong consistency, and no cache in front of it".to_owned(),
    })
}
