//! The rule and the watch together, on one group with a busy partition 0 and a partition 1 that each test steers.

use std::collections::BTreeMap;

use extensions::lag::{Amount, Batch, Ends, Lag, Next, Note};
use model::share::{Progress, Unfinished};
use model::{PartitionId, TopicId};

use super::show;
use super::stall::StallTimeout;
use super::watch::{Group, Row, Watch};

const START_MS: i64 = 1_800_000_000_000;
const OLD_MS: i64 = START_MS - 3_600_000;

struct Rig {
    watch: Watch,
    now_ms: i64,
    topic: u8,
    has_member: bool,
    commits: bool,
    /// Whether a consumer commits in each round. `None` means that it does while the group has a member.
    is_committing: Option<bool>,
    commit_ms: i64,
    /// The committed offset in the last round, and the time at which it changed to that value.
    moved: (Option<i64>, i64),
    member_seen_ms: Option<i64>,
    timeout: StallTimeout,
    committed: Option<i64>,
    progress: Option<Progress>,
    ends: Option<Ends>,
    /// From here on, the log has only markers.
    records_end: i64,
    timestamp_ms: Option<i64>,
    searches: usize,
}

fn ends(start: i64, end: i64) -> Option<Ends> {
    Some(Ends { start, stable: None, end, sent_bytes: None })
}

fn rig(committed: Option<i64>, ends: Option<Ends>) -> Rig {
    let (watch, now_ms, records_end, timestamp_ms) = (Watch::default(), START_MS, i64::MAX, Some(OLD_MS));
    Rig {
        watch,
        now_ms,
        topic: 1,
        has_member: true,
        commits: true,
        is_committing: None,
        commit_ms: now_ms,
        moved: (None, now_ms),
        member_seen_ms: None,
        timeout: StallTimeout(150_000),
        committed,
        progress: None,
        ends,
        records_end,
        timestamp_ms,
        searches: 0,
    }
}

impl Rig {
    fn run(&mut self, seconds: i64) -> Lag {
        let topic_id = TopicId::from(groups::record::TopicId([self.topic; 16]));
        for _ in 0..seconds / 2 {
            self.now_ms += 2000;
            let mut group = Group::default();
            let mut known = BTreeMap::new();
            self.note_times();
            group.stall_timeout = self.timeout;
            group.empty_since_ms = self.member_seen_ms.filter(|_| !self.has_member);
            let busy = (self.commits.then_some(self.now_ms), ends(0, self.now_ms));
            for (partition, (committed, ends)) in (0..).zip([busy, (self.committed, self.ends)]) {
                let mut row = Row::new(PartitionId { topic_id, partition }, "t".into());
                row.facts.committed = committed;
                row.commit_ms = committed.map(|_| self.commit_ms);
                row.offset_changed_ms = committed.map(|_| self.moved.1);
                row.member = self.has_member.then(|| "m".into());
                row.members = usize::from(self.has_member);
                if let Some(progress) = self.progress.clone().filter(|_| partition == 1) {
                    row.set_progress(progress.into());
                }
                known.extend(ends.map(|ends| (row.id, ends)));
                group.rows.push(row);
            }
            let searches = self.watch.on_round([("g".into(), group)].into(), &known, self.now_ms);
            self.searches += searches.len();
            let found = searches.into_iter().map(|(id, from)| {
                let is_record = from < self.records_end;
                let offset = if is_record { from } else { known[&id].stable_end() };
                ((id, from), Next { from, offset, is_record, timestamp_ms: self.timestamp_ms.filter(|_| is_record) })
            });
            self.watch.on_searched(&found.collect());
        }
        self.row().lag()
    }

    fn note_times(&mut self) {
        if self.is_committing.unwrap_or(self.has_member) {
            self.commit_ms = self.now_ms;
        }
        if self.has_member {
            self.member_seen_ms = Some(self.now_ms);
        }
        if self.moved.0 != self.committed {
            self.moved = (self.committed, self.now_ms);
        }
    }

    /// Restarts the coordinator, which is down for `seconds` and then knows only what is stored.
    fn restart(&mut self, seconds: i64) {
        self.watch = Watch::default();
        self.now_ms += seconds * 1000;
    }

