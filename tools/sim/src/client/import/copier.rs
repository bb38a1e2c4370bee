//! Drives the real [`PartitionCopy`] between the model source and the simulated brokers, and kills it now and then.
//!
//! *Invariants*: only the [`Note`] outlives a copier. Its last request may still arrive after its death.

use std::cell::Cell;
use std::rc::Rc;

use anyhow::{Result, anyhow, ensure};
use extensions::import::SOURCE;
use futures_lite::future::or;
use records::batch;
use takeover::partition::{Fetched, Import, PartitionCopy, Step, Stop};
use takeover::topic::{CaughtUp, TopicState};

use super::ImportFaults;
use super::link::Link;
use crate::check::Checker;
use crate::check::import::Stage;
use crate::client::Client;
use crate::mix::SOURCE_NAME;
use crate::source::Evasion;

const LIFE_MS_MAX: u64 = 8_000;
/// The longest time that a request to the source, or its response, is on its way.
const DISTANCE_MS_MAX: u64 = 20;

/// What the command keeps in the topic's configs.
#[derive(Clone, Copy)]
pub(super) struct Note {
    caught_up: CaughtUp,
    /// Only for the checker: when the copier last had nothing to fetch.
    idle_ms: i64,
}

impl Note {
    pub(super) fn new(client: &Client) -> Note {
        let idle_ms = client.source_ms();
        Note { caught_up: CaughtUp::new(idle_ms, client.take_over().mix.delete_retention_ms), idle_ms }
    }
}

pub(super) struct Copier<'a> {
    client: &'a Client,
    partition: i32,
    copy: PartitionCopy,
    idle_ms: i64,
    link: Option<Link<'a>>,
    skips_on_silence: bool,
}

pub(super) async fn run(client: Client, partition: i32, note: Rc<Cell<Note>>, faults: ImportFaults) {
    let take_over = client.take_over();
    while !take_over.is_over() {
        let mut copier = Copier::new(&client, partition, note.get(), faults);
        let life = async {
            while !take_over.is_over() {
                if let Err(error) = copier.copy().await {
                    copier.link = None;
                    copier.copy.doubt_copy();
                    client.back_off(&error).await;
                }
                note.set(Note { caught_up: copier.copy.caught_up(), idle_ms: copier.idle_ms });
            }
        };
        or(life, client.pause(LIFE_MS_MAX)).await;
        client.log(format_args!("ends"));
        client.pause(if client.status.is_busy() { take_over.mix.down_ms_max } else { 1 }).await;
    }
}

impl<'a> Copier<'a> {
    fn new(client: &'a Client, partition: i32, note: Note, faults: ImportFaults) -> Copier<'a> {
        let copy =
            PartitionCopy::new(note.caught_up, client.take_over().mix.delete_retention_ms).with_faults(faults.copier);
        Copier { client, partition, copy, idle_ms: note.idle_ms, link: None, skips_on_silence: faults.skip_on_silence }
    }

    /// Fails unless the source has the copy's last batch, and nothing after it.
    pub(super) async fn compare(client: &'a Client, partition: i32, faults: ImportFaults) -> Result<()> {
        let copier = Copier::new(client, partition, Note::new(client), faults);
        let mut copier = Copier { copy: copier.copy.clone().read_only(), ..copier };
        for _ in 0..10 {
            copier.step().await?;
            if copier.copy.is_complete() {
                break;
            }
        }
        ensure!(copier.copy.is_complete(), "the copy of {partition} is not known to be complete");
        Ok(())
    }

    /// Looks the topic up in the source's list.
    fn is_importing(&self) -> bool {
        let (cluster_id, topic_id) = SOURCE_NAME.split_once('/').expect("it has both");
        let is_listed = self.client.take_over().source(self.partition).borrow().evasion != Some(Evasion::ListsNoTopics);
        let configs = [(SOURCE.to_owned(), SOURCE_NAME.to_owned())].into();
        let state = TopicState::of(cluster_id, is_listed.then_some(topic_id), Some(&configs));
        if !state.as_ref().is_some_and(TopicState::is_awaited) {
            self.client.check(Checker::SameOffsets, self.partition, Err(anyhow!("the copier gives up: {state:?}")));
        }
        state == Some(TopicState::Importing)
    }

    async fn copy(&mut self) -> Result<()> {
        ensure!(self.is_importing(), "the source does not list the topic");
        if self.client.random(30) == 0 {
            self.copy.doubt_copy();
        }
        if let Some(import) = self.step().await? {
            let skipped = self.client.take_over().check_skipped(self.partition, &import);
            self.client.check(Checker::SameOffsets, self.partition, skipped);
            let end = self.link().await?.import(import).await?;
            self.copy.on_imported(end);
        }
        Ok(())
    }

    async fn link(&mut self) -> Result<&mut Link<'a>> {
        let link = match self.link.take() {
            Some(link) => link,
            None => Link::open(self.client, self.partition).await?,
        };
        Ok(self.link.insert(link))
    }

