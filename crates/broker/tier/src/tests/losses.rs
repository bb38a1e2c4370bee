//! Lists that are made again, and sweeps beside lost objects.

use super::*;

impl Rig {
    async fn unfold(&self, tier: &Tier, offset: i64, limits: Limits) -> List {
        let (folder, image, owners) = (&self.folder, &self.image, &self.owners().await);
        Relister { folder, tier, image, owners, limits, later_bytes: 0 }.unfold(offset).await.unwrap().manifest
    }

    async fn uploads(&self) -> Vec<Name> {
        self.referenced().await.into_iter().filter(|name| name.kind == Kind::Upload).collect()
    }
}

fn is_list(key: &str) -> bool {
    [".manifest", ".volume", ".page"].iter().any(|suffix| key.ends_with(suffix))
}

fn covered(manifest: &List) -> Vec<i64> {
    Offsets::from_iter(manifest.entries.iter().map(Entry::offsets)).to_bounds()
}

#[test]
fn any_lost_list_is_made_again_from_the_committed_uploads() {
    with_rig(async |rig| {
        for _ in 0..22 {
            let committed = rig.attempt(1).await;
            rig.attempt(2).await;
            rig.tier = committed;
        }
        rig.trim(5).await;
        let (tier, uploads, objects) = (rig.tier.clone(), rig.uploads().await, rig.store.objects());
        let lists = rig.referenced().await.into_iter().filter(|name| name.kind != Kind::Upload);
        for lost in lists.map(Some).chain([None]) {
            rig.lose(|key| lost.map_or(is_list(key), |name| key.ends_with(&format!("/{name}"))));
            let manifest = rig.unfold(&tier, lost.map_or(5, |name| name.end_offset - 1), FOR_EVER).await;
            let (attempt, layout) =
                (Attempt::new(&rig.image, topic(), 99, 0), Layout { packs_all: true, ..rig.layout });
            rig.tier.stored = rig.folder.write_manifest(attempt, manifest, layout).await.unwrap();
            assert_eq!(rig.uploads().await, uploads, "{lost:?}");
            assert_eq!(rig.tier.stored.as_ref().unwrap().bytes, tier.stored.as_ref().unwrap().bytes);
            rig.lose(|_| true);
            objects.iter().for_each(|(key, bytes)| _ = rig.store.set_object(key, Some(bytes.clone())));
        }
    });
}

#[test]
fn a_missing_upload_leaves_a_hole_unless_retention_drops_it() {
    with_rig(async |rig| {
        rig.upload(8).await;
        rig.lose(|key| is_list(key) || key.contains("/16-"));
        for (now_ms, start_offset, bounds) in [(0, 0, &[0, 12, 16, 32][..]), (1601, 16, &[16, 32])] {
            let manifest = rig.unfold(&rig.tier, 0, Limits { ms: Some(0), now_ms, ..FOR_EVER }).await;
            assert_eq!((manifest.start_offset, &covered(&manifest)[..]), (start_offset, bounds));
        }
    });
}

#[test]
fn the_uploads_of_a_rehearsal_fill_no_hole() {
    with_rig(async |rig| {
        rig.upload(1).await;
        let original = (rig.image.clone(), rig.tier.clone());
        (rig.image, rig.layout.is_current) = (Image::empty("rehearsal", []), false);
        rig.upload(3).await;
        (rig.image, rig.tier) = original;
        rig.upload(3).await;
        let ours = format!("{:x}", owner(&rig.image, topic()));
        rig.lose(|key| key.contains(&ours));
        assert_eq!(covered(&rig.unfold(&rig.tier, 0, FOR_EVER).await), [0; 0]);
    });
}

#[test]
fn a_sweep_goes_on_beside_lost_objects_and_spares_what_a_lost_page_may_name() {
    with_rig(async |rig| {
        rig.upload(8).await;
        rig.trim(4).await;
        let needed = rig.referenced().await;
        rig.lose(|key| key.contains("/8-") || key.contains("/24-") && key.ends_with(".page"));
        let needed = &needed & &rig.names().await;
        for _ in 0..2 {
            rig.sweep(false).await.unwrap();
        }
        let left = rig.names().await;
        assert!(left.is_superset(&needed) && left.iter().all(|name| name.end_offset > 4), "{left:?}");
    });
}

#[test]
fn an_ancestors_uploads_count_only_up_to_the_fork() {
    with_rig(async |rig| {
        rig.upload(2).await;
        let forks = vec![metadata::image::Fork { owner: owner(&rig.image, topic()), end_offset: 8 }];
        let inherited = Tier { forks, ..rig.tier.clone() };
        rig.upload(1).await;
        (rig.image, rig.tier) = (Image::empty("restored", []), inherited);
        rig.upload(3).await;
        let ours = format!("{:x}", owner(&rig.image, topic()));
        rig.lose(|key| key.contains(&ours) && (is_list(key) || !key.contains("/20-")));
        assert_eq!(covered(&rig.unfold(&rig.tier, 0, FOR_EVER).await), [0, 8, 16, 20]);
    });
}

#[test]
fn blocks_are_found_without_their_positions_unless_they_are_damaged() {
    with_rig(async |_| {
        let abort =
            |id| AbortEntry { producer_id: ProducerId(id), first_offset: 0, marker_offset: 9, stable_offset: 0 };
        let blocks = [block(0..2, &[abort(2), abort(0)]).await, block(2..3, &[]).await, block(3..6, &[abort(6)]).await];
        let mut part = Vec::from_iter(blocks.iter().flat_map(|block| block.pieces.concat()));
        let mut rest = part.clone().into();
        for block in &blocks {
            let found = NewBlock::split_from(&mut rest).await.unwrap();
            assert_eq!((&found.offsets, found.pieces.concat()), (&block.offsets, block.pieces.concat()));
        }
        part[blocks[0].batch_bytes - 2] ^= 1;
        assert!(rest.is_empty() && NewBlock::split_from(&mut part.into()).await.is_none());
    });
}