    fn row(&self) -> &Row {
        let group = &self.watch.groups["g"];
        group.rows.iter().chain(&group.left).find(|row| row.id.partition == 1).expect("each round has it")
    }

    fn stalls_within(&mut self, seconds: i64) -> bool {
        self.run(seconds).note == Some(Note::Stalled)
    }
}

#[test]
fn the_lag_is_what_the_group_can_still_read() {
    for (committed, ends, records, note) in [
        (Some(95), ends(90, 100), Some(5), None),
        (Some(5), ends(90, 100), Some(10), Some(Note::BeforeStart)),
        (Some(150), ends(90, 100), Some(0), Some(Note::BeyondEnd)),
        (None, ends(90, 100), Some(10), Some(Note::NoCommit)),
        (Some(5), None, None, Some(Note::NoLeader)),
    ] {
        let mut rig = rig(committed, ends);
        let lag = rig.run(2);
        assert_eq!((lag.records, lag.note), (records, note));
        assert_eq!(show::figures(&rig.watch)[0].topics[0].1.map(|it| it.0), records);
    }
}

#[test]
fn one_partition_stalls_although_its_offset_is_committed_again_and_others_move() {
    let mut rig = rig(Some(5), ends(0, 9));
    assert!(!rig.stalls_within(150) && rig.stalls_within(2));
    let what = &show::group_troubles(1, &rig.watch)[0].what;
    assert!(what.contains("in t-1") && what.contains("“m” is 4 records behind"), "{what}");
    assert_eq!(rig.searches, 1);
    rig.ends = ends(7, 9);
    assert!(rig.stalls_within(2), "retention is no progress");
    rig.committed = Some(8);
    assert!(!rig.stalls_within(2) && rig.stalls_within(150));
    rig.topic = 2;
    assert!(!rig.stalls_within(2), "it is another topic");
}

#[test]
fn stalled_groups_beyond_the_named_ones_are_counted() {
    let mut all = Watch::default();
    for name in ["a", "b", "c", "d", "e"] {
        let mut rig = rig(Some(5), ends(0, 9));
        assert!(rig.stalls_within(300));
        all.groups.extend(rig.watch.groups.into_values().map(|group| (name.into(), group)));
    }
    let troubles = show::group_troubles(1, &all);
    assert!(troubles.len() == 4 && troubles[3].what.contains("Broker 1 sees stalls in 2 further groups"));
}

#[test]
fn a_stall_outlasts_its_member_until_the_offset_moves_or_the_group_is_idle() {
    for (committed, seconds) in [(6, 2), (5, 602)] {
        let mut rig = rig(Some(5), ends(0, 9));
        assert!(rig.stalls_within(300));
        rig.has_member = false;
        assert!(rig.stalls_within(3000) && show::group_troubles(1, &rig.watch)[0].what.contains("has no member"));
        rig.committed = Some(committed);
        assert!(!rig.stalls_within(seconds));
    }
}

#[test]
fn time_without_a_member_or_a_leader_causes_no_stall() {
    for (has_member, meanwhile, seconds) in [(false, ends(0, 9), 50), (false, ends(0, 9), 600), (true, None, 600)] {
        let mut rig = rig(Some(5), ends(0, 9));
        rig.run(60);
        (rig.has_member, rig.ends) = (has_member, meanwhile);
        assert!(!rig.stalls_within(seconds));
        (rig.has_member, rig.ends) = (true, ends(0, 9));
        assert!(!rig.stalls_within(60) && rig.stalls_within(40));
    }
}

#[test]
fn a_member_that_keeps_crashing_stalls_its_partition_without_a_gap() {
    let mut rig = rig(Some(5), ends(0, 9));
    for start in 1..6 {
        rig.has_member = true;
        assert_eq!(rig.stalls_within(4), start > 3);
        rig.has_member = false;
        assert_eq!(rig.stalls_within(300), start >= 3);
    }
}

