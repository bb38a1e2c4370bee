//! The objects of one partition, in a simulated store.

mod history;
mod losses;
mod restores;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use metadata::image::{Image, Tier};
use model::{LeaderEpoch, ProducerId, TopicId};
use records::batch::{BatchBuilder, NewRecord};
use remote_store::sim::SimStore;
use runtime::sim::SimRuntime;
use storage::index::AbortEntry;
use storage::log::{Block, ClosedSegment, NewBlock, Outline, ReadDone};

use super::destroy::{self, Sweep};
use super::find::{Found, Scope, Survey};
use super::retain::{self, Limits};
use super::*;

/// A leader and its controller. Each upload has two blocks of two records, and three uploads make a page.
struct Rig {
    store: SimStore,
    folder: Folder,
    image: Image,
    tier: Tier,
    attempts: u64,
    layout: Layout,
}

const FOR_EVER: Limits = Limits { ms: None, bytes: None, now_ms: 0 };

fn topic() -> TopicId {
    TopicId(Default::default())
}

fn with_rig(test: impl AsyncFnOnce(&mut Rig) + 'static) {
    let (runtime, store) = (SimRuntime::new(1), SimStore::default());
    let (executor, rt) = runtime.new_executor("shard");
    let folder = Folder::new(store.attach(&rt), ListCache::default(), topic(), 0);
    let layout = Layout { page_entries: 3, is_current: true, packs_all: false };
    let mut rig = Rig { layout, store, folder, image: Image::empty("ours", []), tier: Tier::default(), attempts: 0 };
    rt.spawn(async move { test(&mut rig).await });
    runtime.run_ready();
    while let Some(due) = runtime.next_due() {
        runtime.run_due(due);
        runtime.run_ready();
    }
    assert_eq!(runtime.task_count(executor), 0);
}

/// Out of order, and with repetitions.
fn timestamp(offset: i64) -> i64 {
    offset * 17 % 29
}

async fn block(offsets: Range<i64>, aborts: &[AbortEntry]) -> NewBlock {
    let batch = |offset| BatchBuilder::new(timestamp(offset)).at(offset, LeaderEpoch(1)).with(NewRecord::value(b"v"));
    let mut read = ReadDone::default();
    read.records = Vec::from_iter(offsets.clone().flat_map(|offset| batch(offset).build())).into();
    read.next_offset = offsets.end;
    NewBlock::of(offsets.start, &read, aborts).await.unwrap()
}

impl Rig {
    /// Writes the next tier, without committing it.
    async fn attempt(&mut self, uploads: usize) -> Tier {
        self.attempts += 1;
        if self.layout.is_current {
            self.owners().await;
        }
        let (number, mut end_offset) = (self.tier.number + 1, self.tier.end_offset);
        let attempt = Attempt::new(&self.image, topic(), number, self.attempts);
        let mut manifest = self.folder.manifest_of(&self.tier).await.unwrap();
        let (cluster_id, written_ms) = (self.image.cluster_id().to_owned(), self.attempts as i64);
        manifest.origin = Some(Origin { cluster_id, written_ms, ..Origin::default() });
        for _ in 0..uploads {
            end_offset += 4;
            let (name, mut part) = (attempt.name(Kind::Upload, end_offset), Part::new(0));
            for start in [end_offset - 4, end_offset - 2] {
                part.push(block(start..start + 2, &[]).await, 100 * end_offset);
            }
            let entries = self.folder.write_part(name, &part).await.unwrap();
            let preceding = self.folder.preceding(&manifest.entries).await.unwrap();
            manifest
                .entries
                .push(self.folder.write_list(name, &List { entries, preceding, ..List::default() }).await.unwrap());
        }
        let stored = self.folder.write_manifest(attempt, manifest, self.layout).await.unwrap();
        Tier { number, end_offset, stored, ..self.tier.clone() }
    }

    async fn upload(&mut self, count: usize) {
        for _ in 0..count {
            self.tier = self.attempt(1).await;
        }
    }

    async fn trim(&mut self, offset: i64) {
        self.tier = self.tier.trimmed(offset);
        self.tier = self.attempt(0).await;
    }

