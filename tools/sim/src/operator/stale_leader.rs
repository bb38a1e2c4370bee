//! An unclean election of a replica that lacks uploaded records. The tier must win.
//!
//! *Why* the operator uses a topic of its own: the election loses the records that were not uploaded, which the clients'
//! checkers would not forgive.

use model::PartitionId;

use super::{Operator, PATIENCE_NS, Step};
use crate::check::history::History;
use crate::check::{Checker, tier};
use crate::client::rpc;
use crate::uploads::Uploads;
use crate::world::{Crash, SECOND};

const TOPIC: &str = "careless";

impl Operator<'_> {
    pub(super) fn elect_stale_leader(&mut self) -> Step {
        if self.image().voters().len() < 3 {
            return Ok(());
        }
        let brokers = self.shuffled(self.all());
        let configs = [&self.run.mix.eager_tiering()[..], &[("min.insync.replicas", "1")]].concat();
        self.ask(brokers[0], rpc::create_on(TOPIC, 1, &brokers[..2], &configs), 4)?;
        let Some(topic_id) = self.image().topic_by_name(TOPIC).map(|topic| topic.id) else { return Ok(()) };
        self.replace_leader(PartitionId { topic_id, partition: 0 }, brokers[0], brokers[1])?;
        self.start(&brokers);
        self.until_whole()?;
        self.delete_own_topic(brokers[2], TOPIC)
    }

    fn replace_leader(&mut self, id: PartitionId, leader: i32, stale: i32) -> Step {
        let tier_end = |it: &Self| it.image().tier(id).map_or(0, |tier| tier.end_offset);
        let shared = self.produce_to(leader, TOPIC, 0)?.unwrap_or(0);
        self.crash(&[stale], Crash::Kill);
        if !self.until("records are uploaded", 10 * SECOND, |it| {
            it.produce_to(leader, TOPIC, 0).map(|_| tier_end(it) > shared + 2)
        })? {
            return Ok(());
        }
        self.crash(&[leader], Crash::Kill);
        self.start(&[stale]);
        let end = tier_end(self);
        self.until("the stale replica uploads", PATIENCE_NS, |it| {
            it.elect_uncleanly(stale, TOPIC)?;
            if let Some(offset) = it.produce_to(stale, TOPIC, 0)?.filter(|offset| *offset < end) {
                let what = format_args!("{TOPIC}-0: a new record gets offset {offset}, but the tier ends at {end}");
                return Err(Checker::TierEqual.breach(what).into());
            }
            Ok(tier_end(it) > end)
        })?;
        let uploads = Uploads::read(&self.run.world.store, &self.image(), id);
        let checked = uploads.and_then(|it| tier::check_start(&History::default(), &it.tier));
        Ok(Checker::TierWhole.of(TOPIC, checked)?)
    }
}