#[test]
fn without_a_commit_only_new_records_stall_and_only_in_a_group_that_commits() {
    for commits in [true, false] {
        let mut rig = Rig { commits, ..rig(None, ends(0, 9)) };
        assert!(!rig.stalls_within(600));
        rig.ends = ends(0, 10);
        assert_eq!(rig.stalls_within(160), commits);
        rig.has_member = false;
        rig.run(10);
        assert_eq!(rig.row().awaits_first_commit(), commits);
    }
}

#[test]
fn a_partition_that_was_left_without_a_commit_has_no_lag_unless_it_stalls() {
    let mut rig = rig(None, ends(0, 8));
    rig.run(2);
    rig.ends = ends(0, 9);
    for lag in [0, 0, 9] {
        rig.has_member = true;
        rig.run(4);
        rig.has_member = false;
        rig.run(100);
        assert_eq!(rig.watch.groups["g"].total().records.value, lag);
    }
}

#[test]
fn a_stall_of_an_idle_group_ends_for_good_when_its_records_are_deleted() {
    let mut rig = rig(Some(5), ends(0, 9));
    assert!(rig.stalls_within(300));
    (rig.has_member, rig.ends) = (false, ends(9, 9));
    rig.run(2);
    rig.ends = ends(9, 10);
    assert!(!rig.stalls_within(300));
}

#[test]
fn markers_are_no_lag_and_an_open_transaction_is_no_stall() {
    let mut rig =
        Rig { records_end: 5, ..rig(Some(5), Some(Ends { start: 0, stable: Some(6), end: 6, sent_bytes: None })) };
    assert_eq!(rig.run(600).records, Some(0));
    rig.ends = Some(Ends { start: 0, stable: Some(6), end: 20, sent_bytes: None });
    assert_eq!(rig.run(600).note, Some(Note::OpenTransaction));
    rig.ends = Some(Ends { start: 0, stable: Some(21), end: 21, sent_bytes: None });
    rig.records_end = 20;
    assert!(!rig.stalls_within(100) && rig.stalls_within(60));
}

#[test]
fn a_search_skips_markers_gaps_and_aborted_records() {
    let batch = |end_offset, transaction, is_marker, is_empty| Batch {
        end_offset,
        transaction,
        is_marker,
        is_empty,
        timestamp_ms: end_offset,
    };
    let log = [
        batch(4, None, false, true),
        batch(7, Some(1), false, false),
        batch(8, Some(1), true, false),
        batch(9, Some(1), false, false),
    ];
    let next = Next::search(2, log.into_iter(), vec![(1, 4), (1, 30)]);
    assert_eq!(next, Next { from: 2, offset: 8, is_record: true, timestamp_ms: Some(9) });
}

#[test]
fn the_seconds_count_from_a_records_arrival_or_else_from_its_timestamp() {
    let mut rare = rig(Some(5), ends(0, 5));
    rare.run(1000);
    rare.ends = ends(0, 6);
    assert_eq!((rare.run(12).seconds, rare.searches), (Some(Amount { value: 10, is_exact: true }), 0));
    assert_eq!(rare.run(100).seconds.and_then(Amount::exact), Some(112), "its timestamp is too old to be true");
    assert_eq!(rig(Some(5), ends(0, 6)).run(2).seconds.and_then(Amount::exact), Some(3602));
    assert!(rig(Some(5), ends(0, 6)).run(2).is_by_timestamp && !rare.run(2).is_by_timestamp);
    let mut tiered = Rig { timestamp_ms: None, ..rig(Some(5), ends(0, 6)) };
    assert_eq!(tiered.run(62).seconds, Some(Amount { value: 60, is_exact: false }));
}

#[test]
fn a_lag_that_swings_between_commits_is_steady_and_costs_no_searches() {
    let mut rig = rig(Some(0), ends(0, 0));
    for round in 0..400 {
        (rig.ends, rig.committed) = (ends(0, round * 10), Some(round.min(300) / 3 * 30));
        rig.run(2);
        if round == 300 {
            assert_eq!((rig.watch.groups["g"].trend(), rig.searches), (Some(0), 0));
        }
    }
    assert_eq!(rig.watch.groups["g"].trend(), Some(300));
}

