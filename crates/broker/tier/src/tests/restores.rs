//! What a restore finds.

use super::*;

#[test]
fn a_restore_takes_only_what_its_writer_has_written_or_inherited() {
    for is_current in [false, true] {
        with_rig(async move |rig| {
            rig.layout.is_current = is_current;
            for (partition, originals, rehearsals) in [(0, 0, 1), (1, 1, 2), (2, 2, 0)] {
                rig.folder = Folder::new(rig.folder.store.clone(), ListCache::default(), topic(), partition);
                (rig.image, rig.tier) = (Image::empty("ours", []), Tier::default());
                rig.upload(originals).await;
                rig.image = Image::empty("rehearsal", []);
                rig.upload(rehearsals).await;
            }
            let survey = Survey::take(&rig.folder.store, topic(), Scope::Objects).await.unwrap();
            assert_eq!(survey.writers.len(), 2);
            let [ours, rehearsal] = ["ours", "rehearsal"].map(|cluster| name::owner_of(cluster, 0, topic()));
            for (line, ends) in [(&[ours][..], &[(1, 4), (2, 8)][..]), (&[rehearsal, ours], &[(0, 4), (1, 12), (2, 8)])]
            {
                let survey = Survey::take(&rig.folder.store, topic(), Scope::Objects).await.unwrap();
                let tiers = survey.restore(line, false, true).await.unwrap().unwrap().tiers;
                assert_eq!(Vec::from_iter(tiers.iter().map(|(index, tier)| (*index, tier.end_offset))), ends);
            }
        });
    }
}

#[test]
fn a_store_that_lacks_its_newest_objects_is_restored_only_on_request() {
    for (suffix, end_offset, flaws) in [("/0", 8, &[4, 8][..]), ("/index", 8, &[4, 8]), (".manifest", 8, &[4, 8])] {
        with_rig(async move |rig| {
            rig.upload(2).await;
            rig.lose(|key| key.contains("/8-") && key.ends_with(suffix));
            assert!(rig.restore("ours", false).await.is_err_and(|error| error.to_string().contains(suffix)));
            let tier = &rig.restore("ours", true).await.unwrap().tiers[&0];
            assert_eq!((tier.end_offset, &tier.flaws[..]), (end_offset, flaws));
        });
    }
}

#[test]
fn neither_missing_heads_nor_a_missing_folder_shorten_a_restore_silently() {
    with_rig(async |rig| {
        rig.upload(2).await;
        rig.lose(|key| key.contains(".8-"));
        assert_eq!(rig.restore("ours", false).await.unwrap().tiers[&0].end_offset, 8);
        rig.lose(|key| key.starts_with(&*rig.folder.path));
        assert!(rig.restore("ours", false).await.is_err());
    });
}

#[test]
fn a_partition_without_manifests_does_not_pass_for_empty() {
    with_rig(async |rig| {
        rig.upload(1).await;
        (rig.folder, rig.tier) =
            (Folder::new(rig.folder.store.clone(), ListCache::default(), topic(), 1), Tier::default());
        rig.tier = rig.attempt(3).await;
        for lost in ["/1/12-", ".12-"] {
            rig.lose(|key| key.contains(lost));
            assert!(rig.restore("ours", false).await.is_err());
            let tier = &rig.restore("ours", true).await.unwrap().tiers[&1];
            assert_eq!((tier.start_offset, tier.end_offset), (0, 8));
        }
    });
}
