//! The cost of a long history.

use super::*;

#[test]
fn requests_and_the_manifest_do_not_grow_with_the_history() {
    with_rig(async |rig| {
        // As a build without volumes has left it.
        rig.layout = Layout { page_entries: 8, is_current: false, packs_all: false };
        rig.tier = rig.attempt(640).await;
        rig.layout.is_current = true;
        rig.upload(1).await;
        assert_eq!(rig.folder.read_list(rig.manifest()).await.unwrap().entries.len(), 11);

        let before = rig.store.requests();
        assert_eq!(rig.restore("ours", false).await.unwrap().tiers[&0].end_offset, 641 * 4);
        assert!(rig.store.requests() - before <= 18, "{} requests", rig.store.requests() - before);

        rig.folder = Folder::new(rig.folder.store.clone(), ListCache::new(1 << 20), topic(), 0);
        let (before, names) = (rig.store.requests(), rig.names().await);
        rig.trim(4).await;
        for _ in 0..2 {
            rig.sweep_with(BTreeSet::new(), false).await.unwrap();
        }
        assert!(rig.store.requests() - before <= 20, "{} requests", rig.store.requests() - before);
        let gone = Vec::from_iter((&names - &rig.names().await).iter().map(|name| (name.kind, name.end_offset)));
        assert_eq!(gone, [(Kind::Manifest, 641 * 4), (Kind::Upload, 4)]);
    });
}

#[test]
fn without_failed_uploads_a_sweep_needs_no_listing() {
    with_rig(async |rig| {
        rig.upload(30).await;
        for offset in [0, 5, 12, 37, 100] {
            rig.trim(offset).await;
            for _ in 0..2 {
                rig.sweep_with(BTreeSet::new(), false).await.unwrap();
            }
            assert_eq!(rig.names().await, rig.referenced().await, "{offset}");
        }
    });
}

#[test]
fn missing_heads_do_not_shorten_the_restore_of_a_long_history() {
    with_rig(async |rig| {
        rig.tier = rig.attempt(999).await;
        // The first manifest without a head is far from the last one with a head. The second has another owner.
        for (cluster, uploads) in [("ours", 1_000), ("copy", 1)] {
            rig.image = Image::empty(cluster, []);
            rig.tier = rig.attempt(uploads).await;
            rig.lose(|key| key.ends_with(&format!("{}.head", rig.manifest())));
            assert_eq!(rig.restore(cluster, false).await.unwrap().tiers[&0].end_offset, rig.tier.end_offset);
        }
    });
}