    async fn owners(&self) -> FolderOwners {
        let parents = Name::of(&self.tier).map(|name| name.attempt.owner).into_iter().collect();
        FolderOwners::register_as(&self.folder.store, topic(), owner(&self.image, topic()), parents).await.unwrap()
    }

    async fn restore(&self, cluster: &str, allows_missing: bool) -> Result<Found, TierError> {
        let survey = Survey::take(&self.folder.store, topic(), Scope::Objects).await?;
        let line = survey.line(name::owner_of(cluster, 0, topic()));
        survey.restore(&line, allows_missing, true).await.map(Option::unwrap)
    }

    /// Removes the objects whose keys `matches` accepts.
    fn lose(&self, matches: impl Fn(&str) -> bool) {
        let keys = self.store.objects().into_keys().filter(|key| matches(key));
        assert!(keys.filter_map(|key| self.store.set_object(&key, None)).count() > 0);
    }

    async fn sweep(&mut self, deletes_inherited: bool) -> Result<(), TierError> {
        self.sweep_with(self.names().await, deletes_inherited).await
    }

    async fn sweep_with(&mut self, listed: BTreeSet<Name>, deletes_inherited: bool) -> Result<(), TierError> {
        let signs = Signs::read(&self.folder.store, &self.image).await?;
        let image = Arc::new(self.image.clone());
        let remover = &Remover::new(self.owners().await, signs, deletes_inherited, move || image.clone());
        let sweep = Sweep { folder: &self.folder, remover, ripe: &self.tier, current: &|| Some(self.tier.clone()) };
        sweep.among(listed.into_iter().collect()).await?;
        sweep.outdated().await?;
        (self.tier.gc_horizon, self.tier.number) = (destroy::gc_horizon(&self.tier, 0), self.tier.number + 1);
        Ok(())
    }

    async fn names(&self) -> BTreeSet<Name> {
        let mut names = BTreeSet::new();
        self.folder.scan("", |name| _ = names.insert(name)).await.unwrap();
        names
    }

    async fn referenced(&self) -> BTreeSet<Name> {
        let (mut open, mut names) = (Vec::from_iter(Name::of(&self.tier)), BTreeSet::new());
        while let Some(name) = open.pop() {
            let list = self.folder.read_list(&name.to_string()).await.unwrap();
            open.extend(list.from(self.tier.start_offset).iter().filter_map(|entry| Name::parse(&entry.name)));
            names.insert(name);
        }
        names
    }

    fn manifest(&self) -> &str {
        &self.tier.stored.as_ref().unwrap().manifest
    }
}

#[test]
fn searches_by_time_find_what_a_scan_finds_from_every_start() {
    with_rig(async |rig| {
        rig.upload(7).await;
        let load = async |place: &Place| rig.folder.read_block(place).await.map(Rc::new);
        for start in 0..28 {
            let newest = rig.folder.max_timestamp(rig.manifest(), start, &load).await.unwrap();
            assert_eq!(Some(newest), (start..28).map(timestamp).max());
            for wanted in [0, 14, 25, 28, 29] {
                let found = rig.folder.first_since(rig.manifest(), start..27, wanted, &load).await.unwrap();
                assert_eq!(found.map(|it| it.offset), (start..27).find(|offset| timestamp(*offset) >= wanted));
            }
        }
    });
}

#[test]
fn a_trim_into_an_old_page_outlasts_uploads_and_a_restore() {
    with_rig(async |rig| {
        rig.upload(7).await;
        rig.trim(5).await;
        rig.upload(3).await;
        let found = rig.restore("ours", false).await.unwrap().tiers.remove(&0).unwrap();
        assert_eq!((found.start_offset, found.end_offset, &found.stored), (5, 40, &rig.tier.stored));
        let stored = found.stored.unwrap();
        assert_eq!((stored.bytes, stored.first_ms), (9 * stored.first_bytes, 800));
    });
}

