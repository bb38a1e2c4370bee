//! Each test is a transcript: the sizes of some logs in KiB, and what the planner makes of them.

use std::time::Duration;

use model::TopicId;
use storage::log::Unwritten;

use super::*;

const NOW: Monotonic = Monotonic(1);
const FREE: Room = Room::UNLIMITED;
const CROWDED: Room = Room { is_crowded: true, ..FREE };

fn id(topic: u128, partition: i32) -> PartitionId {
    PartitionId { topic_id: TopicId(uuid::Uuid::from_u128(topic)), partition }
}

fn numbers(group: Vec<PartitionId>) -> Vec<i32> {
    group.into_iter().map(|id| id.partition).collect()
}

fn planner() -> Planner {
    Planner::new(JournalBounds::default(), None)
}

fn dirty(number: i32, kib: usize) -> Dirty {
    Dirty {
        id: id(1, number),
        bytes: kib << 10,
        journal_only_bytes: 0,
        can_use_journal: true,
        last_batch_bytes: kib << 10,
        overwrites: false,
        has_directory: true,
        is_committed: false,
    }
}

fn routes(planner: &mut Planner, sizes: &[usize], has_entry: bool) -> String {
    routes_in(planner, sizes, FREE, has_entry)
}

fn routes_in(planner: &mut Planner, sizes: &[usize], room: Room, has_entry: bool) -> String {
    let logs = Vec::from_iter(sizes.iter().zip(0..).map(|(kib, number)| dirty(number, *kib)));
    let routes = planner.cycle(NOW, &logs, room, has_entry);
    Vec::from_iter(routes.chunk_by(PartialEq::eq).map(|run| format!("{} {:?}", run.len(), run[0]))).join(", ")
}

fn cycle(sizes: &[usize], has_entry: bool) -> String {
    routes(&mut planner(), sizes, has_entry)
}

#[test]
fn cheap_commits_lower_the_size_of_small_writes_and_the_operator_has_the_last_word() {
    let lone = |write_once_kib: Option<usize>, commit_us| {
        let mut planner = Planner::new(JournalBounds::default(), write_once_kib.map(|kib| kib << 10));
        planner.commits.writes.on_ended(NOW, Duration::from_micros(50));
        planner.commits.flushes.on_ended(NOW, Duration::from_micros(commit_us));
        [8, 16, 24, 100, 200].into_iter().find(|kib| routes(&mut planner, &[*kib], true) == "1 File")
    };
    assert_eq!([lone(None, 50), lone(None, 1_000), lone(None, 5_000)], [Some(16), Some(16), Some(200)]);
    assert_eq!([lone(Some(12), 50), lone(Some(12), 5_000), lone(Some(1_000), 50)], [Some(16), Some(16), Some(200)]);
}

#[test]
fn a_shard_with_many_writes_keeps_the_journal_unless_its_drive_is_short_of_bytes() {
    let (mut planner, mut now) = (planner(), NOW);
    planner.commits.writes.on_ended(NOW, Duration::from_micros(50));
    planner.commits.flushes.on_ended(NOW, Duration::from_micros(50));
    let mut route_after_a_second = |writes: u32, shortage| {
        let cycles = (0..writes).map(|_| {
            now = now.after(Duration::from_secs(1) / writes);
            planner.cycle(now, &[dirty(0, 16)], Room { shortage, ..FREE }, true)[0]
        });
        cycles.reduce(|_, later| later).unwrap()
    };
    assert_eq!(route_after_a_second(1_900, None), Route::File);
    assert_eq!(route_after_a_second(8_000, None), Route::Journal);
    assert_eq!(route_after_a_second(8_000, Some(Shortage::Bytes)), Route::File);
    assert_eq!(route_after_a_second(100, None), Route::File);
    assert_eq!(route_after_a_second(100, Some(Shortage::Operations)), Route::Journal);
}

#[test]
fn small_batches_that_a_busy_shard_joins_keep_the_journal_unless_the_operator_favours_endurance() {
    let route = |write_once_bytes| {
        let mut planner = Planner::new(JournalBounds::default(), write_once_bytes);
        planner.commits.writes.on_ended(NOW, Duration::from_micros(50));
        planner.commits.flushes.on_ended(NOW, Duration::from_micros(50));
        planner.cycle(NOW, &[Dirty { last_batch_bytes: 9 << 10, ..dirty(0, 45) }], FREE, true)[0]
    };
    assert_eq!([route(None), route(Some(24 << 10))], [Route::Journal, Route::File]);
}

