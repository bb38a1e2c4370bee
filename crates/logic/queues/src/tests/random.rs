//! Compares a queue, under seeded random operations, with a model that has one entry for each offset.

use std::ops::Range;

use model::injected::ShareFaults;
use model::share::{Progress, ShareConfig};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{CONFIG, holder, ms};
use crate::{Acknowledgement, AcquireMode, Demand, Grant, Queue, Verdict};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Record {
    Available { ended: u16, is_released: bool },
    Locked { ended: u16, by: u64, until_ms: u64 },
    Finished,
}

impl Record {
    fn after_delivery(ended: u16, is_released: bool, config: ShareConfig) -> Record {
        if ended < config.delivery_limit { Record::Available { ended, is_released } } else { Record::Finished }
    }
}

struct Run {
    random: SmallRng,
    queue: Queue,
    /// By offset. Later offsets are new.
    records: Vec<Record>,
    config: ShareConfig,
    injected: ShareFaults,
    now_ms: u64,
    log_start: usize,
    /// The holder and the expiry of the lock that was released last.
    released: Option<(u64, u64)>,
    accepted: Option<(u64, u64)>,
    judges_each_record: bool,
}

impl Run {
    fn unfinished(&self) -> Vec<(i64, u16)> {
        let entry = |(offset, record): (i64, &Record)| match *record {
            Record::Available { ended, .. } | Record::Locked { ended, .. } => Some((offset, ended)),
            Record::Finished => None,
        };
        (0..).zip(&self.records).filter_map(entry).collect()
    }

    fn next_offset(&self) -> Option<i64> {
        let new = (self.unfinished().len() < self.config.locks_max).then_some(self.records.len());
        self.records.iter().position(|it| matches!(it, Record::Available { .. })).or(new).map(|it| it as i64)
    }

    fn end_locks(&mut self, ends: impl Fn(u64, u64) -> bool) {
        for record in &mut self.records {
            if let Record::Locked { ended, by, until_ms } = *record
                && ends(by, until_ms)
            {
                *record = Record::after_delivery(ended + 1, false, self.config);
            }
        }
    }

    fn advance(&mut self) {
        let now_ms = self.now_ms;
        self.queue.advance(ms(now_ms), self.log_start as i64, self.config);
        self.end_locks(|_, until_ms| until_ms <= now_ms);
        self.records.resize(self.records.len().max(self.log_start), Record::Finished);
        for (offset, record) in self.records.iter_mut().enumerate() {
            if matches!(*record, Record::Available { .. }) && offset < self.log_start {
                *record = Record::Finished;
            }
        }
    }

    /// If a record must be delivered apart from others: the deliveries that it has left, and whether it must be alone
    /// in the response.
    fn apart(&self, ended: u16, is_released: bool) -> Option<(u16, bool)> {
        let left = self.config.delivery_limit.saturating_sub(ended).max(1);
        let is_excused = is_released && (ended == 1 || self.judges_each_record && left > 1);
        let is_alone = !is_released || left == 1 && !self.judges_each_record;
        (2 * ended >= self.config.delivery_limit && !is_excused).then_some((left, is_alone))
    }

    /// The read may be outdated, and compaction may have removed any batch.
    fn acquire(&mut self, by: u64) {
        let start = (self.next_offset().unwrap_or(0) + self.random.random_range(-3..2)).max(0);
        let mut end = start;
        let mut batches = Vec::new();
        for _ in 0..self.random.random_range(0..5) {
            let batch = end..end + self.random.random_range(1..7);
            end = batch.end;
            batches.extend(self.random.random_bool(0.9).then_some(batch));
        }
        let demand = Demand {
            holder: holder(by),
            mode: if self.random.random() { AcquireMode::RecordLimit } else { AcquireMode::BatchOptimized },
            records_max: self.random.random_range(1..12),
            allowance: self.random.random_range(0..16),
            is_first: self.random.random_bool(0.8),
        };
        let mut free = self.config.locks_max.saturating_sub(self.unfinished().len());
        let mut grant = Grant::default();
        self.queue.acquire(ms(self.now_ms), demand, start..end, &batches, &mut grant);
        let got =
            Vec::from_iter(grant.deliveries.iter().flat_map(|it| it.offsets.clone().map(|offset| (offset, it.count))));
        let limit = if demand.mode == AcquireMode::RecordLimit { demand.records_max } else { usize::MAX };
        assert!(got.len() <= limit.min(demand.allowance));
        let mut left = got.iter();
        let mut is_skipping = false;
        let mut first_apart = None;
        for offset in start..end {
            let index = offset as usize;
            let exists = batches.iter().any(|batch| batch.contains(&offset));
            is_skipping &= !exists;
            let (ended, apart) = match self.records.get(index) {
                Some(&Record::Available { ended, is_released }) => (ended, self.apart(ended, is_released)),
                None if index == self.records.len() && (free > 0 || is_skipping) => (0, None),
                _ => continue,
            };
            let is_alone = apart.is_some_and(|(_, is_alone)| is_alone);
            if exists && left.len() == 0 {
                let must_wait = first_apart.map_or(is_alone && !demand.is_first, |first| apart.or(first).is_some());
                assert!(must_wait || got.len() >= demand.records_max.min(demand.allowance), "{offset} is withheld");
                break;
            }
            if index == self.records.len() {
                self.records.push(Record::Finished);
                free -= usize::from(exists);
            }
            self.records[index] = Record::Finished;
            is_skipping = !exists;
            if exists {
                assert_eq!((left.next(), grant.excludes_other_partitions()), (Some(&(offset, ended + 1)), is_alone));
                assert_eq!(*first_apart.get_or_insert(apart), apart);
                assert!(!matches!(apart, Some((1, _))) || got.len() == 1);
                assert!(demand.is_first || !is_alone);
                self.records[index] = Record::Locked { ended, by, until_ms: self.now_ms + 30 };
            }
        }
        assert_eq!(left.next(), None);
    }