#[test]
fn retention_drops_whole_uploads_across_pages() {
    with_rig(async |rig| {
        rig.upload(7).await;
        let each = rig.tier.stored.as_ref().unwrap().first_bytes;
        for (ms, bytes, start) in
            [(None, None, 0), (Some(1000), None, 16), (None, Some(3 * each), 20), (None, Some(3 * each + 1), 16)]
        {
            let mut manifest = rig.folder.manifest_of(&rig.tier).await.unwrap();
            rig.folder.expire(&mut manifest, Limits { ms, bytes, now_ms: 3000 }, each).await.unwrap();
            assert_eq!(manifest.start_offset, start, "{ms:?} {bytes:?}");
        }
    });
}

#[test]
fn a_sweep_removes_only_what_was_unused_at_the_gc_horizon() {
    with_rig(async |rig| {
        rig.upload(4).await;
        for round in 0..8 {
            let (at_horizon, before) = (rig.referenced().await, rig.names().await);
            rig.sweep(false).await.unwrap();
            rig.attempt(1).await;
            rig.upload(round % 3).await;
            rig.trim(7 * round as i64).await;
            rig.attempt(2).await;
            let newer = &rig.names().await - &before;
            rig.sweep(false).await.unwrap();
            assert!(rig.names().await.is_superset(&(&at_horizon | &newer)), "{round}");
            rig.sweep(false).await.unwrap();
            assert_eq!(rig.names().await, rig.referenced().await, "{round}");
        }
    });
}

#[test]
fn another_cluster_removes_the_originals_objects_only_on_an_operators_word() {
    with_rig(async |rig| {
        rig.upload(4).await;
        let originals = rig.names().await;
        rig.image = Image::empty("restored", []);
        rig.upload(1).await;
        rig.trim(20).await;
        for (deletes_inherited, left) in [(false, None), (false, Some(originals)), (true, Some(BTreeSet::new()))] {
            rig.sweep(deletes_inherited).await.unwrap();
            assert!(left.is_none() || left == Some(rig.names().await));
        }
    });
}

#[test]
fn an_operators_word_does_not_cover_the_objects_of_a_copy_or_a_sibling() {
    with_rig(async |rig| {
        rig.upload(1).await;
        let (original, before) = ((rig.image.clone(), rig.tier.clone()), rig.names().await);
        rig.image = Image::empty("copy", []);
        rig.upload(1).await;
        let of_copy = &rig.names().await - &before;
        (rig.image, rig.tier) = original;
        for cluster in ["ours", "ours", "sibling", "sibling"] {
            rig.image = Image::empty(cluster, []);
            rig.sweep(true).await.unwrap();
        }
        assert!(rig.names().await.is_superset(&of_copy));
    });
}

#[test]
fn an_object_from_a_term_of_another_history_stops_all_removals() {
    with_rig(async |rig| {
        rig.upload(2).await;
        rig.sweep(false).await.unwrap();
        let mut twin = Name::parse(rig.manifest()).unwrap();
        twin.attempt.change_id = (7, 7);
        rig.folder.write_list(twin, &List::default()).await.unwrap();
        let before = rig.names().await;
        std::assert_matches!(rig.sweep(false).await, Err(TierError::Shared(_)));
        assert_eq!(rig.names().await, before);
    });
}

#[test]
fn a_sign_of_another_history_stops_removals_and_outlasts_our_own_signs() {
    with_rig(async |rig| {
        let (store, foreign) = (rig.folder.store.clone(), "brokers/ours/signs-0/7-7");
        rig.upload(2).await;
        rig.sweep(false).await.unwrap();
        store.put(foreign, Vec::new()).await.unwrap();
        Signs::read(&store, &rig.image).await.unwrap().renew(&store, &rig.image).await.unwrap();
        for deletes_inherited in [false, true] {
            std::assert_matches!(rig.sweep(deletes_inherited).await, Err(TierError::Twin(key)) if key == foreign);
        }
        assert_ne!(rig.names().await, rig.referenced().await);
        store.delete(foreign).await.unwrap();
        rig.sweep(false).await.unwrap();
        assert_eq!(rig.names().await, rig.referenced().await);
    });
}

