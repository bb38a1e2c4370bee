//! A pool together with the windows of its leaders, whose messages take any time to arrive.

use std::collections::VecDeque;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::streams::send_window::{InFlight, SendWindow};

const MIB: usize = 1 << 20;

enum Report {
    Need(usize),
    Obeyed(u32),
}

struct Leader {
    window: SendWindow,
    in_flight_bytes: usize,
    /// The most bytes that the leader's load keeps in flight.
    load_bytes: usize,
    grants: VecDeque<WindowGrant>,
    reports: VecDeque<Report>,
}

struct Shard {
    pool: WindowPool<usize>,
    leaders: Vec<Leader>,
    now: Monotonic,
    grant_count: usize,
}

impl Shard {
    fn new(pool_bytes: usize, streams: usize) -> Shard {
        let mut shard =
            Shard { pool: WindowPool::new(pool_bytes), leaders: Vec::new(), now: Monotonic(0), grant_count: 0 };
        (0..streams).for_each(|_| shard.connect());
        shard
    }

    fn connect(&mut self) {
        let (in_flight_bytes, load_bytes, grants, reports) = Default::default();
        self.pool.add(self.leaders.len());
        self.leaders.push(Leader { window: SendWindow::default(), in_flight_bytes, load_bytes, grants, reports });
        self.grant();
    }

    fn grant(&mut self) {
        for (stream, grant) in self.pool.take_grants(self.now) {
            self.leaders[stream].grants.push_back(grant);
            self.grant_count += 1;
        }
    }

    /// The leader gets up to `grants` grants, and an ack for all that is in flight if `is_acked`. Then it sends.
    fn run_leader(&mut self, stream: usize, grants: usize, is_acked: bool) {
        let Leader { window, in_flight_bytes, load_bytes, grants: queued, reports } = &mut self.leaders[stream];
        queued.drain(..grants.min(queued.len())).for_each(|grant| window.on_grant(grant));
        if is_acked {
            *in_flight_bytes = 0;
        }
        reports.extend(window.take_obeyed(InFlight::new(*in_flight_bytes, false)).map(Report::Obeyed));
        let bytes =
            window.room(InFlight::new(*in_flight_bytes, false)).min(load_bytes.saturating_sub(*in_flight_bytes));
        if bytes > 0 {
            *in_flight_bytes += bytes;
            reports.extend(window.on_sent(*in_flight_bytes, self.now).map(Report::Need));
        }
        // An empty window lets one byte pass.
        let all: usize = self.leaders.iter().map(|leader| leader.in_flight_bytes.saturating_sub(1)).sum();
        assert!(all <= self.pool.bytes, "{all} bytes are in flight");
    }

    fn receive_report(&mut self, stream: usize) {
        match self.leaders[stream].reports.pop_front() {
            Some(Report::Need(bytes)) => self.pool.on_need(stream, bytes, self.now),
            Some(Report::Obeyed(number)) => self.pool.on_obeyed(stream, number),
            None => return,
        }
        self.grant();
    }

    /// Runs all streams for this many round trips of 100 ms.
    fn run(&mut self, round_trips: usize) {
        for _ in 0..round_trips {
            self.now = self.now.after(Duration::from_millis(100));
            for stream in 0..self.leaders.len() {
                self.run_leader(stream, usize::MAX, true);
                while !self.leaders[stream].reports.is_empty() {
                    self.receive_report(stream);
                }
            }
        }
    }

    fn window(&self, stream: usize) -> usize {
        self.leaders[stream].window.granted_bytes()
    }
}

#[test]
fn the_streams_of_three_brokers_have_whole_windows_without_asking() {
    let mut shard = Shard::new(64 * MIB, 2);
    shard.run(1);
    assert_eq!([shard.window(0), shard.window(1)], [16 * MIB; 2]);
}

#[test]
fn a_busy_stream_gets_a_whole_window_among_any_number_of_quiet_ones() {
    for streams in [3, 29, 58, 300] {
        let mut shard = Shard::new(64 * MIB, streams);
        shard.leaders.iter_mut().for_each(|leader| leader.load_bytes = 5_000);
        shard.run(70);
        shard.leaders[streams - 1].load_bytes = usize::MAX;
        shard.run(3);
        assert_eq!(shard.window(streams - 1), 16 * MIB, "{streams} streams");
        let grant_count = shard.grant_count;
        shard.run(100);
        assert_eq!(shard.grant_count, grant_count, "a steady load needs no grants");
    }
}

#[test]
fn a_stream_that_has_become_quiet_gives_its_window_up_when_another_needs_it() {
    let mut shard = Shard::new(4 * MIB, 2);
    shard.leaders[0].load_bytes = usize::MAX;
    shard.run(5);
    shard.leaders[0].load_bytes = 0;
    shard.run(100);
    assert_eq!([shard.window(0), shard.window(1)], [3 * MIB, MIB]);
    shard.leaders[1].load_bytes = usize::MAX;
    shard.run(3);
    assert_eq!([shard.window(0), shard.window(1)], [MIB, 3 * MIB]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_pool_holds_under_any_delays_and_busy_streams_end_up_with_equal_windows(
        pool_mib in 1..=64_usize,
        steps in vec((0..6, any::<prop::sample::Index>(), 0..26_u32), 0..300),
    ) {
        let mut shard = Shard::new(pool_mib * MIB, 1);
        for (kind, index, number) in steps {
            let stream = index.index(shard.leaders.len());
            match kind {
                0 if number < 8 => shard.connect(),
                0 => shard.now = shard.now.after(Duration::from_millis(100) * number),
                1 => shard.leaders[stream].load_bytes = 1 << number,
                2 | 3 => shard.run_leader(stream, number as usize % 3, kind == 2),
                _ => shard.receive_report(stream),
            }
        }
        shard.leaders.iter_mut().for_each(|leader| leader.load_bytes = usize::MAX);
        shard.run(15);
        let equal_share = (pool_mib * MIB / shard.leaders.len()).min(16 * MIB);
        prop_assert!((0..shard.leaders.len()).all(|stream| shard.window(stream) >= equal_share));
    }
}
