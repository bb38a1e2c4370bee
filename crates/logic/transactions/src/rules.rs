//! What each request does to the state of one transactional id.
//!
//! | status | InitProducerId | add | EndTxn TV1 | EndTxn TV2 |
//! |---|---|---|---|---|
//! | unknown id | new id, epoch 0 | mapping | mapping | mapping |
//! | Empty | epoch + 1 | Ongoing | state | abort: epoch + 1; commit: state |
//! | Ongoing | abort with epoch + 1, then wait | written if new | Prepare | Prepare with epoch + 1 |
//! | Prepare | wait | wait | a retry | predecessor: a retry; else wait |
//! | Complete | epoch + 1, Empty | Ongoing | a retry | predecessor: a retry; else as Empty |
//!
//! "mapping" is INVALID_PRODUCER_ID_MAPPING, and "state" is INVALID_TXN_STATE. A retry succeeds if it has the same
//! outcome, and gets "state" otherwise. A request that waits is tried again when the markers are written.
//!
//! *Invariants*: the rules change a [`Draft`], never the coordinator; a request that fails changes nothing; an outcome
//! stands until the next transaction or the next epoch begins.

use std::mem;
use std::task::Poll;

use model::ProducerId;
use model::injected::InjectedFaults;
use model::transaction::{EnlistError, Outcome, Producer};

use crate::limits::{self, LAST_EPOCH};
use crate::{EndTransaction, Error, InitProducer, Limit, Partitions, State, Status};

/// `Pending`: the request must wait for the markers.
pub(crate) type Verdict<T> = Result<Poll<T>, Error>;

/// The next state of a transactional id, while requests are applied to it.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) state: Option<State>,
    pub(crate) wall_ms: i64,
    pub(crate) first_epoch: i16,
    /// Why no new id can be stored, if that is so.
    pub(crate) refuses_id: Option<Limit>,
    pub(crate) free_bytes: usize,
    /// The limit that a request has exceeded.
    pub(crate) exceeded: Option<Limit>,
    pub(crate) is_changed: bool,
    pub(crate) injected: InjectedFaults,
}

impl Draft {
    pub(crate) fn init(&mut self, request: &InitProducer) -> Verdict<Producer> {
        let producer = match &self.state {
            None => match self.refuses_id {
                Some(limit) => return Err(self.exceed(limit)),
                None => Producer { epoch: self.first_epoch, ..fresh(request.spare_id)? },
            },
            Some(state) => {
                let is_retry = request.current.is_some() && request.current == state.predecessor;
                if !is_retry && request.current.is_some_and(|producer| check(state, producer).is_err()) {
                    return Err(Error::ProducerFenced);
                }
                match state.status {
                    Status::Empty if is_retry => return Ok(Poll::Ready(state.producer)),
                    Status::Ongoing => {
                        self.fence(request.current);
                        return Ok(Poll::Pending);
                    }
                    Status::Prepare(_) => return Ok(Poll::Pending),
                    Status::Empty | Status::Complete(_) if state.producer.epoch >= LAST_EPOCH => {
                        fresh(request.spare_id)?
                    }
                    Status::Empty | Status::Complete(_) => raised(state.producer),
                }
            }
        };
        self.is_changed = true;
        self.state = Some(State {
            producer,
            next_id: None,
            predecessor: request.current,
            timeout_ms: request.timeout_ms,
            status: Status::Empty,
            partitions: Partitions::default(),
            is_v2: false,
            has_refused_add_partitions: false,
            updated_ms: self.wall_ms,
            started_ms: -1,
        });
        Ok(Poll::Ready(producer))
    }

    pub(crate) fn add(&mut self, producer: Producer, added: &Partitions, is_v2: bool) -> Verdict<()> {
        let state = self.state_of(producer)?;
        if matches!(state.status, Status::Prepare(_)) {
            return Ok(Poll::Pending);
        }
        if state.status == Status::Ongoing && added.ids().all(|id| state.partitions.contains(id)) {
            return Ok(Poll::Ready(()));
        }
        let mut partitions = state.partitions.clone();
        added.ids().for_each(|id| partitions.insert(id, &added.0[&id.topic_id].name));
        if partitions.count() > limits::PARTITIONS || partitions.0.len() > limits::TOPICS {
            return Err(self.exceed(Limit::Partitions));
        }
        match self.free_bytes.checked_sub(partitions.memory() - state.partitions.memory()) {
            Some(free_bytes) => self.free_bytes = free_bytes,
            None => return Err(self.exceed(Limit::Memory)),
        }
        self.change(|state| {
            if mem::replace(&mut state.status, Status::Ongoing) != Status::Ongoing {
                (state.started_ms, state.predecessor, state.is_v2) = (state.updated_ms, None, false);
            }
            state.is_v2 |= is_v2;
            state.partitions = partitions;
        });
        Ok(Poll::Ready(()))
    }

