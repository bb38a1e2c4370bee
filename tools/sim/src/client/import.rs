//! The clients of a take-over: the source's producers and cleaner, the copiers, and the operator who moves a group and
//! promotes the copy. The decisions are those of `chronik take-over`, from the crate `takeover`.
//!
//! *Not here*: the copy's ordinary producers and consumers, which are those of every topic.

mod copier;
mod group;
mod link;
mod promote;

use std::rc::Rc;

use model::injected::CopierFaults;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::Client;
use crate::check::import::{Stage, TakeOver};
use crate::status::Phase;
use crate::world::{MS, WALL_START_MS};

/// How many batches the source has at the start.
const BACKLOG: usize = 25;
/// They begin on different shards.
const STRAGGLERS: usize = 3;

/// Deliberate faults of the take-over.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ImportFaults {
    pub copier: CopierFaults,
    /// An empty answer is taken for a gap up to the source's high watermark.
    pub skip_on_silence: bool,
    /// The operator takes the copy's log end for its high watermark.
    pub promote_at_log_end: bool,
    /// A group's offsets are committed before the copy has reached them.
    pub commit_before_records: bool,
}

/// `client` makes a client of the imported topic.
pub(super) fn spawn(client: impl Fn(String) -> Client, faults: ImportFaults) {
    let kafka = client("kafka".into());
    for partition in 0..kafka.topic.mix.partitions {
        let note = Rc::new(copier::Note::new(&kafka).into());
        for number in 0..kafka.take_over().mix.copiers {
            client(format!("copier {partition}.{number}"))
                .spawn(Phase::Calm, |it| copier::run(it, partition, Rc::clone(&note), faults));
        }
        for number in 0..STRAGGLERS {
            client(format!("straggler {partition}.{number}")).spawn(Phase::Calm, |it| promote::straggle(it, partition));
        }
    }
    client("promoter".into()).spawn(Phase::Calm, |it| promote::run(it, faults));
    // Another coordinator would make the run dearer.
    if kafka.mix.internal_topics().next().is_some() {
        client("group mover".into()).spawn(Phase::Calm, |it| group::run(it, faults.commit_before_records));
    }
    kafka.spawn(Phase::Calm, run_source);
}

/// The source goes on compacting after its producers have stopped.
async fn run_source(client: Client) {
    let (take_over, dice) = (client.take_over(), &mut SmallRng::seed_from_u64(client.rt.random_u64()));
    let (mix, mut count) = (take_over.mix, BACKLOG);
    let mut loss_ms = mix.loses_tail.then(|| dice.random_range(mix.source_ms / 3..mix.source_ms));
    while !take_over.is_over() {
        let (run_ms, now_ms) = (client.rt.now().0 / MS, client.source_ms());
        let is_producing = take_over.stage.get() == Stage::Copying;
        let is_last = is_producing && (run_ms >= mix.source_ms || !client.status.is_busy());
        for partition in 0..client.topic.mix.partitions {
            let source = &mut *take_over.source(partition).borrow_mut();
            if is_producing {
                if loss_ms.take_if(|at_ms| *at_ms <= run_ms).is_some() {
                    source.lose_tail(dice.random_range(1..6));
                }
                let keys = &mut client.topic.history(partition).borrow_mut().keys;
                let records = (0..count).flat_map(|_| source.produce(dice, client.topic.mix.is_compacted, now_ms));
                records.for_each(|record| keys.on_sent(&record));
                match dice.random_range(0..12) {
                    0 => source.change_leader(),
                    1 | 2 if mix.moves_start => source.move_start(dice),
                    _ => {}
                }
            }
            source.draw_evasion(dice);
            if is_last {
                source.finish(dice, now_ms);
            }
            if let Some(retention_ms) = mix.delete_retention_ms.filter(|_| dice.random_ratio(1, 3)) {
                source.compact(dice, now_ms, retention_ms);
            }
            client.log(format_args!("{partition}: {:?} in leader epoch {}", source.offsets, source.leader_epoch));
        }
        if is_last {
            take_over.stage.set(Stage::Finishing);
        }
        count = dice.random_range(1..=3);
        client.pause(600).await;
    }
}

impl Client {
    fn take_over(&self) -> &TakeOver {
        self.topic.take_over.as_ref().expect("the topic is imported")
    }

    /// The wall clock of the source and the copiers, which never jumps.
    fn source_ms(&self) -> i64 {
        WALL_START_MS + (self.rt.now().0 / MS) as i64
    }
}
