//! Asks a partition's next leader which of this shard's last batches it has committed.
//!
//! *Not here*: why, and how that leader knows (`replicas::produce::succession`).

use std::rc::Rc;
use std::time::Duration;

use mesh::message::AwaitInherited;
use runtime::Backoff;

use super::{Calls, leader_of};
use crate::replicas::Replicas;

const SILENCE_MAX: Duration = Duration::from_secs(5);
/// For a successor that answers, but is overloaded. Clients give up after this time.
const WAIT_MAX: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::from_millis(2, 250);

impl Calls {
    /// Runs for as long as the shard lives.
    pub(crate) async fn ask_successors(self: Rc<Self>, replicas: Rc<Replicas>) {
        loop {
            replicas.produces.undecided.filled().await;
            for undecided in replicas.produces.undecided.take() {
                let (calls, replicas) = (self.clone(), replicas.clone());
                self.cx.rt.spawn(async move {
                    let committed_end = calls.ask_successor(undecided.question).await;
                    replicas.decide(undecided, committed_end);
                });
            }
        }
    }

    async fn ask_successor(&self, question: AwaitInherited) -> Option<i64> {
        let (begun, mut backoff) = (self.cx.rt.now(), BACKOFF);
        let mut until = begun.after(SILENCE_MAX);
        while self.cx.rt.now() < until && leader_of(&self.cx.image(), question.partition).is_some() {
            match self.ask_leader(question.partition, until, |_| question).await {
                Some(Some(committed_end)) => return Some(committed_end),
                Some(None) => until = self.cx.rt.now().after(SILENCE_MAX).min(begun.after(WAIT_MAX)),
                None => {}
            }
            self.cx.rt.sleep(backoff.pause()).await;
        }
        None
    }

    pub(super) async fn serve_inherited(&self, question: AwaitInherited) -> Option<i64> {
        self.cx.ask_owner(question.partition, question).await.ok()?
    }
}
