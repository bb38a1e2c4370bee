//! Identifies at startup which partition each directory belongs to, and decides what becomes of the directories that
//! the metadata does not know.
//!
//! *Invariants*: a directory is destroyed only if the metadata remembers the deletion of its topic. A name alone never
//! identifies a directory: it may be that of an earlier topic with the same name.

use std::collections::BTreeMap;
use std::path::PathBuf;

use metadata::image::{Image, Topic};
use model::{PartitionId, TopicId};
use storage::data_dir::aside::{Cause, Disposal};
use storage::data_dir::partitions::PartitionDir;
use storage::data_dir::{DataDir, DataDirError};
use storage::destroy::DeleteReason;

/// A damaged character changes at most 6 bits of an id. Two random ids differ in about 64.
const DAMAGED_BITS_MAX: u32 = 12;

type Sorted = (BTreeMap<PartitionId, PathBuf>, Vec<(PartitionDir, Disposal)>);

/// Returns the directories of the known partitions, and the others. `has_traces` says whether the data directory's
/// checkpoints or epoch journals name a partition.
pub(super) async fn sort(
    data_dir: &DataDir,
    image: &Image,
    has_traces: impl Fn(PartitionId) -> bool,
) -> Result<Sorted, DataDirError> {
    let (mut homes, mut unknown) = Sorted::default();
    for dir in data_dir.partition_dirs().await? {
        match identify(&dir, image, &has_traces) {
            Ok(id) => {
                if dir.id() != Some(id) {
                    let outcome = data_dir.identify(&dir, id.topic_id).await;
                    // A full disk has interrupted its creation. Records must not come before the id, or no deletion would
                    // find them.
                    if outcome.is_err() && data_dir.partition(&dir.topic, id).await.is_ok_and(|home| !home.is_made()) {
                        continue;
                    }
                    let outcome = outcome.map_or_else(|error| error.to_string(), |()| "it is written anew".into());
                    tracing::warn!("{}: its partition.metadata is damaged or missing: {outcome}", dir.path.display());
                }
                homes.insert(id, dir.path);
            }
            Err(disposal) => unknown.push((dir, disposal)),
        }
    }
    Ok((homes, unknown))
}

fn identify(
    dir: &PartitionDir,
    image: &Image,
    has_traces: impl Fn(PartitionId) -> bool,
) -> Result<PartitionId, Disposal> {
    let fits = |topic: &Topic| *topic.directory == *dir.topic && topic.partition(dir.partition).is_some();
    if let Some(id) = dir.id() {
        match image.topic(id.topic_id) {
            Some(topic) if fits(topic) => return Ok(id),
            None if image.was_deleted(id.topic_id) => return Err(Disposal::Destroy(DeleteReason::TopicDeleted)),
            None if !has_traces(id) => {}
            Some(_) | None => return Err(Disposal::SetAside(Cause::Absent)),
        }
    }
    // A replica leaves traces only once it is open, and it opens only if no other topic's directory has its path.
    let named = image.topics().filter(|topic| fits(topic) && dir.topic_id.is_none_or(|id| resemble(id, topic.id)));
    let mut named = named.map(|topic| PartitionId { topic_id: topic.id, partition: dir.partition });
    let cause = if dir.topic_id.is_some() { Cause::Absent } else { Cause::Unidentified };
    named.find(|id| has_traces(*id)).ok_or(Disposal::SetAside(cause))
}

fn resemble(a: TopicId, b: TopicId) -> bool {
    (a.0.as_u128() ^ b.0.as_u128()).count_ones() <= DAMAGED_BITS_MAX
}

#[cfg(test)]
mod tests {
    use metadata::change::{Action, Change, CreateTopics, DeleteTopics, PartitionRecord, SetFeature, TopicRecord};
    use model::level;
    use uuid::Uuid;

    use super::*;

    const LIVE: u128 = 0xffff;
    const DELETED: u128 = 0xffff << 16;
    const OTHER: u128 = 0xffff << 32;

    fn id(bits: u128) -> PartitionId {
        PartitionId { topic_id: TopicId(Uuid::from_u128(bits)), partition: 0 }
    }

    /// The topic `t` was deleted, and created again.
    fn image() -> Image {
        let create = |bits| {
            let partitions = vec![PartitionRecord { replicas: vec![1], isr: vec![1], leader: 1, ..Default::default() }];
            let topic =
                TopicRecord { id: id(bits).topic_id.into(), name: "t".into(), partitions, ..Default::default() };
            Action::CreateTopics(CreateTopics { topics: vec![topic] })
        };
        let level = Action::SetFeature(SetFeature { name: level::FEATURE.into(), level: level::OLDEST });
        let delete = Action::DeleteTopics(DeleteTopics { ids: vec![id(DELETED).topic_id.into()], at_ms: 0 });
        let apply = |image: Image, action| image.apply(image.version() + 1, &Change::new(action)).unwrap().0;
        [level, create(DELETED), delete, create(LIVE)].into_iter().fold(Image::empty("c", []), apply)
    }

    fn identified(stored: Option<u128>, traces: &[u128]) -> Result<PartitionId, Disposal> {
        let topic_id = stored.map(|bits| id(bits).topic_id);
        let dir = PartitionDir { path: "/t-0".into(), topic: "t".into(), partition: 0, topic_id };
        identify(&dir, &image(), |wanted| traces.iter().any(|bits| id(*bits) == wanted))
    }

    #[test]
    fn only_a_remembered_deletion_destroys_a_directory() {
        assert_eq!(identified(Some(LIVE), &[]), Ok(id(LIVE)));
        assert_eq!(identified(Some(DELETED), &[DELETED]), Err(Disposal::Destroy(DeleteReason::TopicDeleted)));
        assert_eq!(identified(Some(OTHER), &[LIVE]), Err(Disposal::SetAside(Cause::Absent)));
    }

    #[test]
    fn a_damaged_id_is_recognised_only_if_the_replica_has_been_open_here() {
        assert_eq!(identified(None, &[LIVE]), Ok(id(LIVE)));
        assert_eq!(identified(Some(LIVE ^ 4), &[LIVE]), Ok(id(LIVE)));
        assert_eq!(identified(None, &[DELETED]), Err(Disposal::SetAside(Cause::Unidentified)));
        assert_eq!(identified(Some(LIVE ^ 4), &[]), Err(Disposal::SetAside(Cause::Absent)));
    }
}
