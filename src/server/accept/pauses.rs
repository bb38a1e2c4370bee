//! Says when a listener refuses a connection without asking the shards for room, because they have just made none.
//!
//! *Why*: the listener accepts no other client while it asks. Each limit has its own pause, so that one address that
//! keeps reconnecting does not keep others from getting room.

use std::collections::BTreeMap;
use std::time::Duration;

use mesh::message::MakeRoom;
use model::Monotonic;

const PAUSE: Duration = Duration::from_millis(100);
/// Beyond this many pauses, no further address gets room: hundreds at their limits would otherwise stall the listener.
const PAUSES_MAX: usize = 4;

#[derive(Default)]
pub(super) struct RoomPauses {
    ends: BTreeMap<MakeRoom, Monotonic>,
}

impl RoomPauses {
    pub(super) fn allow(&mut self, call: MakeRoom, now: Monotonic) -> bool {
        self.ends.retain(|_, end| now < *end);
        let is_one_too_many = matches!(call, MakeRoom::ForAddress(_)) && self.ends.len() >= PAUSES_MAX;
        !is_one_too_many && !self.ends.contains_key(&call)
    }

    pub(super) fn on_no_room(&mut self, call: MakeRoom, now: Monotonic) {
        self.ends.insert(call, now.after(PAUSE));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_addresses_cause_few_calls_and_hold_up_no_wider_limit() {
        let mut pauses = RoomPauses::default();
        let mut asks_in_vain = |call, now| {
            let asks = pauses.allow(call, now);
            if asks {
                pauses.on_no_room(call, now);
            }
            asks
        };
        for now in [Monotonic(0), Monotonic(0).after(PAUSE)] {
            let addresses = (0..200).map(|host| MakeRoom::ForAddress([10, 0, 0, host / 2].into()));
            assert_eq!(addresses.filter(|call| asks_in_vain(*call, now)).count(), PAUSES_MAX);
            assert!(asks_in_vain(MakeRoom::InBroker, now));
            assert!(!asks_in_vain(MakeRoom::InBroker, now));
        }
    }
}
