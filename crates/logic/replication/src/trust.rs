//! Decides whose log counts when a leader and a follower differ. These rules determine whether acknowledged records
//! survive a restored directory or an unclean election.
//!
//! *Which core*: the shard that owns the partition.
//! *Not here*: the comparison of the logs (`probation` on the leader, `follower` on the other side).

use model::{BrokerEpoch, BrokerId, LeaderEpoch};
use smallvec::SmallVec;

/// Whether a log is known to have all committed records: it has been in sync with a leader since it was opened, and has
/// been in the ISR or the ELR ever since. Any other log leads only on probation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Proof(bool);

/// What the metadata says of a replica that does not lead.
#[derive(Clone, Copy, Debug)]
pub struct Membership {
    pub in_sync: bool,
    pub is_eligible_leader: bool,
    pub has_leader: bool,
}

impl Proof {
    pub fn holds(self) -> bool {
        self.0
    }

    /// The replica begins to lead. A restart ends a leadership, so the first leader of a partition has not restarted.
    pub fn on_leading(&mut self, is_first_leader: bool) {
        self.0 |= is_first_leader;
    }

    /// The metadata of a partition has changed, and this replica does not lead it. Without a leader, its place in the
    /// ISR may be from before its broker was restored.
    pub fn on_following(&mut self, Membership { in_sync, is_eligible_leader, has_leader }: Membership) {
        self.0 = self.0 && (in_sync || is_eligible_leader) || in_sync && has_leader;
    }
}

/// The changes of leader that a replica has seen since its log was opened. The handover to an in-sync replica whose
/// broker has not restarted passes on every committed record. Any other leader may run on an older copy of its disk.
#[derive(Debug, Default)]
pub struct Handovers {
    /// The first and the last leader epoch of the newest series of such handovers.
    unbroken: Option<(LeaderEpoch, LeaderEpoch)>,
    in_sync: SmallVec<(BrokerId, BrokerEpoch), 3>,
}

impl Handovers {
    /// The metadata of the partition has changed. Some changes may have been skipped.
    pub fn on_metadata(
        &mut self,
        leader_epoch: LeaderEpoch,
        leader: Option<(BrokerId, BrokerEpoch)>,
        in_sync: impl Iterator<Item = (BrokerId, BrokerEpoch)>,
    ) {
        let was_in_sync = leader.is_some_and(|leader| self.in_sync.contains(&leader));
        let continued = self.unbroken.filter(|(_, last)| was_in_sync && (0..=1).contains(&(leader_epoch.0 - last.0)));
        // Without a leader, a place in the ISR may be from before its broker was restored.
        self.unbroken = leader.map(|_| (continued.map_or(leader_epoch, |(first, _)| first), leader_epoch));
        self.in_sync = in_sync.collect();
    }

    /// Whether the leader of `leader_epoch` is known to have all committed records of `record_epoch` and later epochs.
    pub fn pass_on(&self, record_epoch: LeaderEpoch, leader_epoch: LeaderEpoch) -> bool {
        self.unbroken.is_some_and(|(first, last)| last == leader_epoch && (first..last).contains(&record_epoch))
    }
}

/// What the metadata says of the elections of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Elections {
    /// The leader epoch that began with the last unclean election; 0: there was none.
    pub unclean_epoch: LeaderEpoch,
    /// Whether the log holds the state of a coordinator, such as committed offsets.
    pub is_internal: bool,
    /// Whether the topic has a placement, and its leader is in another site than this replica.
    pub is_led_in_other_site: bool,
}

impl Elections {
    /// The argument of [`crate::Follower::on_answer`] for a log whose newest leader epoch is `latest`. With `None`, the
    /// follower never objects.
    pub fn clean_since(self, latest: Option<LeaderEpoch>) -> Option<LeaderEpoch> {
        (!self.has_lost_commits(latest)).then_some(self.unclean_epoch)
    }

    /// Whether another site has taken over a log of committed offsets since `latest`. Its tail must not come back: those
    /// offsets belong to new records now, which groups would skip.
    fn has_lost_commits(self, latest: Option<LeaderEpoch>) -> bool {
        self.is_internal && self.is_led_in_other_site && Some(self.unclean_epoch) > latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_handovers_to_running_in_sync_replicas_pass_records_on() {
        let [one, two, restarted, lagging] =
            [(1, 1), (2, 2), (2, 9), (3, 3)].map(|(id, epoch)| Some((BrokerId(id), BrokerEpoch(epoch))));
        let cases: [(&[_], bool); 7] = [
            (&[(4, one), (5, two)], true),
            (&[(4, one), (5, two), (5, two), (6, one)], true),
            (&[(5, two), (6, one)], false),
            (&[(4, one), (6, two)], false),
            (&[(4, one), (5, restarted), (6, one)], false),
            (&[(4, one), (5, lagging)], false),
            (&[(4, one), (5, None), (6, two)], false),
        ];
        for (seen, is_proven) in cases {
            let mut handovers = Handovers::default();
            for (epoch, leader) in seen {
                handovers.on_metadata(LeaderEpoch(*epoch), *leader, [one, two].into_iter().flatten());
            }
            assert_eq!(handovers.pass_on(LeaderEpoch(4), LeaderEpoch(seen[seen.len() - 1].0)), is_proven, "{seen:?}");
        }
    }
}
