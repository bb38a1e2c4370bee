//! Answers the requests of other brokers that repair their replicas.
//!
//! *Invariants*: every replica answers, whether it leads, follows, or has failed to open. It says that it lacks offsets
//! only if that is certain, and refuses otherwise: the other broker would declare them lost.

use cluster::peer::excerpt::{ExcerptCalls, ExcerptRequest};
use cluster::peer::hello::Hello;
use net::stream::Accepted;
use storage::drive::Work;
use storage::log::Excerpt;

use super::Repairs;
use crate::log_dir::Step;
use crate::logs::HeldLogFiles;
use crate::peer;

impl Repairs {
    /// Answers until the connection ends.
    pub(crate) async fn serve(&self, connection: Accepted, hello: &Hello) {
        peer::serve::<ExcerptCalls>(&self.cx, connection, hello, |request| self.excerpt(request)).await;
    }

    async fn excerpt(&self, ExcerptRequest { partition: id, offsets }: ExcerptRequest) -> Result<Excerpt, String> {
        let held = match self.replicas.closed_by_damage(id) {
            Some((_, at_work)) => {
                let (files, dir) = self.logs.files_of_closed(id).await.map_err(|error| error.to_string())?;
                HeldLogFiles::of_unopened_log(files, dir, at_work)
            }
            None => self.logs.hold_for_peer_repair(id, offsets.start)?,
        };
        held.dir.pace(Work::Repair, Step::default(), |_| Some(f64::MAX)).await;
        let excerpt = held.files.excerpt(offsets, limits::REPLICA_READ_BYTES).await;
        self.replicas.look_for_damage(id);
        excerpt.map_err(|error| error.to_string())
    }
}
