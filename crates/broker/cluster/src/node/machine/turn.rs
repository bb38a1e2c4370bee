//! One turn of the machine: it takes raft's output, applies committed entries, and answers requests.
//!
//! *Which core*: metadata. *Invariants*: an entry is applied once, in order; requests are answered in the order of
//! their changes.

use std::sync::Arc;

use metadata::image::{Delta, Image};
use metadata::request::SubmitError;
use model::Monotonic;
use raft::eraftpb::{Entry, EntryType, MessageType};
use raft::{Ready, StateRole};

use super::{Job, Machine, Output, arrears};
use crate::node::report;
use crate::node::stats::PartitionEvents;
use crate::publish::Publication;
use crate::raft_log::record::{LogRecord, change_of};
use crate::raft_log::tail::{SnapshotImage, TAIL_BYTES_FOR_SLOW_MAX};

impl Machine {
    /// Takes raft's output, applies committed entries, and answers the requests whose changes have taken effect.
    pub(in crate::node) fn turn(&mut self, acknowledged: u64, now: Monotonic) -> Output {
        let mut output = Output { fault: self.fault.take(), ..Output::default() };
        let mut delta = Delta::default();
        let before = self.image.clone();
        self.watch_leadership();
        while self.raw.has_ready() && output.fault.is_none() {
            let ready = self.raw.ready();
            self.take(ready, &mut output, &mut delta, now);
            self.watch_leadership();
            self.begin_term(now);
        }
        arrears::stamp(&mut output.messages, self.raw.raft.raft_log.committed);
        if self.image.controller() != self.controller() {
            self.image = Arc::new(self.image.with_controller(self.controller()));
            report::report_controller(self.controller(), self.raw.raft.term);
            delta.controller = true;
        }
        if !Arc::ptr_eq(&before, &self.image) {
            self.review_statuses();
            // No shard may act on an image that has turned out to differ from the cluster's.
            if let Some(fault) = self.fault.take() {
                return Output { fault: Some(fault), ..Output::default() };
            }
            output.publication = Some(Publication { image: self.image.clone(), delta: Arc::new(delta) });
            let keep_above = self.keep_above.unwrap_or(u64::MAX).min(self.image.version());
            let bytes_max = self.tail_bytes_max;
            let needed_above = self.held_by_all_heard(now).min(keep_above);
            let store = self.raw.mut_store();
            store.trim(needed_above, bytes_max);
            store.trim(keep_above, TAIL_BYTES_FOR_SLOW_MAX);
        }
        for waiting in self.waiting.iter_mut().take_while(|waiting| waiting.version <= self.image.version()) {
            if std::mem::take(&mut waiting.in_flight) {
                output.committed.push(now.since(waiting.submitted));
            }
        }
        output.conflicts = self.statuses.conflict_count();
        output.led_term = (self.raw.raft.leader_id != 0).then_some(self.raw.raft.term);
        self.answer_up_to(acknowledged.min(self.image.version()));
        output
    }

