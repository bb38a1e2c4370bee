//! Decides whose log counts when a leader and a follower differ. These two rules determine whether acknowledged records
//! survive a restored directory or an unclean election.
//!
//! *Which core*: the shard that owns the partition.
//! *Not here*: the comparison of the logs (`probation` on the leader, `follower` on the other side).

use model::LeaderEpoch;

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