    fn acknowledge(&mut self, by: u64) {
        use Verdict::*;
        let is_held = |it: &Record| matches!(it, Record::Locked { by: holder, .. } if *holder == by);
        let (mut end, mut all) = (self.records.iter().position(is_held).unwrap_or(0) as i64, Vec::new());
        for _ in 0..self.random.random_range(1..4) {
            let start = end + [-1, 0, 0, 0, 0, 1, 2][self.random.random_range(0..7)];
            end = start + self.random.random_range(1..4);
            let verdict = [Gap, Accept, Release, Release, Reject, Renew][self.random.random_range(0..6)];
            all.push(Acknowledgement { offsets: start..end, verdict });
        }
        let each =
            Vec::from_iter(all.iter().flat_map(|it| it.offsets.clone().map(|offset| (offset as usize, it.verdict))));
        let is_valid = each.is_sorted_by(|one, next| one.0 < next.0)
            && each.iter().all(|(offset, _)| self.records.get(*offset).is_some_and(is_held));
        assert_eq!(self.queue.acknowledge(ms(self.now_ms), holder(by), &all).is_ok(), is_valid);
        for (offset, verdict) in each.into_iter().filter(|_| is_valid) {
            let Record::Locked { ended, until_ms, .. } = self.records[offset] else { unreachable!() };
            self.judges_each_record |= verdict == Accept && self.released == Some((by, until_ms));
            if verdict == Release {
                self.released = Some((by, until_ms));
                self.judges_each_record &= ended > 0 || self.accepted == self.released;
            } else if verdict == Accept {
                self.accepted = Some((by, until_ms));
            }
            self.records[offset] = match verdict {
                Gap | Accept | Reject => Record::Finished,
                Release => Record::after_delivery(ended + 1, true, self.config),
                Renew => Record::Locked { ended, by, until_ms: self.now_ms + 30 },
            };
        }
    }

    fn change_leader(&mut self) {
        let log_end = self.records.len().saturating_sub(self.random.random_range(0..5));
        self.queue = Queue::new(&self.queue.progress(Vec::new()), self.config, self.injected);
        self.queue.truncate(log_end as i64);
        self.records.truncate(log_end);
        for (offset, ended) in self.unfinished() {
            self.records[offset as usize] = Record::Available { ended, is_released: false };
        }
        self.released = None;
        self.accepted = None;
        self.judges_each_record = false;
    }

    fn step(&mut self) {
        let (by, operation) = (self.random.random_range(0..3), self.random.random_range(0..40));
        let (before, changes) = (self.unfinished(), self.queue.changes());
        match operation {
            0 => self.change_leader(),
            1 => self.log_start += self.random.random_range(0..20),
            2 => self.config.delivery_limit = self.random.random_range(1..8),
            3 => self.config.locks_max = self.random.random_range(1..40),
            4..6 => {
                self.queue.close(holder(by));
                self.end_locks(|holder, _| holder == by);
            }
            6..10 => self.now_ms += self.random.random_range(0..20),
            10..22 => self.acquire(by),
            _ => self.acknowledge(by),
        }
        self.advance();
        let (progress, after) = (self.queue.progress(Vec::new()), self.unfinished());
        let stored = progress.unfinished.iter().flat_map(|it| it.offsets.clone().map(|offset| (offset, it.deliveries)));
        assert_eq!((&Vec::from_iter(stored), progress.end_offset), (&after, self.records.len() as i64));
        assert_eq!(self.queue.next_offset(), self.next_offset());
        assert_eq!(self.queue.locked(), self.records.iter().filter(|it| matches!(it, Record::Locked { .. })).count());
        assert!(operation == 0 || after.starts_with(&before) || self.queue.changes() > changes, "a write is missing");
    }
}

fn run(seeds: Range<u64>, injected: ShareFaults) {
    for seed in seeds {
        println!("seed {seed}");
        let random = SmallRng::seed_from_u64(seed);
        let queue = Queue::new(&Progress::default(), CONFIG, injected);
        let mut run = Run {
            random,
            queue,
            records: Vec::new(),
            config: CONFIG,
            injected,
            now_ms: 0,
            log_start: 0,
            released: None,
            accepted: None,
            judges_each_record: false,
        };
        (0..150).for_each(|_| run.step());
    }
}

#[test]
fn a_queue_agrees_with_the_model() {
    run(0..200, ShareFaults::default());
}

#[test]
fn the_model_finds_injected_faults() {
    let none = ShareFaults::default();
    for injected in
        [ShareFaults { skip_cut: true.into(), ..none }, ShareFaults { release_uncounted: true.into(), ..none }]
    {
        assert!(std::panic::catch_unwind(|| run(0..20, injected)).is_err(), "{injected:?}");
    }
}