    fn take(&mut self, mut ready: Ready, output: &mut Output, delta: &mut Delta, now: Monotonic) {
        output.messages.extend(ready.take_messages());
        output.read_states.extend(ready.take_read_states());
        let (number, jobs_before) = (ready.number(), output.jobs.len());
        let snapshot = (!ready.snapshot().is_empty()).then(|| snapshot_image(ready.snapshot()));
        let store = self.raw.mut_store();
        if let Some(snapshot) = &snapshot {
            store.restart_at(snapshot.clone());
        }
        if let Some(hard_state) = ready.hs() {
            store.set_hard_state(hard_state.clone());
        }
        store.append(ready.entries().iter().cloned()).expect("raft appends without gaps");
        let record = LogRecord::of(store.hard_state(), ready.entries());
        let mut messages = ready.take_persisted_messages();
        if self.rules.injected.send_before_flush.is_on() {
            output.messages.append(&mut messages);
        }
        // An answer to a heartbeat promises nothing that must be durable. If it waited behind earlier writes, a pause of
        // all disks would depose the controller.
        if self.writing.count > 0 && !self.writing.installs && !ready.must_sync() {
            output
                .messages
                .extend(messages.extract_if(.., |it| it.get_msg_type() == MessageType::MsgHeartbeatResponse));
        }
        // A new commit index alone can wait for the next record, because the next leader restores it. The commit of a
        // membership change cannot wait: after a restart, this node takes its voters from the committed entries.
        let changes_members = ready.committed_entries().iter().any(|it| it.get_entry_type() != EntryType::EntryNormal);
        let must_write = ready.must_sync() || changes_members;
        if let Some(snapshot) = snapshot {
            self.writing.installs = true;
            output.jobs.push(Job::Install { number, snapshot, record, messages });
        } else if must_write || !messages.is_empty() {
            let payload = must_write.then(|| record.to_payload());
            output.jobs.push(Job::Record { number, payload, messages });
        }
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        self.writing.last = number;
        self.writing.count += output.jobs.len() - jobs_before;
        if self.writing.count == 0 {
            self.raw.on_persist_ready(number);
        }
        for entry in committed {
            if let Err(fault) = self.apply(&entry, delta, &mut output.events, now) {
                output.fault = Some(fault);
                return;
            }
            self.raw.advance_apply_to(entry.index);
        }
    }

    fn apply(
        &mut self,
        entry: &Entry,
        delta: &mut Delta,
        events: &mut PartitionEvents,
        now: Monotonic,
    ) -> Result<(), String> {
        if let Some(change) = change_of(entry).map_err(|error| format!("entry {}: {error}", entry.index))? {
            let (image, step) = self.image.apply(entry.index, &change).map_err(|error| error.to_string())?;
            if self.controller_term.is_some() {
                report::report(&self.image, &image, &change);
                events.count(&self.image, &image, &step);
            }
            // The entries of earlier terms, such as those that a start replays, have no known age.
            if self.is_caught_up() {
                self.standings.on_committed(&self.image, &change, now);
            }
            // Only a snapshot removes the old credential from the disk.
            if self.image.loses_credential_by(&change) {
                self.raw.store().want_snapshot();
            }
            self.image = Arc::new(image);
            delta.join(step);
            change.of_member().map_or(Ok(()), |change| self.change_member(change))?;
        } else {
            self.image = Arc::new(self.image.skip(entry.index));
        }
        let raft = &self.raw.raft;
        if raft.state == StateRole::Leader && entry.term == raft.term && self.controller_term != Some(raft.term) {
            // All entries of earlier terms are applied, so this node may now act as the controller.
            self.controller_term = Some(entry.term);
            self.elections += 1;
            self.proposed = Image::clone(&self.image);
        }
        Ok(())
    }

    /// Ends this node's term as the controller if it has lost leadership. It cannot know whether its proposals will be
    /// committed, so requests whose changes are not applied yet get `Unknown`. Those that have proposed nothing may
    /// be repeated.
    pub(super) fn watch_leadership(&mut self) {
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader && self.controller_term == Some(raft.term);
        if self.controller_term.is_some() && !leads {
            self.controller_term = None;
            let applied = self.waiting.partition_point(|waiting| waiting.version <= self.image.version());
            for waiting in self.waiting.drain(applied..) {
                let repeat = SubmitError::NotController { controller: None };
                waiting.answer.send(Err(if waiting.in_flight { SubmitError::Unknown } else { repeat }));
            }
        }
    }

    fn answer_up_to(&mut self, version: u64) {
        let counting = self.waiting.partition_point(|waiting| waiting.version <= version);
        for waiting in self.waiting.drain(..counting) {
            waiting.answer.send(Ok(waiting.reply));
        }
    }
}

fn snapshot_image(snapshot: &raft::eraftpb::Snapshot) -> SnapshotImage {
    let metadata = snapshot.get_metadata();
    let conf_state = metadata.get_conf_state().clone();
    SnapshotImage { index: metadata.index, term: metadata.term, conf_state, image: snapshot.data.clone() }
}
