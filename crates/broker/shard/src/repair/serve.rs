//! Answers the requests of other brokers that repair their replicas.
//!
//! *Invariants*: every replica answers, whether it leads, follows, or has failed to open. It says that it lacks offsets
//! only if that is certain, and refuses otherwise: the other broker would declare them lost.

use cluster::peer::excerpt::{ExcerptCalls, ExcerptRequest};
use cluster::peer::hello::Hello;
use net::stream::Accepted;
use storage::log::Excerpt;

use super::Repairs;
use crate::log_dir::{Class, Step};
use crate::peer;

impl Repairs {
    /// Answers until the connection ends.
    pub(crate) async fn serve(&self, connection: Accepted, hello: &Hello) {
        peer::serve::<ExcerptCalls>(&self.cx, connection, hello, |request| self.excerpt(request)).await;
    }

    async fn excerpt(&self, ExcerptRequest { partition: id, offsets }: ExcerptRequest) -> Result<Excerpt, String> {
        let (files, dir, _at_work) = match self.replicas.closed_by_damage(id) {
            Some((_, at_work)) => {
                let (files, dir) = self.logs.files_of_closed(id).await.map_err(|error| error.to_string())?;
                (files, dir, at_work)
            }
            None => {
                let table = self.replicas.table();
                let replica =
                    table.get(id).filter(|_| !self.replicas.states.is_truncating(id)).ok_or("its log is not open")?;
                let known = replica.log.offsets();
                let start = offsets.start.max(known.log_start_offset);
                let files = replica.log.files_at(start);
                if files.is_empty() && start < known.log_end_offset {
                    replica.dir.write_back_soon(id);
                    return Err("it has yet to write the records to their segment".to_owned());
                }
                (files, replica.dir.clone(), replica.at_work.enter())
            }
        };
        dir.pace(Class::Repair, Step::default(), |_| Some(f64::MAX)).await;
        let excerpt = files.excerpt(offsets, limits::REPLICA_READ_BYTES).await;
        self.replicas.look_for_damage(id);
        excerpt.map_err(|error| error.to_string())
    }
}