#[test]
fn large_committed_writes_wait_for_a_group_until_the_log_gets_a_newer_batch() {
    let mut planner = planner();
    let committed = |number, kib| Dirty { is_committed: true, ..dirty(number, kib) };
    let logs = [committed(0, 100), committed(1, 4), dirty(2, 100)];
    assert_eq!(planner.cycle(NOW, &logs, FREE, true), [Route::Turn(Lane::Copies), Route::Journal, Route::Journal]);
    assert_eq!(planner.cycle(NOW, &[committed(0, 200)], FREE, true), [Route::Turn(Lane::Copies)]);
    assert_eq!(numbers(planner.copies.waiting().collect()), [0]);
    assert_eq!(planner.cycle(NOW, &[dirty(0, 201)], FREE, true), [Route::File]);
}

#[test]
fn small_cycles_and_small_writes_use_the_journal() {
    assert_eq!(cycle(&[100], true), "1 Journal");
    assert_eq!(cycle(&[20; 4], true), "4 Journal");
    assert_eq!(cycle(&[512], true), "1 File");
    assert_eq!(cycle(&[100; 32], true), "32 File");
    assert_eq!(cycle(&[512, 100, 1], true), "2 File, 1 Journal");
}

#[test]
fn a_busy_shard_writes_the_usual_batches_of_clients_to_reused_segments_only_once() {
    let route = |logs, kib: usize, overwrites| {
        let log = |number| Dirty { overwrites, ..dirty(number, kib) };
        planner().cycle(NOW, &Vec::from_iter((0..logs).map(log)), FREE, true)[0]
    };
    assert_eq!(route(32, 16, true), Route::File);
    assert_eq!([route(32, 16, false), route(32, 8, true), route(4, 16, true)], [Route::Journal; 3]);
}

#[test]
fn the_work_of_a_cycle_is_bounded() {
    assert_eq!(cycle(&[1; 1_000], true), "985 Journal, 15 NextCycle");
    assert_eq!(cycle(&[1; 1_000], false), "128 File, 872 Turn(Flood)");
    let within_256_kib =
        |sizes: &[usize]| routes_in(&mut planner(), sizes, Room { cycle_bytes: 256 << 10, ..FREE }, true);
    assert_eq!(within_256_kib(&[100; 4]), "2 File, 2 Turn(Flood)");
    assert_eq!(within_256_kib(&[1_000]), "1 Turn(Flood)");
    let sizes = Vec::from_iter([8; 100].into_iter().chain([1]));
    assert_eq!(within_256_kib(&sizes), "32 Journal, 68 NextCycle, 1 Journal", "the smallest write passes");
}

#[test]
fn the_cycles_of_a_crowded_drive_take_only_quiet_logs() {
    let planner = &mut planner();
    assert_eq!(routes_in(planner, &[16, 1], CROWDED, true), "1 Turn(Flood), 1 Journal");
    let id = planner.flood.pop().unwrap();
    planner.on_turn(Lane::Flood, id, 16 << 10);
    assert_eq!(routes_in(planner, &[1, 1], CROWDED, false), "1 Turn(Flood), 1 File");
    planner.flood.pop().unwrap();
    assert_eq!(
        routes_in(planner, &[16, 1], Room { shortage: Some(Shortage::Operations), ..CROWDED }, true),
        "2 Journal"
    );
    assert_eq!(routes(planner, &[16, 1], true), "2 Journal");
}

#[test]
fn a_busy_log_leaves_the_journal_only_if_the_drive_stays_crowded() {
    let route = |room, seconds_later| {
        let (mut planner, log) = (planner(), Dirty { journal_only_bytes: 500 << 10, ..dirty(0, 1) });
        planner.cycle(NOW, &[], FREE, true);
        planner.on_written_back(log.id, 400 << 10);
        planner.cycle(NOW.after(Duration::from_secs(seconds_later)), &[log], room, true)[0]
    };
    let lasting = Room { shortage: Some(Shortage::Bytes), ..CROWDED };
    assert_eq!(route(lasting, 1), Route::Turn(Lane::Flood));
    assert_eq!([route(CROWDED, 1), route(lasting, 2)], [Route::Journal; 2]);
}

