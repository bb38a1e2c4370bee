//! Sends frames to a leader's shard: session requests, acks, grants of the window, and messages that close sessions.
//! One frame covers many partitions.

use std::collections::BTreeSet;
use std::rc::Rc;

use cluster::peer::replica::EntryWriter;
use futures_lite::future::or;
use model::PartitionId;
use net::peer_frame;
use net::stream::WriteHalf;
use replication::follower::Effect;
use runtime::local;

use crate::follow::{Followers, Truncation};
use crate::replicas::{Following, Role};
use crate::streams::StreamToLeader;
use crate::streams::to_leader::Outbox;

/// Spawns the sender task, which runs for as long as the connection is needed. The returned future resolves when the
/// task ends.
pub(super) fn spawn(
    followers: Rc<Followers>,
    stream: Rc<StreamToLeader>,
    writer: WriteHalf,
) -> impl Future<Output = ()> {
    let (ended, end) = local::oneshot();
    followers.cx.rt.clone().spawn(async move {
        run(&followers, &stream, writer).await;
        ended.send(());
    });
    async move { end.await.unwrap_or_default() }
}

async fn run(followers: &Rc<Followers>, stream: &Rc<StreamToLeader>, mut writer: WriteHalf) {
    let mut frame = EntryWriter::default();
    while stream.is_connected() {
        followers.fill_from_outbox(stream, stream.take_outbox(), &mut frame);
        if !frame.is_empty() {
            if let Err(error) = peer_frame::write(&mut writer, &[frame.body()]).await {
                tracing::info!("{}: {error}", stream.key);
                break;
            }
            frame.clear(limits::REPLICA_FRAME_BYTES);
        }
        wait(followers, stream).await;
    }
    // This also ends the reader.
    writer.shutdown();
}

/// Waits until there is a message to send.
async fn wait(followers: &Followers, stream: &StreamToLeader) {
    match stream.later_due() {
        None => stream.wake_sender.notified().await,
        Some(due) => or(stream.wake_sender.notified(), followers.cx.rt.sleep_until(due)).await,
    }
    stream.open_those_due(followers.cx.rt.now());
}

impl Followers {
    fn fill_from_outbox(self: &Rc<Self>, stream: &Rc<StreamToLeader>, outbox: Outbox, frame: &mut EntryWriter) {
        let mut to_truncate = Vec::new();
        {
            let table = &mut *self.replicas.table_mut();
            outbox.grant.into_iter().for_each(|grant| frame.grant(grant));
            outbox.to_leave.into_iter().for_each(|id| frame.leave(id));
            // A partition may be listed twice, but is opened only once: if its log must be truncated first, a second
            // request would not wait for that.
            let to_open: BTreeSet<PartitionId> = outbox.to_open.into_iter().collect();
            for id in to_open {
                let Some(replica) = table.get_mut(id) else { continue };
                let is_ours = !self.replicas.states.is_truncating(id) && replica.log.is_offline().is_none();
                if let Some(following) = follower_on(&mut replica.role, stream).filter(|_| is_ours) {
                    if self.arrived.borrow().get(&id).is_some_and(|from| self.cx.rt.now() < *from) {
                        stream.open_later(id, self.cx.rt.now());
                        continue;
                    }
                    self.arrived.borrow_mut().remove(&id);
                    let reassigned_epoch = self.cx.image().partition(id).map(|partition| partition.reassigned_epoch);
                    following.end_session();
                    // The pause's timer misses a replica whose log is being replaced, or whose stream has changed.
                    following.session_retry_backoff.end_pause();
                    let highest = self.highest_session.get();
                    match following.follower.open(replica.log.epochs(), reassigned_epoch.unwrap_or_default(), highest) {
                        Effect::Ask(request) => {
                            self.highest_session.set(highest.max(request.session));
                            frame.open(id, &request);
                        }
                        Effect::Truncate(to) => to_truncate.push((id, Truncation::To(to))),
                        effect => unreachable!("opening a session asks or truncates, but gave {effect:?}"),
                    }
                }
            }
            for id in outbox.flushed {
                let Some(replica) = table.get_mut(id) else { continue };
                if let Some(following) = follower_on(&mut replica.role, stream) {
                    following.ack_is_due = false;
                    if replica.dir.has_postponed_epochs() {
                        // The next replication session begins with an acknowledgement.
                        following.end_session();
                        stream.open_later(id, self.cx.rt.now());
                        continue;
                    }
                    following.follower.ack().into_iter().for_each(|ack| frame.ack(id, &ack));
                }
            }
            outbox.full.into_iter().for_each(|((id, _), remedy)| frame.full(id, remedy));
            outbox.reads.into_iter().for_each(|((id, _), (session, notice))| frame.read(id, session, notice));
            outbox.deleted.into_iter().for_each(|(id, start)| frame.deleted(id, &start));
        }
        to_truncate.into_iter().for_each(|(id, truncation)| self.truncate(id, truncation));
    }
}

/// Returns the follower in `role` if it follows its leader on `stream`.
pub(super) fn follower_on<'a>(role: &'a mut Role, stream: &Rc<StreamToLeader>) -> Option<&'a mut Following> {
    match role {
        Role::Follower(following) if following.stream.as_ref().is_some_and(|on| Rc::ptr_eq(on, stream)) => {
            Some(following)
        }
        Role::Follower(_) | Role::Leader(_) => None,
    }
}
