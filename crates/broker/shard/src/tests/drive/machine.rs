//! A model of a drive, with the real flush cycles and the real scheduler in front of it, in virtual time.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use model::{Monotonic, ShardId};
use runtime::Rt;
use runtime::local::Notify;
use storage::disk::BLOCK_BYTES;
use storage::drive::{Drive, DriveHandle, Shortage, Work};

use crate::log_dir::FlushCycles;
use crate::tests::rig::Rig;

pub(super) const PAGE_BYTES: usize = 256 << 10;
/// A shard's producers send records this often.
const RECORD_INTERVAL: Duration = Duration::from_millis(20);

/// A drive that begins its operations in order. One whose limits are infinite has no queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Model {
    pub(super) operations_per_second: f64,
    pub(super) bytes_per_second: f64,
    pub(super) latency: Duration,
    /// Whether a cache takes the flush cycles at once.
    pub(super) caches_cycles: bool,
}

impl Model {
    /// For how long an operation keeps the others waiting.
    pub(super) fn busy_time(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(self.operations_per_second.recip().max(bytes as f64 / self.bytes_per_second))
    }
}

pub(super) struct Machine {
    rig: Rig,
    pub(super) drive: Rc<ModelDrive>,
}

pub(super) struct ModelDrive {
    pub(super) rt: Rt,
    pub(super) shared: Arc<Drive>,
    scheduler: DriveHandle,
    pub(super) model: Cell<Model>,
    busy_until: Cell<Monotonic>,
    pub(super) measured: RefCell<Measured>,
}

/// What has happened during [`Machine::measure`].
#[derive(Debug, Default)]
pub(super) struct Measured {
    seconds: f64,
    pub(super) waits: Vec<Duration>,
    pub(super) longest_flood_wait: Duration,
    pub(super) cycle_bytes: usize,
    pub(super) transferred_bytes: usize,
    /// The longest time that an operation has waited for earlier ones.
    pub(super) longest_queue: Duration,
    bytes_by_work: Vec<(Work, usize)>,
}

impl Measured {
    fn on_submitted(&mut self, bytes: usize, queue: Duration) {
        self.transferred_bytes += bytes;
        self.longest_queue = self.longest_queue.max(queue);
    }

    /// How long this share of the records have waited at most.
    pub(super) fn wait(&self, share: f64) -> Duration {
        self.waits[((self.waits.len() - 1) as f64 * share) as usize]
    }

    pub(super) fn rate(&self, work: Work) -> f64 {
        let done = self.bytes_by_work.iter().filter(|(other, _)| *other == work);
        done.map(|(_, bytes)| *bytes as f64).sum::<f64>() / self.seconds
    }

    pub(super) fn cycle_rate(&self) -> f64 {
        self.cycle_bytes as f64 / self.seconds
    }
}

/// The records that wait for a shard's next cycle.
struct Shard {
    cycles: FlushCycles,
    arrivals: RefCell<Vec<Monotonic>>,
    arrived: Notify,
}

impl Machine {
    pub(super) fn new(model: Model, shards: usize) -> Machine {
        let rig = Rig::empty(1);
        let (rt, clock) = (rig.shard.cx.rt.clone(), rig.shard.cx.rt.clone());
        let shared = Drive::new(shards);
        let scheduler = DriveHandle::new(shared.clone(), ShardId(0), move || clock.now());
        let (busy_until, measured) = (Cell::new(rt.now()), RefCell::default());
        Machine {
            rig,
            drive: Rc::new(ModelDrive { rt, shared, scheduler, model: Cell::new(model), busy_until, measured }),
        }
    }

    pub(super) fn become_like(&self, model: Model) {
        self.drive.model.set(model);
    }

    pub(super) fn shortage(&self) -> Option<Shortage> {
        self.drive.scheduler.room(self.drive.rt.now()).shortage
    }

    /// Adds shards that get small records at a fixed rate.
    pub(super) fn add_producers(&self, shards: usize) {
        self.add_producers_with(shards, RECORD_INTERVAL);
    }