#[test]
fn a_share_group_stalls_when_it_finishes_nothing_but_not_for_one_held_record() {
    let holding = |end_offset| {
        let unfinished = vec![Unfinished { offsets: 5..6, deliveries: 0 }];
        Some(Progress { end_offset, unfinished, ..Progress::starting_at(5) })
    };
    let mut rig = Rig { progress: holding(50), ..rig(None, ends(0, 50)) };
    assert!(!rig.stalls_within(400) && rig.row().lag().records == Some(1));
    rig.ends = ends(0, 100);
    for end_offset in [60, 70, 80] {
        rig.progress = holding(end_offset);
        assert!(!rig.stalls_within(100));
    }
    assert!(rig.stalls_within(60) && rig.row().lag().records == Some(21));
}

#[test]
fn commits_show_a_consumer_that_is_no_member_unless_they_are_far_apart() {
    for (pause_seconds, stalls) in [(58, true), (600, false)] {
        let mut rig = Rig { has_member: false, ..rig(Some(5), ends(0, 9)) };
        for commit in 0..6 {
            rig.is_committing = Some(true);
            rig.run(2);
            rig.is_committing = Some(false);
            assert_eq!(rig.stalls_within(pause_seconds), stalls && commit >= 4, "{commit}");
        }
    }
}

#[test]
fn a_member_that_falls_silent_and_then_leaves_has_failed() {
    for (silent_seconds, has_failed) in [(60, true), (10, false)] {
        let mut rig = Rig { is_committing: Some(false), ..rig(Some(5), ends(0, 9)) };
        rig.run(silent_seconds);
        rig.has_member = false;
        assert!(!rig.stalls_within(80));
        assert_eq!(rig.stalls_within(100), has_failed);
        rig.restart(10);
        assert_eq!(rig.stalls_within(2), has_failed);
        rig.has_member = true;
        assert_eq!(rig.stalls_within(2), has_failed);
    }
}

#[test]
fn a_stall_keeps_its_age_over_a_restart() {
    for (has_member, is_committing) in [(true, true), (true, false), (false, true)] {
        let mut rig = Rig { has_member, is_committing: Some(is_committing), ..rig(Some(5), ends(0, 9)) };
        assert!(rig.stalls_within(902));
        rig.restart(10);
        rig.ends = None;
        rig.run(10);
        rig.ends = ends(0, 9);
        rig.run(20);
        assert_eq!(rig.row().stalled_seconds(), Some(940));
    }
}

#[test]
fn a_member_has_time_to_move_on_after_an_outage() {
    let mut rig = rig(Some(5), ends(0, 9));
    rig.run(2);
    rig.restart(1000);
    assert!(!rig.stalls_within(14));
}

#[test]
fn a_new_coordinator_does_not_count_the_time_before_a_record_arrived() {
    for has_member in [true, false] {
        let mut rig = Rig { is_committing: Some(false), ..rig(Some(5), ends(0, 5)) };
        rig.run(1000);
        rig.has_member = has_member;
        rig.ends = ends(0, 6);
        rig.timestamp_ms = Some(rig.now_ms);
        rig.restart(10);
        assert!(!rig.stalls_within(130));
        assert_eq!(rig.stalls_within(300), has_member);
    }
}

#[test]
fn a_group_has_its_own_timeout() {
    for seconds in [10, 900] {
        let mut rig = Rig { timeout: StallTimeout(seconds * 1000), ..rig(Some(5), ends(0, 5)) };
        rig.run(2);
        rig.ends = ends(0, 9);
        assert!(!rig.stalls_within(seconds) && rig.stalls_within(2));
    }
}

#[test]
fn a_group_that_never_commits_stalls_only_while_nobody_fetches_new_records() {
    let mut rig = Rig { commits: false, ..rig(None, None) };
    let rounds = [
        (5, Some(50), false),
        (6, Some(60), false),
        (7, Some(60), true),
        (8, Some(70), false),
        (9, None, false),
        (10, None, false),
    ];
    for (end, sent_bytes, stalls) in rounds {
        rig.ends = Some(Ends { start: 0, stable: None, end, sent_bytes });
        assert_eq!(rig.stalls_within(200), stalls, "{end}");
    }
}
