//! A firewall between the controller and one broker, which does not learn that its partitions have new leaders.
//!
//! *Why* the operator spares the coordinators: only then can the old and the new leader both serve a share group. Random
//! cuts seldom lead to that.

use metadata::controller::CONSUMER_OFFSETS;
use model::BrokerId;

use super::{Operator, Step};

impl Operator<'_> {
    pub(super) fn block_controller(&mut self) -> Step {
        let image = self.image();
        let Some((controller, offsets)) = image.controller().zip(image.topic_by_name(CONSUMER_OFFSETS)) else {
            return Ok(());
        };
        let coordinates = |broker: &i32| offsets.partitions.values().any(|it| it.leader == Some(BrokerId(*broker)));
        let others = self.shuffled(self.all()).into_iter().filter(|broker| *broker != controller.0);
        let blocked = others.min_by_key(coordinates).expect("a cluster has several brokers");
        self.log(format_args!("separates broker {blocked} from broker {}", controller.0));
        let [one, other] = [controller.0, blocked].map(|broker| self.run.world.ip(self.machine(broker)));
        self.run.world.net.cut(one, other);
        self.run.world.net.cut(other, one);
        self.pause(4_000..7_000)?;
        self.run.world.net.heal_all();
        Ok(())
    }
}
