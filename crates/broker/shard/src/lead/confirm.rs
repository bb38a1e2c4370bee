//! Confirms the leader's high watermark to followers that serve `safe` reads, which must see every acknowledged record.
//!
//! *Invariants*: a question is answered by a read index that was requested after it arrived. Each stream waits for one
//! read index at a time, which serves all its partitions.
//! *Not here*: the follower's part (`reads::confirm`).

use std::rc::Rc;

use model::replication::Confirmation;

use super::Leaders;
use crate::streams::StreamToFollower;

/// Answers for as long as the stream lives.
pub(super) async fn run(leaders: Rc<Leaders>, stream: Rc<StreamToFollower>) {
    loop {
        stream.wake_confirmer.notified().await;
        if stream.is_over.get() {
            return;
        }
        let questions = std::mem::take(&mut stream.state.borrow_mut().questions);
        let is_current = leaders.cx.await_current_metadata().await;
        let table = leaders.replicas.table();
        // A session ends with its leadership.
        for (id, (session, question)) in
            questions.into_iter().filter(|(id, (session, _))| stream.is_open(*id, *session))
        {
            let leader = table.leader(id).filter(|leader| is_current && leader.knows_high_watermark());
            let high_watermark = leader.map(|leader| leader.offsets().high_watermark().0);
            stream.queue_confirmation(id, session, Confirmation { question, high_watermark });
        }
    }
}