#[test]
fn neighbours_take_one_request_and_damage_to_one_spares_the_other() {
    with_rig(async |rig| {
        rig.upload(2).await;
        let locate = async |offset| rig.folder.locate(rig.manifest(), offset, 8).await.unwrap();
        let places = [locate(0).await, locate(2).await];
        assert!(places[1].follows(&places[0]) && !locate(6).await.follows(&places[0]));
        rig.store.damage(&format!("{}/{}/0", rig.folder.path, places[0].upload), 0);
        let before = rig.store.requests();
        let blocks = rig.folder.read_blocks(&places).await.unwrap();
        let ends = Vec::from_iter(blocks.map(|block| Some(block.ok()?.read(0..8, usize::MAX, None).next_offset)));
        assert_eq!((ends, rig.store.requests() - before), (vec![None, Some(4)], 1));
    });
}

#[test]
fn a_list_survives_a_wrong_bit_and_a_block_reports_it() {
    with_rig(async |rig| {
        rig.upload(3).await;
        for (key, intact) in rig.store.objects() {
            for bit in (0..8 * intact.len() as u64).step_by(397) {
                rig.store.damage(&key, bit);
                let mut damaged = 0;
                for offset in (0..12).step_by(2) {
                    let place = rig.folder.locate(rig.manifest(), offset, 12).await.unwrap();
                    damaged += usize::from(rig.folder.read_block(&place).await.is_err());
                }
                assert_eq!(damaged, usize::from(key.ends_with("/0")), "{key}");
                rig.store.set_object(&key, Some(intact.clone()));
            }
        }
    });
}

#[test]
fn a_read_of_a_block_keeps_its_limits_and_lists_only_the_aborts_that_overlap() {
    with_rig(async |_| {
        let abort = |first_offset, marker_offset| AbortEntry {
            producer_id: ProducerId(1),
            first_offset,
            marker_offset,
            stable_offset: 0,
        };
        let new = block(10..20, &[abort(3, 12), abort(15, 40)]).await;
        let (each, block) = (new.batch_bytes / 10, Block::from_bytes(new.pieces.concat().into()).unwrap());
        let end = |offsets, bytes, first| block.read(offsets, bytes, first).next_offset;
        assert_eq!([end(11..99, 3 * each, None), end(11..13, 9 * each, None), end(11..99, 1, None)], [14, 13, 11]);
        assert_eq!((end(11..99, 1, Some(each)), block.read(11..99, 1, Some(1)).withheld_bytes), (12, Some(each)));
        assert_eq!([12..16, 13..15, 13..16, 11..11].map(|offsets| block.aborted(offsets).len()), [2, 0, 1, 0]);
    });
}

#[test]
fn a_segment_that_is_partly_uploaded_neither_counts_twice_nor_leaves_the_disk() {
    with_rig(async |rig| {
        rig.upload(2).await;
        let each = rig.tier.stored.as_ref().unwrap().first_bytes;
        let segment =
            |offsets, later_bytes| ClosedSegment { offsets, bytes: 5000, later_bytes, newest_ms: 9999, seen_ms: 0 };
        let log = Outline { closed: vec![segment(0..5, 5010), segment(5..10, 10)], lacks_ages: false, rest: (10, 10) };
        let at_most = |bytes| Limits { ms: None, bytes: Some(bytes), now_ms: 50 };
        assert_eq!(
            [each + 10, each + 11].map(|it| retain::needs_manifest(&rig.tier, &log, at_most(it))),
            [true, false]
        );
        assert_eq!([10, 11].map(|it| retain::start_offset(&rig.tier, &log, at_most(it))), [10, 0]);
        assert_eq!(retain::local_start_offset(&rig.tier, &log, Limits { ms: Some(1), ..at_most(u64::MAX) }), 5);
    });
}

#[test]
fn only_names_that_a_broker_writes_are_parsed() {
    assert!(Name::parse("10-2-a-b-c-d.page").is_some());
    for other in ["", "notes.txt", "10-2-a-b-c-d.page.bak", "010-2-a-b-c-d.page", "10-2-a-b-c-d-e.page", "10-2-a.page"]
    {
        assert_eq!(Name::parse(other), None, "{other}");
    }
}
