//! Each manifest has a *head*: an empty object outside its partition's folder. Through the heads, a sweep and the list
//! of stored topics find the manifests without listing the uploads.
//!
//! ```text
//! TOPIC-ID/heads/OWNER/PARTITION/RANK.MANIFEST.head      RANK falls as the manifest's number rises
//! ```
//!
//! *Why* not one object that is overwritten: a late write of an earlier leader would set it back.
//!
//! Volumes, heads and the store's id begin with metadata level 10.

use model::TopicId;
use remote_store::{Cursor, Store};

use crate::{Folder, Kind, Name, TierError};

pub(crate) fn folder_of(topic: TopicId, owner: u64) -> String {
    format!("{}/heads/{owner:x}", topic.0)
}

/// The owners that have heads in any partition of the topic.
pub(crate) async fn owners(store: &Store, topic: TopicId) -> Result<Vec<u64>, TierError> {
    let names = store.list(&format!("{}/heads", topic.0)).await?;
    Ok(names.iter().filter_map(|name| u64::from_str_radix(name, 16).ok()).collect())
}

impl Folder {
    pub(crate) fn heads_folder(&self, owner: u64) -> String {
        format!("{}/{}", folder_of(self.topic, owner), self.partition)
    }

    pub(crate) fn head_key(&self, manifest: Name) -> String {
        format!("{}/{:016x}.{manifest}.head", self.heads_folder(manifest.attempt.owner), !manifest.attempt.number)
    }

    pub async fn write_head(&self, manifest: Name) -> Result<(), TierError> {
        Ok(self.store.put(&self.head_key(manifest), Vec::new()).await?)
    }

    /// The next page of an owner's manifests, newest first. It is empty only if no more follow.
    pub(crate) async fn heads(
        &self,
        owner: u64,
        mut from: Option<Cursor>,
    ) -> Result<(Vec<Name>, Option<Cursor>), TierError> {
        loop {
            let page = self.store.list_page(&self.heads_folder(owner), "", from).await?;
            let names =
                page.names.iter().filter_map(|name| Name::parse(name.strip_suffix(".head")?.split_once('.')?.1));
            let mut names = Vec::from_iter(names.filter(|it| (it.kind, it.attempt.owner) == (Kind::Manifest, owner)));
            names.sort_unstable_by_key(|name| std::cmp::Reverse((name.attempt.number, name.end_offset)));
            from = page.next;
            if from.is_none() || !names.is_empty() {
                return Ok((names, from));
            }
        }
    }
}