    /// Fails if a request to the copy does.
    async fn step(&mut self) -> Result<Option<Import>> {
        match self.copy.step() {
            Step::Locate => {
                let link = self.link().await?;
                let here = link.start().await?..link.high_watermark().await?;
                self.client.log(format_args!("finds the copy at {here:?}"));
                self.copy.on_located(here);
            }
            Step::Bound => self.bound().await,
            Step::Trim(offset) => {
                let start = self.link().await?.trim(offset).await?;
                self.copy.on_trimmed(start);
            }
            Step::Recall(offset) => {
                let part = self.link().await?.fetch(offset).await?;
                ensure!(part.error_code == 0, "Fetch at {offset}: error {}", part.error_code);
                self.copy.on_recalled(&part.records.unwrap_or_default());
                self.client.pause(DISTANCE_MS_MAX).await;
            }
            Step::Fetch(offset) => match self.fetch(offset).await {
                Ok(import) => return Ok(import),
                Err(stop @ Stop::Silent(_)) => self.client.log(format_args!("waits: {stop}")),
                Err(stop) => self.client.stop(self.partition, &stop, self.client.source_ms() - self.idle_ms),
            },
        }
        Ok(None)
    }

    async fn bound(&mut self) {
        self.client.pause(if self.copy.shorter_source().is_some() { 500 } else { 100 }).await;
        let source = self.client.take_over().source(self.partition).borrow();
        self.copy.on_source_leader_epoch(source.leader_epoch);
        // A new leader of Kafka lists no offsets until its high watermark has caught up.
        if source.high_watermark() == source.offsets.end {
            self.copy.on_bounds(source.offsets.clone());
        }
    }

    async fn fetch(&mut self, offset: i64) -> Result<Option<Import>, Stop> {
        let (client, source) = (self.client, self.client.take_over().source(self.partition));
        let (sent_ms, had_room) = (client.source_ms(), client.random(10) > 0);
        let is_idle = offset >= source.borrow().high_watermark() || self.copy.silent_ms() > Some(100);
        client.pause(if is_idle { 400 } else { DISTANCE_MS_MAX }).await;
        let evasion = source.borrow().evasion;
        let is_redirected = evasion == Some(Evasion::Redirects) && !self.copy.insists_on_leader();
        let is_evaded = is_redirected || evasion == Some(Evasion::AnswersEmpty);
        let (response, offsets) = {
            let source = &mut *source.borrow_mut();
            let is_answered = source.leader_epoch == self.copy.source_leader_epoch() && client.random(30) > 0;
            let bytes_max = if is_evaded { 0 } else { client.random(1_500) as usize };
            let response = is_answered.then(|| source.fetch(offset, bytes_max, had_room && !is_evaded));
            (response.flatten(), source.offsets.start..source.high_watermark())
        };
        client.pause(DISTANCE_MS_MAX).await;
        let Some(mut batches) = response else {
            self.copy.doubt_source();
            return Ok(None);
        };
        if self.skips_on_silence && had_room && batches.is_empty() && self.copy.is_anchored() {
            batches.extend(batch::gaps(offset..offsets.end).flat_map(|(_, gap)| gap));
        }
        client.log(format_args!("fetches {} bytes at {offset} of {offsets:?}", batches.len()));
        let (was_complete, during_ms) = (self.copy.is_complete(), sent_ms..client.source_ms());
        let fetched = Fetched { offsets: offsets.clone(), batches: &batches, had_room, is_redirected, during_ms };
        let import = self.copy.on_fetched(&fetched)?;
        if was_complete && offsets.end == offset {
            self.idle_ms = sent_ms;
        }
        Ok(import)
    }
}

impl Client {
    /// Gives the copy up, unless it may be promoted already.
    pub(super) fn stop(&self, partition: i32, stop: &Stop, behind_ms: i64) {
        let take_over = self.take_over();
        self.log(format_args!("stops the copy of {partition}: {stop}"));
        self.check(Checker::SameOffsets, partition, take_over.check_stop(partition, stop, behind_ms));
        if !take_over.may_be_promoted() {
            take_over.stage.set(Stage::Stopped);
        }
    }
}
