//! Receives what leaders send on a stream: answers to session requests, batches, offsets.
//!
//! *Invariants*: the log checks every batch's CRC, because the frame's CRC does not cover the records of
//! large batches, nor damage in the leader's memory. A leader epoch that came with a batch is queued for the
//! journal before the batch is in the log.

use std::rc::Rc;

use cluster::peer::replica::{BadEntry, DataEntry, Entries, Entry, Message, checksum};
use metadata::controller::is_internal_topic;
use metadata::image::Image;
use model::replication::{BatchSpan, Data, SessionAnswer};
use model::{BrokerId, PartitionId};
use net::peer_frame::{PeerFrameError, PeerFrameReader};
use records::batch::{self, BatchError, BatchHeader};
use replication::follower::{Effect, LeaderFault, Objection};
use replication::offsets::LogEndOffset;
use replication::trust::Elections;
use smallvec::SmallVec;
use storage::epoch_journal::EpochChange;
use storage::log::{AppendError, FollowError};
use storage::producers::SnapshotError;

use crate::follow::send::follower_on;
use crate::follow::{Followers, Truncation};
use crate::replicas::{SessionRetryBackoff, Table};
use crate::streams::StreamToLeader;

type Spans = SmallVec<BatchSpan, 8>;
/// Truncations that a frame requires.
type Required = Vec<(PartitionId, Truncation)>;