    pub(super) fn add_producers_with(&self, shards: usize, interval: Duration) {
        for number in 0..shards as u32 {
            let (rt, drive) = (self.drive.rt.clone(), self.drive.clone());
            let cycles = FlushCycles::new(rt.clone(), drive.scheduler.clone());
            let shard = Rc::new(Shard { cycles, arrivals: RefCell::default(), arrived: Notify::default() });
            rt.spawn(drive.run_cycles(shard.clone()));
            self.drive.rt.spawn(async move {
                rt.sleep(interval * number / shards as u32).await;
                loop {
                    shard.arrivals.borrow_mut().push(rt.now());
                    shard.arrived.notify();
                    shard.cycles.wake();
                    rt.sleep(interval).await;
                }
            });
        }
    }

    /// Adds shards that write 1 MiB as soon as their last cycle has ended.
    pub(super) fn add_greedy_producers(&self, shards: usize) {
        for drive in vec![self.drive.clone(); shards] {
            self.drive.rt.spawn(async move {
                loop {
                    drive.write_cycle(1 << 20).await;
                }
            });
        }
    }

    /// Adds tasks that each ask for `bytes` again and again.
    pub(super) fn add_work(&self, work: Work, tasks: usize, bytes: usize) {
        for drive in vec![self.drive.clone(); tasks] {
            self.drive.rt.spawn(async move {
                loop {
                    let claim = drive.scheduler.claim(work, bytes);
                    let bytes = claim.admitted_bytes().await;
                    claim.run(drive.transfer(bytes)).await;
                    drive.measured.borrow_mut().bytes_by_work.push((work, bytes));
                }
            });
        }
    }

    /// Adds a scrubber without a limit of bytes.
    pub(super) fn add_scrubber(&self) {
        let drive = self.drive.clone();
        self.drive.rt.spawn(async move {
            loop {
                drive.scheduler.claim(Work::Scrub, PAGE_BYTES).run(drive.transfer(PAGE_BYTES)).await;
                drive.measured.borrow_mut().bytes_by_work.push((Work::Scrub, PAGE_BYTES));
                drive.rt.sleep(drive.scheduler.pause_after(Work::Scrub, Duration::ZERO)).await;
            }
        });
    }

    /// Lets the limits settle, and then measures.
    pub(super) fn measure(&self, settling: Duration, time: Duration) -> Measured {
        self.rig.pass(settling);
        self.drive.measured.take();
        self.rig.pass(time);
        let mut measured = Measured { seconds: time.as_secs_f64(), ..self.drive.measured.take() };
        measured.waits.sort_unstable();
        measured
    }
}

impl ModelDrive {
    pub(super) async fn transfer(&self, bytes: usize) {
        let model = self.model.get();
        self.measured.borrow_mut().on_submitted(bytes, self.busy_until.get().since(self.rt.now()));
        self.busy_until.update(|until| until.max(self.rt.now()).after(model.busy_time(bytes)));
        self.rt.sleep_until(self.busy_until.get().after(model.latency)).await;
    }

    async fn write_cycle(&self, bytes: usize) {
        let begun = self.rt.now();
        match self.model.get().caches_cycles {
            true => self.rt.sleep(Duration::from_micros(50)).await,
            false => self.transfer(bytes).await,
        }
        self.scheduler.on_cycle_written(self.rt.now(), self.rt.now().since(begun), bytes);
        self.scheduler.on_durable(self.rt.now(), self.rt.now().since(begun), bytes);
        self.measured.borrow_mut().cycle_bytes += bytes;
    }

    async fn run_cycles(self: Rc<Self>, shard: Rc<Shard>) {
        loop {
            while shard.arrivals.borrow().is_empty() {
                shard.arrived.notified().await;
            }
            shard.cycles.wake();
            shard.cycles.until_next_may_begin().await;
            let (arrivals, drive, shard) = (shard.arrivals.take(), self.clone(), shard.clone());
            shard.cycles.begin();
            self.rt.spawn(async move {
                drive.write_cycle(BLOCK_BYTES).await;
                drive.measured.borrow_mut().waits.extend(arrivals.iter().map(|at| drive.rt.now().since(*at)));
                shard.cycles.end(0);
            });
        }
    }
}
