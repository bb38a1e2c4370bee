//! Calls a coordinator's state machine, and executes its effects: responses, and batches for its partition.
//!
//! *Invariants*: a batch is applied to the machine when it is appended, before any other call.

use std::rc::Rc;
use std::time::Duration;

use mesh::message::ProduceError;
use model::coordinator::{Effect, Now, Record, Ticket, WriteError, WriteId};
use model::transaction::Producer;
use records::batch::{BatchBuilder, NewRecord};

use super::machine::{Effects, Event, Machine};
use super::{Coordinator, Coordinators, State};
use crate::replicas::ReplicationWaitPurpose;

/// How often a batch that was not replicated in time is looked at again.
const LATE_PAUSE: Duration = Duration::from_millis(100);

impl<M: Machine> Coordinator<M> {
    pub(super) fn act(self: &Rc<Self>, all: &Rc<Coordinators<M>>, act: impl FnOnce(&mut M, Now, &mut Effects<M>)) {
        let mut actions = Vec::new();
        self.state.borrow_mut().machine.prepare(all);
        if let Some(high_watermark) = self.high_watermark(all) {
            self.call(all, &mut actions, |machine, now, effects| {
                machine.on(Event::HighWatermark(high_watermark), now, effects);
            });
        }
        self.call(all, &mut actions, act);
        M::finish(all, self, actions);
        if self.next_deadline() < all.timer_at.get() {
            all.timer_changed.notify();
        }
    }

    fn call(
        self: &Rc<Self>,
        all: &Rc<Coordinators<M>>,
        actions: &mut Vec<M::Action>,
        call: impl FnOnce(&mut M, Now, &mut Effects<M>),
    ) {
        {
            let State { machine, effects, .. } = &mut *self.state.borrow_mut();
            call(machine, all.now(), effects);
        }
        loop {
            let Some(effect) = self.state.borrow_mut().effects.pop() else { break };
            match effect {
                Effect::Answer { ticket, response, after } => self.answer(all, ticket, response, after),
                Effect::Write { id, records, transaction } => match self.append(all, id, &records, transaction) {
                    Ok(end_offset) => self.await_replicas(all, id, end_offset),
                    Err(error) => {
                        let State { machine, effects, .. } = &mut *self.state.borrow_mut();
                        machine.on(Event::Refused(id, error), all.now(), effects);
                    }
                },
                Effect::Act(action) => actions.push(action),
            }
        }
    }

    fn answer(&self, all: &Coordinators<M>, ticket: Ticket, response: M::Response, after: i64) {
        let caller = self.state.borrow_mut().callers.remove(ticket.0 as usize);
        if after == 0 || self.high_watermark(all).is_some_and(|high_watermark| high_watermark >= after) {
            return caller.reply::<M::Call>(Ok(response));
        }
        let replicated = all.replicas.until_replicated(
            self.partition,
            self.leader_epoch,
            after,
            ReplicationWaitPurpose::ShowEarlierWrites,
        );
        all.cx.rt.spawn(async move {
            caller.reply::<M::Call>(match replicated.await {
                Ok(()) => Ok(response),
                Err(ProduceError::NotLeader | ProduceError::Storage) => Err(WriteError::NotLeader.into()),
                Err(_) => Err(WriteError::TimedOut.into()),
            });
        });
    }

    /// Appends records as one batch, and applies them. Returns the log's end offset.
    fn append(
        &self,
        all: &Coordinators<M>,
        id: WriteId,
        records: &[Record],
        transaction: Option<Producer>,
    ) -> Result<i64, WriteError> {
        let mut batch = records.iter().fold(BatchBuilder::new(all.cx.wall_ms()), |batch, Record { key, value }| {
            batch.with(NewRecord { key: Some(key), value: value.as_deref(), ..NewRecord::default() })
        });
        if let Some(producer) = transaction {
            batch = batch.in_transaction(producer);
        }
        let batch = batch.build();
        let config = all.cx.view.topic_config(self.partition.topic_id);
        if config.is_some_and(|it| batch.len() > it.max_message_bytes) && !self.state.borrow().machine.has_bounded(id) {
            let (name, bytes) = (all.cx.name_of(self.partition), batch.len());
            all.cx.budgets.on_refused(
                "max.message.bytes",
                format_args!(
                    "{name}: refused a request of a consumer group, whose records take {bytes} bytes. To accept it, raise \
                     max.message.bytes of this topic"
                ),
            );
            return Err(WriteError::TooLarge);
        }
        let offsets = all.replicas.append_own(self.partition, self.leader_epoch, &batch).map_err(write_error)?;
        let machine = &mut self.state.borrow_mut().machine;
        for (offset, Record { key, value }) in offsets.clone().zip(records) {
            let is_read = machine.apply(offset, transaction.map(|producer| producer.id), key, value.as_deref());
            assert!(is_read, "a coordinator reads what it writes");
        }
        Ok(offsets.end)
    }

    fn await_replicas(self: &Rc<Self>, all: &Rc<Coordinators<M>>, id: WriteId, end_offset: i64) {
        let purpose = if M::HAS_PRODUCERS {
            ReplicationWaitPurpose::AckWriteInSeries
        } else {
            ReplicationWaitPurpose::AckSingleWrite
        };
        let replicated = all.replicas.until_replicated(self.partition, self.leader_epoch, end_offset, purpose);
        let this = self.clone();
        let all = all.clone();
        all.clone().cx.rt.spawn(async move {
            let is_early = M::HAS_PRODUCERS && all.cx.config.injected.answer_commits_early.is_on();
            let Err(error) = (if is_early { Ok(()) } else { replicated.await }) else {
                return this.tell(&all, Event::Replicated(id));
            };
            this.tell(&all, Event::NotReplicated(id, write_error(error)));
            this.watch(&all).await;
        });
    }

    /// Calls the machine whenever the high watermark passes its awaited offset, until it has none.
    pub(super) async fn watch(self: &Rc<Self>, all: &Rc<Coordinators<M>>) {
        if self.is_watched.replace(true) {
            return;
        }
        let awaited = || self.high_watermark(all).and(self.state.borrow().machine.awaited_offset());
        while let Some(offset) = awaited() {
            if all
                .replicas
                .until_replicated(
                    self.partition,
                    self.leader_epoch,
                    offset + 1,
                    ReplicationWaitPurpose::ShowEarlierWrites,
                )
                .await
                .is_err()
            {
                all.cx.rt.sleep(LATE_PAUSE).await;
            }
            self.act(all, |_, _, _| {});
        }
        self.is_watched.set(false);
    }
}

fn write_error(error: ProduceError) -> WriteError {
    match error {
        ProduceError::UnknownPartition => WriteError::UnknownPartition,
        ProduceError::NotLeader => WriteError::NotLeader,
        ProduceError::NotEnoughReplicas | ProduceError::NotEnoughReplicasAfterAppend => WriteError::NotEnoughReplicas,
        ProduceError::TimedOut => WriteError::TimedOut,
        _ => WriteError::Storage,
    }
}