#[test]
fn a_log_that_has_written_less_gets_the_earlier_turn() {
    let mut turns = Turns::default();
    (0..3).for_each(|number| turns.push(id(1, number)));
    let mut take = |kib: usize| {
        let id = turns.pop().unwrap();
        turns.charge(id, kib << 10);
        turns.push(id);
        id.partition
    };
    assert_eq!([256, 256, 100, 100, 100, 256].map(&mut take), [0, 1, 2, 2, 2, 0]);
}

#[test]
fn new_logs_are_written_in_small_groups_in_which_topics_take_turns() {
    let mut planner = planner();
    let ids = (0..9).map(|number| id(1, number)).chain([id(2, 77)]);
    let dirty = Vec::from_iter(ids.map(|id| Dirty { id, can_use_journal: false, has_directory: false, ..dirty(0, 0) }));
    assert_eq!(planner.cycle(NOW, &dirty, FREE, true), [Route::Deferred; 10]);
    assert_eq!(numbers(planner.deferred.group(NOW)), [0, 77, 1, 2, 3, 4, 5, 6]);
    assert_eq!((planner.deferred.group(NOW), planner.groups_since()), (Vec::new(), Some(NOW)));
    planner.deferred.on_written();
    assert_eq!(numbers(planner.deferred.group(NOW)), [7, 8]);
}

/// Each log has grown, and its number is that of its newest entry.
fn write_back(state: &mut WriteBacks, sizes: &[usize], awaited: Option<i32>) -> Vec<i32> {
    let ids = (0..sizes.len() as i32).map(|number| id(1, number));
    ids.clone().for_each(|id| state.on_owed(id));
    let group = state.group(Room { cycle_bytes: 8 << 20, ..FREE }, ids, awaited.is_some(), |id| Unwritten {
        bytes: sizes[id.partition as usize] << 10,
        newest_entry: Some(id.partition as u64),
        is_awaited: awaited == Some(id.partition),
        is_pressing: false,
        can_write: true,
    });
    state.on_written();
    numbers(group)
}

#[test]
fn logs_that_are_due_together_write_back_as_the_journal_grows() {
    let mut state = WriteBacks::default();
    state.on_entry(1_000 << 10, false);
    assert_eq!(write_back(&mut state, &[1200, 8, 1200, 1200], None), [0, 2]);
    state.on_entry(400 << 10, false);
    assert_eq!(write_back(&mut state, &[8, 8, 8, 1200], None), [0; 0]);
    state.on_entry(400 << 10, false);
    assert_eq!(write_back(&mut state, &[8, 8, 8, 1200], Some(3)), [3]);
    state.on_entry(500 << 10, true);
    assert_eq!(
        write_back(&mut state, &[1200; 4], None),
        [0, 1],
        "a group is bounded, and keeps the rest of its credit"
    );
    assert_eq!(write_back(&mut state, &[8, 8, 1200, 1200], None), [2, 3]);
}

#[test]
fn small_logs_write_back_when_they_are_asked_or_hold_up_the_journal() {
    let mut state = WriteBacks::default();
    state.on_entry(4 << 10, false);
    assert_eq!(write_back(&mut state, &[8; 4], Some(2)), [2]);
    assert_eq!(write_back(&mut state, &[8; 4], None), [0; 0]);
    state.request(id(1, 3));
    assert_eq!(write_back(&mut state, &[8; 4], None), [3]);
}

#[test]
fn quiet_logs_wait_within_their_allowance_unless_they_are_needed() {
    let due = |allowance, pressing| {
        let log = |number| quiet::QuietLog {
            id: id(1, number),
            rounds_unwritten: 10 - number as usize,
            unwritten: Unwritten { bytes: 64 << 10, is_pressing: pressing == Some(number), ..Unwritten::default() },
        };
        numbers(quiet::QuietLogs::choose_write_backs((0..7).map(log).collect(), allowance).due.into())
    };
    assert_eq!(due(PostponementAllowance::new(32 << 20, 1), None), [0]);
    assert_eq!(due(PostponementAllowance::new(32 << 20, 1), Some(3)), [3, 0]);
    assert_eq!(due(PostponementAllowance::new(1 << 20, 1), None), [0, 5, 6]);
    assert_eq!(due(PostponementAllowance::new(32 << 20, 1024), None), [0, 5, 6]);
}
