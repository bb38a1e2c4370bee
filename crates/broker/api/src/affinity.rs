//! Finds the shard that gets most of a connection's requests, so that the connection can move there. It needs one
//! counter, however many shards there are. Pure.

use std::cell::Cell;

use model::ShardId;

/// A call to another shard weighs as much as this many to the favourite, which thus needs three quarters of all.
const OTHER_WEIGHT: u8 = 3;
const LEAD_MAX: u8 = 48;
/// Fewer calls are not worth a move.
const LEAD_MIN: u8 = 16;

#[derive(Default)]
pub(crate) struct Affinity {
    favourite: Cell<Option<ShardId>>,
    lead: Cell<u8>,
    has_changed: Cell<bool>,
    /// Whether the connection must stay on this shard, because it has had a share session.
    pub(crate) is_bound: Cell<bool>,
}

impl Affinity {
    pub(super) fn on_call(&self, shard: ShardId) {
        if self.favourite.get() == Some(shard) {
            self.lead.update(|lead| (lead + 1).min(LEAD_MAX));
        } else if self.lead.get() >= OTHER_WEIGHT {
            self.lead.update(|lead| lead - OTHER_WEIGHT);
        } else {
            self.has_changed.set(self.favourite.replace(Some(shard)).is_some());
        }
    }

    /// The shard that has been the favourite all the time since the last call of this.
    pub(crate) fn take(&self) -> Option<ShardId> {
        let is_steady = !self.has_changed.take() && self.lead.get() >= LEAD_MIN;
        self.favourite.get().filter(|_| is_steady)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_majority_makes_a_favourite() {
        let favourite = |pattern: &[usize]| {
            let affinity = Affinity::default();
            [(); 2].map(|()| {
                pattern.iter().cycle().take(1_000).for_each(|shard| affinity.on_call(ShardId(*shard)));
                affinity.take().map(|shard| shard.0)
            })
        };
        assert_eq!(favourite(&[7]), [Some(7); 2]);
        assert_eq!(favourite(&[1, 7, 7, 7, 7, 7]), [None, Some(7)]);
        assert_eq!(favourite(&[1, 7, 7]), [None; 2]);
        assert_eq!(favourite(&[[1; 100], [7; 100]].concat()), [None; 2]);
    }
}
