//! Reads an object, and continues where a connection broke or fell silent.
//!
//! *Invariants*: all bytes are from one version of the object, and are copied once.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::{GetOptions, ObjectMeta, ObjectStore};
use tokio::time::timeout;

use super::S3;
use crate::{Part, StoreError, sizes, span};

/// What has arrived so far.
struct Download {
    object: ObjectMeta,
    positions: Vec<u64>,
    pieces: Vec<Vec<u8>>,
    missing: Range<u64>,
}

impl Download {
    fn new(object: ObjectMeta, positions: Vec<u64>) -> Download {
        let pieces = sizes(&positions).map(Vec::with_capacity).collect();
        Download { object, pieces, missing: span(&positions), positions }
    }

    fn extend(&mut self, mut chunk: &[u8]) {
        while !chunk.is_empty() && !self.missing.is_empty() {
            let next = self.positions.partition_point(|position| *position <= self.missing.start);
            let (taken, rest) = chunk.split_at(chunk.len().min((self.positions[next] - self.missing.start) as usize));
            self.pieces[next - 1].extend_from_slice(taken);
            self.missing.start += taken.len() as u64;
            chunk = rest;
        }
    }
}

impl S3 {
    pub(crate) async fn read(&self, key: &str, part: Part) -> Result<Vec<Bytes>, StoreError> {
        let (mut request, mut download) = (self.reads.request(0), None);
        let silence_max = request.progress.limit() / 2;
        loop {
            let more = self.read_more(key, &part, &mut download, silence_max);
            request.attempt(|_| more).await?;
            if let Some(whole) = download.take_if(|download| download.missing.is_empty()) {
                return Ok(whole.pieces.into_iter().map(Bytes::from).collect());
            }
        }
    }

    /// Succeeds if any of the missing bytes arrive.
    async fn read_more(
        &self,
        key: &str,
        part: &Part,
        download: &mut Option<Download>,
        silence_max: Duration,
    ) -> Result<(), StoreError> {
        let failed = |error| self.account.explain(key, &error);
        let range = match (&*download, part) {
            (Some(download), _) => Some(download.missing.clone().into()),
            (None, Part::Pieces(positions)) => Some(span(positions).into()),
            (None, Part::Whole { .. }) => None,
        };
        let options = GetOptions { range, ..GetOptions::default() };
        let found = self.client.get_opts(&self.path(key)?, options).await.map_err(failed)?;
        let positions = part.clone().within(key, found.meta.size)?;
        let download = download.get_or_insert_with(|| Download::new(found.meta.clone(), positions));
        if download.object != found.meta {
            return Err(StoreError::failed(format!("the object {key} was replaced during its download"), "try again"));
        }
        let (start, mut body) = (download.missing.start, found.into_stream());
        // Read to the end of the body, so that the connection can be reused.
        let end = loop {
            match timeout(silence_max, body.try_next()).await {
                Ok(Ok(Some(chunk))) if !download.missing.is_empty() => download.extend(&chunk),
                Ok(Ok(_)) => break StoreError::TooShort(key.to_owned()),
                Ok(Err(error)) => break failed(error),
                Err(_) => break StoreError::Late(silence_max),
            }
        };
        if download.missing.start > start || download.missing.is_empty() { Ok(()) } else { Err(end) }
    }
}
