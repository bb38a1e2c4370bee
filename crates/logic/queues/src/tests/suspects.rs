//! What failing jobs cost one consumer of several partitions: its polls, and the jobs that are given up.

use model::share::{Progress, ShareConfig};

use super::{CONFIG, holder, ms};
use crate::Verdict::{self, Accept, Release};
use crate::{Acknowledgement, AcquireMode, Demand, Grant, Queue};

const POLL_RECORDS: usize = 500;

struct Backlog {
    partitions: usize,
    /// The number of jobs in each partition. Each job has a batch of its own.
    jobs: i64,
    delivery_limit: u16,
}

struct Job {
    partition: usize,
    offset: i64,
    delivery: u16,
}

impl Backlog {
    /// Polls until all jobs are finished, and returns the numbers of polls and of jobs given up. `work` returns the
    /// verdicts for one poll, or none to simulate a crash.
    fn drain(&self, work: impl Fn(&[Job]) -> Vec<Verdict>) -> (usize, usize) {
        let config = ShareConfig { delivery_limit: self.delivery_limit, locks_max: 2_000, ..CONFIG };
        let mut queues = vec![Queue::new(&Progress::default(), config, Default::default()); self.partitions];
        let mut polls = 0;
        while let jobs @ [_, ..] = &self.poll(&mut queues, polls)[..] {
            for (job, verdict) in jobs.iter().zip(work(jobs)) {
                let all = [Acknowledgement { offsets: job.offset..job.offset + 1, verdict }];
                queues[job.partition].acknowledge(ms(0), holder(0), &all).unwrap();
            }
            queues.iter_mut().for_each(|queue| queue.close(holder(0)));
            polls += 1;
        }
        assert!(queues.iter().all(|queue| queue.unfinished() == 0 && queue.end_offset() == self.jobs));
        (polls, queues.iter_mut().flat_map(|queue| queue.take_tally().given_up).flatten().count())
    }

    fn poll(&self, queues: &mut [Queue], number: usize) -> Vec<Job> {
        let batches = Vec::from_iter((0..self.jobs).map(|offset| offset..offset + 1));
        let mut jobs = Vec::new();
        for partition in (0..self.partitions).map(|it| (it + number) % self.partitions) {
            let demand = Demand {
                holder: holder(0),
                mode: AcquireMode::RecordLimit,
                records_max: POLL_RECORDS - jobs.len(),
                allowance: usize::MAX,
                is_first: jobs.is_empty(),
            };
            let mut grant = Grant::default();
            queues[partition].acquire(ms(number as u64), demand, 0..self.jobs, &batches, &mut grant);
            for it in &grant.deliveries {
                jobs.extend(it.offsets.clone().map(|offset| Job { partition, offset, delivery: it.count }));
            }
            if grant.excludes_other_partitions() {
                break;
            }
        }
        jobs
    }
}

fn releasing(fails: fn(&Job) -> bool) -> impl Fn(&[Job]) -> Vec<Verdict> {
    move |jobs| jobs.iter().map(|job| if fails(job) { Release } else { Accept }).collect()
}

#[test]
fn jobs_that_fail_by_themselves_share_their_polls_with_other_partitions() {
    let backlog = Backlog { partitions: 24, jobs: 1_000, delivery_limit: 5 };
    let (polls, given_up) = backlog.drain(releasing(|job| job.offset % 100 == 99));
    assert!(polls <= 70 && given_up == 240, "{polls} polls, {given_up} given up");
}

#[test]
fn jobs_come_in_halves_after_an_outage_whatever_their_batches() {
    let backlog = Backlog { partitions: 3, jobs: 128, delivery_limit: 5 };
    assert_eq!(backlog.drain(releasing(|job| job.delivery <= 3)), (3 + 2, 0));
}

#[test]
fn each_further_delivery_takes_twice_as_many_polls_until_the_last() {
    let backlog = Backlog { partitions: 1, jobs: 256, delivery_limit: 10 };
    assert_eq!(backlog.drain(releasing(|_| true)), (5 + 2 + 4 + 8 + 16 + 256, 256));
}

#[test]
fn jobs_that_were_released_once_come_together_even_for_the_last_time() {
    let backlog = Backlog { partitions: 1, jobs: 200, delivery_limit: 2 };
    assert_eq!(backlog.drain(releasing(|job| job.delivery == 1)), (2, 0));
}

#[test]
fn a_job_that_fails_its_poll_takes_no_job_of_any_partition_with_it() {
    type Failure = fn(usize, usize) -> Vec<Verdict>;
    let crashes: Failure = |_, _| Vec::new();
    let releases_all: Failure = |before, rest| vec![Release; before + rest];
    let releases_the_rest: Failure = |before, rest| [vec![Accept; before], vec![Release; rest]].concat();
    for (fail, delivery_limit) in
        [(crashes, 2), (crashes, 5), (releases_all, 3), (releases_all, 5), (releases_the_rest, 5)]
    {
        for jobs in [1, 2, 9] {
            let is_poison = |job: &Job| (job.partition, job.offset) == (1, jobs / 2);
            let work = |poll: &[Job]| match poll.iter().position(is_poison) {
                Some(index) => fail(index, poll.len() - index),
                None => vec![Accept; poll.len()],
            };
            assert_eq!(Backlog { partitions: 8, jobs, delivery_limit }.drain(work).1, 1);
        }
    }
}

#[test]
fn a_failed_poll_loses_only_its_poison_although_single_jobs_were_released_before() {
    let jobs = POLL_RECORDS as i64 + 3;
    let is_poison = |job: &Job| (job.partition, job.offset) == (1, jobs - 2);
    let work = |poll: &[Job]| match poll.iter().any(is_poison) {
        true => vec![Release; poll.len()],
        false => releasing(|job| job.offset == 0 && job.delivery == 1)(poll),
    };
    assert_eq!(Backlog { partitions: 8, jobs, delivery_limit: 5 }.drain(work).1, 1);
}