    /// Records that the first AddPartitionsToTxn of a transaction was refused, so that a following abort does not fail
    /// with INVALID_TXN_STATE. librdkafka sends such an abort, and treats that error as fatal. This opens no
    /// transaction: the Java client sends no abort, so an open transaction would time out and fence the producer.
    pub(crate) fn refuse_add(&mut self, producer: Producer) -> Verdict<()> {
        match self.state_of(producer)?.status {
            Status::Prepare(Outcome::Commit) => return Ok(Poll::Pending),
            // Keep the previous transaction committed, and only note the refusal. The refused AddPartitionsToTxn may be
            // a delayed duplicate from that transaction, and not the start of a new one.
            Status::Complete(Outcome::Commit) if !self.injected.abort_on_refused_add.is_on() => {
                self.set_refused_add_partitions(true)
            }
            Status::Empty | Status::Complete(Outcome::Commit) => self.change(|state| {
                state.started_ms = state.updated_ms;
                state.predecessor = None;
                state.is_v2 = false;
                state.status = Status::Complete(Outcome::Abort);
            }),
            Status::Ongoing | Status::Prepare(Outcome::Abort) | Status::Complete(Outcome::Abort) => {}
        }
        Ok(Poll::Ready(()))
    }

    fn set_refused_add_partitions(&mut self, has_refused_add_partitions: bool) {
        if self.state.as_ref().is_some_and(|state| state.has_refused_add_partitions != has_refused_add_partitions) {
            self.change(|state| state.has_refused_add_partitions = has_refused_add_partitions);
        }
    }

    /// Whether the open transaction has partitions with these names. A client of TV1 adds a name once, even if another
    /// topic takes that name during the transaction.
    pub(crate) fn has_by_name(&self, partitions: &Partitions) -> bool {
        self.state.as_ref().filter(|state| state.status == Status::Ongoing).is_some_and(|state| {
            partitions.ids().filter(|id| !state.partitions.contains(*id)).all(|id| {
                let name = &partitions.0[&id.topic_id].name;
                state.partitions.0.values().any(|it| it.name == *name && it.partitions.contains(&id.partition))
            })
        })
    }

    /// Checks that a client of TV1 has added the partitions. It sends no batch before the add is answered, so there is
    /// nothing to wait for.
    pub(crate) fn verify(&self, producer: Producer, partitions: &Partitions) -> Result<(), EnlistError> {
        let state = self.state_of(producer)?;
        match state.status {
            Status::Ongoing if partitions.ids().all(|id| state.partitions.contains(id)) => Ok(()),
            Status::Prepare(_) => Err(EnlistError::Ending),
            Status::Empty | Status::Ongoing | Status::Complete(_) => Err(EnlistError::NotAdded),
        }
    }

    pub(crate) fn end_v1(&mut self, request: &EndTransaction) -> Verdict<Producer> {
        // After a restart, Flink repeats a commit of TV2 with a producer that speaks TV1. It reports an error as lost data.
        let has_committed = |state: &State| {
            let is_commit =
                matches!(state.status, Status::Prepare(Outcome::Commit) | Status::Complete(Outcome::Commit));
            is_commit && state.predecessor == Some(request.producer)
        };
        if request.outcome == Outcome::Commit && self.state.as_ref().is_some_and(has_committed) {
            return Ok(Poll::Ready(request.producer));
        }
        let state = self.state_of(request.producer)?;
        match state.status {
            Status::Ongoing => {
                self.change(|state| {
                    state.status = Status::Prepare(request.outcome);
                    state.is_v2 = false;
                });
            }
            // This is a retry of the last EndTxn, so the producer has begun no new transaction. Any AddPartitionsToTxn
            // that was refused since was a delayed duplicate, and can be forgotten.
            Status::Prepare(outcome) | Status::Complete(outcome) if outcome == request.outcome => {
                self.set_refused_add_partitions(false)
            }
            // Refuse the abort, because it may be meant for the last transaction, which is committed. It may also be
            // meant for a new transaction whose first AddPartitionsToTxn was refused. For that case, choose an error
            // from which the client recovers with a new producer epoch (KIP-360).
            Status::Complete(_) if state.has_refused_add_partitions => return Err(Error::InvalidProducerIdMapping),
            Status::Empty | Status::Prepare(_) | Status::Complete(_) => return Err(Error::InvalidTxnState),
        }
        Ok(Poll::Ready(request.producer))
    }

