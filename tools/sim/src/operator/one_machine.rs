//! Mistakes of one machine, none of which may destroy a record.

use kafka_client::requests;
use model::BrokerId;

use super::{Operator, Step};
use crate::check::Checker;
use crate::world::{Crash, MS};

const TOPIC: &str = "precious";
const CLOCK_ERROR_MS: i64 = 8 * 86_400_000;

impl Operator<'_> {
    pub(super) fn set_wrong_clock(&mut self) -> Step {
        let broker = self.any();
        if self.create_own_topic(TOPIC, &[broker], &[("retention.ms", "86400000")])? {
            let error_ms = if self.run.world.chance(4) { -CLOCK_ERROR_MS } else { CLOCK_ERROR_MS };
            self.log(format_args!("restarts broker {broker} with a clock that is {error_ms} ms ahead"));
            self.crash(&[broker], Crash::Kill);
            // The other brokers may be slow to tell their time.
            let slow_links = if self.run.world.chance(2) { self.links_of(broker) } else { Vec::new() };
            slow_links.iter().for_each(|(from, to)| self.run.world.net.delay(*from, *to, 500 * MS));
            self.start(&[broker]);
            self.run.world.set_clock_error(self.machine(broker), error_ms);
            self.pause(8_000..12_000)?;
            slow_links.iter().for_each(|(from, to)| self.run.world.net.heal(*from, *to));
            self.until_whole()?;
            self.pause(3_000..6_000)?;
            if let Some(start @ 1..) = self.offset_of(TOPIC, requests::EARLIEST)? {
                let what = format_args!("{TOPIC}: the wrong clock of broker {broker} has deleted {start} new records");
                return Err(Checker::Retention.breach(what).into());
            }
            self.run.world.set_clock_error(self.machine(broker), 0);
        }
        self.delete_own_topic(broker, TOPIC)
    }

    pub(super) fn start_without_drives(&mut self) -> Step {
        let broker = self.any();
        if self.create_own_topic(TOPIC, &[broker], &[])? {
            let directory = |it: &Self| it.image().brokers().get(&BrokerId(broker)).map(|it| it.directory_id);
            let (before, own) = (directory(self), self.run.world.disks(self.machine(broker)));
            let empty = [self.run.world.new_disk(), self.run.world.new_disk()];
            self.log(format_args!("starts broker {broker} without its drives"));
            self.restart_with(&[(broker, empty)]);
            // An audit takes the disks of a machine for those of its broker.
            self.next_audit_ns = u64::MAX;
            self.pause(4_000..8_000)?;
            if directory(self) != before {
                let what =
                    format_args!("{TOPIC}: an empty directory has replaced its only replica, on broker {broker}");
                return Err(Checker::NothingLost.breach(what).into());
            }
            self.restart_with(&[(broker, own)]);
            self.audit()?;
            if self.offset_of(TOPIC, requests::LATEST)?.is_none_or(|end| end == 0) {
                return Err(Checker::NothingLost.breach(format_args!("{TOPIC}: its record is not back")).into());
            }
        }
        self.delete_own_topic(broker, TOPIC)
    }
}