#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(transparent)]
    Frame(#[from] PeerFrameError),
    #[error(transparent)]
    Entry(#[from] BadEntry),
    #[error("the leader sent a follower's message")]
    NoLeader,
}

/// Why a leader's message for one partition is refused. The other partitions of the stream are not affected.
#[derive(Debug, thiserror::Error)]
enum PartitionFault {
    #[error(transparent)]
    Leader(#[from] LeaderFault),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Log(#[from] FollowError),
    #[error("a snapshot of producers: {0}")]
    Producers(#[from] SnapshotError),
}

/// Receives for as long as the connection is needed.
pub(super) async fn run(
    followers: &Rc<Followers>,
    stream: &Rc<StreamToLeader>,
    mut reader: PeerFrameReader,
) -> Result<(), Fault> {
    loop {
        if reader.needs_more() {
            followers.logs.dirs.until_open().await;
        }
        let Some(body) = reader.next_checked_by(checksum).await? else { return Ok(()) };
        if !stream.is_connected() {
            return Ok(());
        }
        followers.on_leader_frame(stream, Entries::of(body))?;
    }
}

impl Followers {
    fn on_leader_frame(self: &Rc<Self>, stream: &Rc<StreamToLeader>, mut entries: Entries) -> Result<(), Fault> {
        let mut truncations = Required::new();
        let outcome = {
            let table = &mut *self.replicas.table_mut();
            entries.try_for_each(|entry| self.on_leader_entry(table, stream, entry?, &mut truncations))
        };
        truncations.into_iter().for_each(|(id, truncation)| self.truncate(id, truncation));
        outcome
    }

    fn on_leader_entry(
        self: &Rc<Self>,
        table: &mut Table,
        stream: &Rc<StreamToLeader>,
        entry: Entry,
        truncations: &mut Required,
    ) -> Result<(), Fault> {
        let Entry { partition: id, message } = entry;
        let outcome = match message {
            Message::Answer { session, answer } => self.on_answer(table, stream, id, (session, answer), truncations),
            Message::Data(data) => self.on_data(table, stream, id, &data),
            Message::Closed { session } => {
                let replica = table.get_mut(id);
                if let Some(following) = replica.and_then(|replica| follower_on(&mut replica.role, stream))
                    && following.follower.ack().is_some_and(|ack| ack.session == session)
                {
                    following.end_session();
                    stream.open_later(id, self.cx.rt.now());
                }
                Ok(())
            }
            Message::Tombstones { session, offsets } => {
                if let Some(replica) = table.get_mut(id)
                    && follower_on(&mut replica.role, stream).is_some()
                {
                    replica.on_tombstone_offsets(session, offsets);
                }
                Ok(())
            }
            Message::Producers { session, snapshot } => on_producers(table, stream, id, session, &snapshot),
            Message::Confirmed { session, confirmation } => {
                if let Some(following) = table.get_mut(id).and_then(|replica| follower_on(&mut replica.role, stream)) {
                    following.on_confirmation(session, confirmation);
                }
                Ok(())
            }
            Message::Need { bytes } => {
                self.update_windows(|pool| pool.on_need(stream.key, bytes as usize, self.cx.rt.now()));
                Ok(())
            }
            Message::Obeyed { grant_number } => {
                self.update_windows(|pool| pool.on_obeyed(stream.key, grant_number));
                Ok(())
            }
            Message::Open(_)
            | Message::Grant(_)
            | Message::Read { .. }
            | Message::Ack(_)
            | Message::Deleted(_)
            | Message::Full(_)
            | Message::Leave => {
                return Err(Fault::NoLeader);
            }
        };
        if let Err(fault) = outcome {
            self.refuse(table, stream, id, &fault);
        }
        Ok(())
    }

    /// Ignores the leader's messages for a partition for a while, longer each time, and then requests a new session.
    fn refuse(
        self: &Rc<Self>,
        table: &mut Table,
        stream: &Rc<StreamToLeader>,
        id: PartitionId,
        fault: &PartitionFault,
    ) {
        let Some(replica) = table.get_mut(id) else { return };
        let Some(following) = follower_on(&mut replica.role, stream) else { return };
        self.cx.metrics.replication_error();
        following.end_session();
        let Some(pause) = following.session_retry_backoff.begin_pause() else { return };
        if following.session_retry_backoff.is_first() {
            let name = self.cx.name_of(id);
            let leader = stream.key.leader.0;
            tracing::warn!("{name}: broker {leader}, its leader, sent invalid data, which is fetched again: {fault}");
        }
        let followers = self.clone();
        let stream = stream.clone();
        self.cx.rt.spawn(async move {
            followers.cx.rt.sleep(pause).await;
            let table = &mut *followers.replicas.table_mut();
            let role = table.get_mut(id).map(|replica| &mut replica.role);
            if role.and_then(|role| follower_on(role, &stream)).is_some() {
                stream.open(id);
            }
        });
    }

    fn on_answer(
        &self,
        table: &mut Table,
        stream: &Rc<StreamToLeader>,
        id: PartitionId,
        (session, answer): (u32, SessionAnswer),
        truncations: &mut Required,
    ) -> Result<(), PartitionFault> {
        let image = self.cx.image();
        let Some(replica) = table.get_mut(id) else { return Ok(()) };
        let elections = elections(&image, id, self.cx.me).filter(|_| self.cx.expects_restores());
        let clean_since = elections.and_then(|elections| elections.clean_since(replica.log.epochs().latest()));
        let Some(following) = follower_on(&mut replica.role, stream) else { return Ok(()) };
        match following.follower.on_answer(session, answer, replica.log.epochs(), clean_since)? {
            Some(Effect::Follow) => {
                replica.has_agreed = true;
                following.queue_ack(id);
                if following.follower.offsets().log_start().0 > 0 {
                    replica.dir.trimmed.push(id);
                }
            }
            Some(Effect::Truncate(to)) => truncations.push((id, Truncation::To(to))),
            Some(Effect::BeginAt(at)) => truncations.push((id, Truncation::BeginAt(at))),
            Some(Effect::TryLater | Effect::Object(Objection::HasMore)) => stream.open_later(id, self.cx.rt.now()),
            Some(Effect::Object(Objection::Committed { from_offset })) => {
                if !std::mem::replace(&mut following.has_warned, true) {
                    let (name, leader) = (self.cx.name_of(id), stream.key.leader.0);
                    self.cx.metrics.replication_error();
                    tracing::error!(
                        "{name}: broker {leader}, its leader, lacks the acknowledged records from offset {from_offset} \
                         on. This replica keeps them, and stays out of sync unless the leader steps down; see \
                         docs/operate/rare-cases.md#a-restored-broker-led-too-early"
                    );
                }
                stream.open_later(id, self.cx.rt.now());
            }
            Some(Effect::Ask(_)) | None => {}
        }
        Ok(())
    }

    fn on_data(
        &self,
        table: &mut Table,
        stream: &Rc<StreamToLeader>,
        id: PartitionId,
        entry: &DataEntry,
    ) -> Result<(), PartitionFault> {
        let Some(replica) = table.get_mut(id) else { return Ok(()) };
        let Some(following) = follower_on(&mut replica.role, stream) else { return Ok(()) };
        let batches = spans(&entry.records, batch::validate_but_crc)?;
        // A new leader epoch goes to the journal before the log has checked the batches.
        if batches.last().is_some_and(|last| Some(last.leader_epoch) != replica.log.epochs().latest()) {
            spans(&entry.records, batch::validate)?;
        }
        let DataEntry { leader_epoch, session, high_watermark, log_start_offset, .. } = *entry;
        let data = Data { leader_epoch, session, high_watermark, log_start_offset, batches: &batches };
        let high_watermark_before = following.follower.offsets().high_watermark();
        let has_batches = following.follower.on_data(&data)?;
        let now = self.cx.rt.now();
        following.on_leader_offsets(now);
        if has_batches {
            stream.delivered_at.set(Some(now));
            let mut latest = replica.log.epochs().latest();
            for span in batches.iter().filter(|span| Some(span.leader_epoch) > latest.replace(span.leader_epoch)) {
                let begin = EpochChange::Begin { epoch: span.leader_epoch, start_offset: span.base_offset };
                replica.dir.cycles.add_epochs(replica.dir.recovery.note_epoch(id, begin));
            }
            let appended =
                match replica.dir.is_at_limit() && self.logs.full_disk_remedies.may_pause(id) && !batches.is_empty() {
                    true => Err(FollowError::Append(AppendError::NoSpace)),
                    false => replica.log.append_as_follower(&entry.records, self.cx.wall_ms_at(now)),
                };
            following.follower.on_appended(LogEndOffset(replica.log.offsets().log_end_offset));
            if self.cx.config.injected.acknowledge_unflushed.is_on() {
                following.queue_ack(id);
            }
            replica.mark_dirty();
            let following = follower_on(&mut replica.role, stream).expect("it followed just now");
            match appended {
                Ok(_) => {
                    following.session_retry_backoff = SessionRetryBackoff::default();
                    self.cx.metrics.replicated_in(entry.records.len());
                }
                Err(FollowError::Append(AppendError::Offline)) => following.leave(id),
                Err(FollowError::Append(AppendError::NoSpace)) => {
                    following.end_session();
                    stream.open_later(id, self.cx.rt.now());
                }
                Err(error) => return Err(error.into()),
            }
        }
        if replica.follow_log_start() {
            replica.dir.trimmed.push(id);
        }
        // Request another checkpoint: the one that followed the flush of these records may have been written before
        // this high watermark arrived.
        if replica.role.offsets().high_watermark() != high_watermark_before {
            replica.dir.recovery.on_moved();
        }
        // Otherwise the flush of the batches shows the new offsets.
        if batches.is_empty() {
            replica.update_metrics();
        }
        Ok(())
    }
}

fn on_producers(
    table: &mut Table,
    stream: &Rc<StreamToLeader>,
    id: PartitionId,
    session: u32,
    snapshot: &[u8],
) -> Result<(), PartitionFault> {
    if let Some(replica) = table.get_mut(id)
        && let Some(following) = follower_on(&mut replica.role, stream)
        && following.follower.ack().is_some_and(|ack| ack.session == session)
    {
        replica.log.inherit_producers(snapshot)?;
    }
    Ok(())
}

/// Checks the batches, and returns where each begins and ends.
fn spans(records: &[u8], validate: fn(&[u8]) -> Result<BatchHeader, BatchError>) -> Result<Spans, BatchError> {
    let (mut spans, mut rest) = (Spans::new(), records);
    while !rest.is_empty() {
        let header = validate(rest)?;
        spans.push(BatchSpan {
            base_offset: header.base_offset,
            end_offset: header.end_offset(),
            leader_epoch: header.leader_epoch,
        });
        rest = &rest[header.batch_bytes..];
    }
    Ok(spans)
}

fn elections(image: &Image, id: PartitionId, me: BrokerId) -> Option<Elections> {
    let (topic, partition) = (image.topic(id.topic_id)?, image.partition(id)?);
    let is_elsewhere = partition.leader.is_some_and(|leader| !image.share_site(leader, me));
    Some(Elections {
        unclean_epoch: partition.unclean_epoch,
        is_internal: is_internal_topic(&topic.name),
        is_led_in_other_site: is_elsewhere && image.placement(&topic.configs).is_some(),
    })
}