    pub(crate) fn end_v2(&mut self, request: &EndTransaction) -> Verdict<Producer> {
        if let Some(state) = self.state.as_ref().filter(|state| state.predecessor == Some(request.producer)) {
            return self.end_again(state.status, state.current(), request);
        }
        let status = self.state_of(request.producer)?.status;
        match (status, request.outcome) {
            (Status::Prepare(_), _) => return Ok(Poll::Pending),
            (Status::Empty | Status::Complete(_), Outcome::Commit) => return Err(Error::InvalidTxnState),
            // The client cannot know whether its adds have arrived. The new epoch fences those that are on their way.
            (Status::Empty | Status::Complete(_), Outcome::Abort) | (Status::Ongoing, _) => {}
        }
        let is_last = request.producer.epoch == LAST_EPOCH;
        let next = if is_last { fresh(request.spare_id)? } else { raised(request.producer) };
        self.change(|state| {
            (state.producer, state.predecessor) = (raised(request.producer), Some(request.producer));
            state.next_id = is_last.then_some(next.id);
            (state.status, state.is_v2) = (Status::Prepare(request.outcome), true);
        });
        if status != Status::Ongoing {
            self.change(|state| state.started_ms = state.updated_ms);
            self.complete();
        }
        Ok(Poll::Ready(next))
    }

    /// The client has missed the end of its transaction: the response was lost, or the transaction has timed out.
    fn end_again(&mut self, status: Status, current: Producer, request: &EndTransaction) -> Verdict<Producer> {
        match status {
            Status::Empty | Status::Ongoing => Err(Error::ProducerFenced),
            Status::Prepare(outcome) | Status::Complete(outcome) if outcome != request.outcome => {
                Err(Error::InvalidTxnState)
            }
            _ if current.epoch <= LAST_EPOCH => Ok(Poll::Ready(current)),
            // A timeout at the last epoch had no spare id.
            Status::Prepare(_) => Ok(Poll::Pending),
            Status::Complete(_) => {
                let next = fresh(request.spare_id)?;
                self.change(|state| state.producer = next);
                Ok(Poll::Ready(next))
            }
        }
    }

    /// Aborts the ongoing transaction with an epoch that no client has. `predecessor` may recover from that.
    pub(crate) fn fence(&mut self, predecessor: Option<Producer>) {
        self.change(|state| {
            (state.producer, state.predecessor) = (raised(state.producer), predecessor);
            state.status = Status::Prepare(Outcome::Abort);
        });
    }

    /// Lets the ongoing transaction's timeout count from now.
    pub(crate) fn restart_timeout(&mut self) {
        self.change(|state| state.started_ms = state.updated_ms);
    }

    /// All markers of the prepared transaction are replicated.
    pub(crate) fn complete(&mut self) {
        self.change(|state| {
            if let Status::Prepare(outcome) = state.status {
                (state.producer, state.next_id) = (state.current(), None);
                (state.status, state.partitions) = (Status::Complete(outcome), Partitions::default());
            }
        });
    }

    fn state_of(&self, producer: Producer) -> Result<&State, Error> {
        let state = self.state.as_ref().ok_or(Error::InvalidProducerIdMapping)?;
        check(state, producer).map(|()| state)
    }

    fn change(&mut self, change: impl FnOnce(&mut State)) {
        let state = self.state.as_mut().expect("only InitProducerId changes an unknown id");
        state.updated_ms = self.wall_ms;
        change(state);
        state.has_refused_add_partitions &= state.status == Status::Complete(Outcome::Commit);
        self.is_changed = true;
    }

    fn exceed(&mut self, limit: Limit) -> Error {
        self.exceeded = Some(limit);
        Error::PolicyViolation
    }
}

/// Checks that `producer` is the newest instance.
fn check(state: &State, producer: Producer) -> Result<(), Error> {
    let known = [Some(state.producer), Some(state.current()), state.predecessor];
    if producer == state.current() && producer.epoch <= LAST_EPOCH {
        Ok(())
    } else if known.into_iter().flatten().any(|known| known.id == producer.id) {
        Err(Error::ProducerFenced)
    } else {
        Err(Error::InvalidProducerIdMapping)
    }
}

fn raised(producer: Producer) -> Producer {
    Producer { epoch: producer.epoch.saturating_add(1), ..producer }
}

fn fresh(spare_id: Option<ProducerId>) -> Result<Producer, Error> {
    spare_id.map(|id| Producer { id, epoch: 0 }).ok_or(Error::CoordinatorNotAvailable)
}
