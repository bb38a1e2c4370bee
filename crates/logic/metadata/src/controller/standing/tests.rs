//! Tests of the standings: how long a broker is held, and why.

use super::super::tests::{image_of, register_and_unfence, rules};
use super::*;

const ONE: BrokerId = BrokerId(1);

fn at(ms: u64) -> Monotonic {
    Monotonic(ms * 1_000_000)
}

fn cluster() -> (Image, Standings) {
    let rules = Rules { balance_interval: Some(Duration::from_secs(10)), ..rules() };
    (register_and_unfence(image_of(3), 3), Standings::new(&rules))
}

/// The broker fails, and is back 20 s later. Returns its hold in seconds.
fn flap((image, standings): &mut (Image, Standings), broker: BrokerId, failure: Failure, seconds: u64) -> u64 {
    standings.expire(image, at(seconds * 1000));
    standings.on_failed(broker, failure, at(seconds * 1000));
    let back = at((seconds + 20) * 1000);
    standings.on_back(broker, back);
    let standing = standings.describe(image, back).into_iter().find(|it| it.broker == broker);
    standing.and_then(|it| it.held_for).map_or(0, |time| time.as_secs())
}

#[test]
fn the_hold_doubles_up_to_five_minutes_and_ends_with_ten_sound_ones() {
    let cluster = &mut cluster();
    let holds = Vec::from_iter((0..40).map(|number| flap(cluster, ONE, Failure::Down, 45 * number)));
    assert_eq!((&holds[..7], holds[39]), (&[0, 30, 60, 120, 240, 300, 300][..], 300));
    assert_eq!(flap(cluster, ONE, Failure::Down, 45 * 39 + 20 + 600), 0);
}

#[test]
fn a_leader_that_was_cut_off_is_held_from_its_first_failure_on() {
    assert_eq!(flap(&mut cluster(), ONE, Failure::CutOff, 0), 10, "20 of its 30 s have passed");
}

#[test]
fn a_quick_crash_loop_counts_as_several_failures() {
    let (image, mut standings) = cluster();
    (0..6).for_each(|number| standings.on_failed(ONE, Failure::Down, at(2_000 * number)));
    assert_eq!(standings.describe(&image, at(10_000))[0].failures, 2);
}

#[test]
fn no_broker_is_held_while_most_would_be() {
    let cluster = &mut cluster();
    let holds =
        [1, 1, 2, 2].into_iter().zip([0, 6, 0, 6]).map(|(id, at)| flap(cluster, BrokerId(id), Failure::Down, at));
    assert_eq!(Vec::from_iter(holds), [0, 30, 0, 0]);
    assert_eq!(cluster.1.held(&cluster.0, at(26_000)), BTreeSet::new());
}

#[test]
fn a_disk_counts_as_working_once_its_broker_stops_reporting_failures() {
    let (_, mut standings) = cluster();
    assert!(standings.has_disk(ONE, at(1)));
    standings.on_disk_reported(ONE, at(100));
    standings.on_disk_reported(ONE, at(350));
    assert!(!standings.has_disk(ONE, at(1_349)) && standings.has_disk(BrokerId(2), at(350)));
    assert!(standings.has_disk(ONE, at(1_350)));
}

#[test]
fn a_stall_counts_across_gaps_in_the_heartbeats_unless_the_controller_was_deaf() {
    let (image, mut standings) = cluster();
    let mut is_confirmed = |ms, was_deaf: bool| {
        was_deaf.then(|| standings.forget_stalls());
        standings.expire(&image, at(ms));
        standings.on_stalls_reported(ONE, &[BrokerId(2)], at(ms));
        !standings.confirmed_stalls(at(ms)).is_empty()
    };
    let reports = [(0, false), (2_500, false), (7_000, true), (9_500, false), (12_000, false), (17_000, false)];
    assert_eq!(reports.map(|(ms, was_deaf)| is_confirmed(ms, was_deaf)), [false, false, false, false, true, false]);
}

#[test]
fn a_warning_counts_until_a_second_after_the_heartbeat_that_ends_it() {
    let (_, mut standings) = cluster();
    for (pace, ms) in [(DiskPace::Stalled, 0), (DiskPace::Unproven, 10_000)] {
        standings.on_disk_pace(ONE, pace, at(ms));
        assert!(!standings.has_sound_disk(ONE, at(ms + 5_000)));
        standings.on_disk_pace(ONE, DiskPace::Slow, at(ms + 5_000));
        assert_eq!([5_999, 6_000].map(|later| standings.has_sound_disk(ONE, at(ms + later))), [false, true]);
    }
}

#[test]
fn the_other_brokers_probe_their_disks_only_when_a_stall_begins() {
    let (image, mut standings) = cluster();
    let mut beat = |broker, pace, ms| {
        standings.on_disk_pace(BrokerId(broker), pace, at(ms));
        let advice = standings.disk_advice(&image, BrokerId(broker), at(ms));
        (advice.must_probe, advice.is_stall_shared)
    };
    assert_eq!(beat(1, DiskPace::Stalled, 0), (false, false));
    assert_eq!(beat(2, DiskPace::Quick, 100), (true, false));
    assert_eq!(beat(2, DiskPace::Unproven, 900), (true, false));
    assert_eq!(beat(1, DiskPace::Stalled, 950), (false, false));
    assert_eq!(beat(3, DiskPace::Unproven, 1_000), (false, false));
    assert_eq!(beat(1, DiskPace::Stalled, 1_200), (false, true));
}

#[test]
fn a_follower_that_waits_for_its_disk_does_not_show_that_its_leader_is_cut_off() {
    let (_, mut standings) = cluster();
    standings.on_disk_pace(BrokerId(2), DiskPace::Slow, at(0));
    [0, 4_000].into_iter().for_each(|ms| standings.on_stalls_reported(ONE, &[BrokerId(2), BrokerId(3)], at(ms)));
    assert_eq!(standings.confirmed_stalls(at(4_000))[&ONE], BTreeSet::from([BrokerId(3)]));
}
