//! Faults of the network that nobody mends, and gaps in the whole network.
//!
//! The other faults all end before a run must make progress. These stay on a minority of the brokers, while the rest, the
//! *core*, must serve every partition of which it has enough replicas.

use std::net::IpAddr;

use kafka_client::requests;
use metadata::image::Partition;
use model::BrokerId;
use rand::RngExt;
use rand::seq::IndexedRandom;
use records::batch::{BatchBuilder, NewRecord};

use super::{Operator, PATIENCE_NS, Step};
use crate::check::Checker;
use crate::client::rpc::{self, PRODUCE_VERSION, TIMEOUT_MS};
use crate::world::{MS, SECOND};

pub(super) const TOPIC: &str = "lasting";
pub(super) const MIN_INSYNC_REPLICAS: usize = 2;
/// Larger than a packet that passes a narrow link.
const RECORD_BYTES: usize = 8 << 10;
/// A partition must serve again within this time. A request to a leader that hangs takes 5 s of it.
const RECOVERY_NS: u64 = 25 * SECOND;

#[derive(Clone, Copy, Debug)]
enum Sickness {
    DropsLargePackets,
    /// Its links to all brokers but the controller are cut.
    ReachesOnlyTheController,
    LosesPackets,
    DelaysPackets,
}

const SICKNESSES: [Sickness; 4] =
    [Sickness::DropsLargePackets, Sickness::ReachesOnlyTheController, Sickness::LosesPackets, Sickness::DelaysPackets];

impl Operator<'_> {
    pub(super) fn keep_brokers_sick(&mut self) -> Step {
        let Some(sick) = self.prepare()? else { return Ok(()) };
        for broker in &sick {
            let sickness = *SICKNESSES.choose(&mut self.run.world.dice).expect("there are some");
            self.infect(*broker, sickness);
        }
        if !self.until("the core serves", RECOVERY_NS, |it| it.probe(&sick))? {
            let what =
                format_args!("{TOPIC}: brokers {sick:?} stay sick, and the others do not serve all that they could");
            return Err(Checker::Availability.breach(what).into());
        }
        self.end()
    }

    /// A broker loses its network three times. It must not lead at the third.
    pub(super) fn flap_a_link(&mut self) -> Step {
        let Some(broker) = self.prepare()?.and_then(|sick| sick.first().copied()) else { return Ok(()) };
        for failure in 1..=3 {
            if failure == 3 && self.leads_needlessly(broker) {
                let what = format_args!("broker {broker} leads again, although it has just failed twice");
                return Err(Checker::Availability.breach(what).into());
            }
            self.links_of(broker).into_iter().for_each(|(from, to)| self.run.world.net.cut(from, to));
            self.until("the broker is fenced", 10 * SECOND, |it| Ok(!it.image().lives(BrokerId(broker))))?;
            self.run.world.net.heal_all();
            self.pass(if failure < 3 { 14 * SECOND } else { 0 })?;
        }
        self.end()
    }

    /// No packet gets anywhere for some seconds. That must cost no broker its session.
    pub(super) fn blink(&mut self) -> Step {
        let (all, live) = (self.all(), self.image().live_brokers().count());
        // A refused connection rightly counts as the end of a process.
        let refused_one_in = self.run.world.net.set_refused_one_in(0);
        all.iter().flat_map(|broker| self.links_of(*broker)).for_each(|(from, to)| self.run.world.net.cut(from, to));
        self.pause(2_500..6_000)?;
        self.run.world.net.heal_all();
        let is_fenced = |it: &mut Self| Ok(it.image().brokers().values().any(|it| it.fenced && it.leaving.is_none()));
        if live == all.len() && self.until("a broker is fenced", 7 * SECOND, is_fenced)? {
            return Err(Checker::Availability.breach("a gap in the whole network has fenced a broker").into());
        }
        self.run.world.net.set_refused_one_in(refused_one_in);
        Ok(())
    }

    /// Creates the topic through this broker. Returns whether all its partitions serve, in a whole cluster.
    pub(super) fn create_probed_topic(&mut self, broker: i32, partitions: i32) -> Step<bool> {
        let configs = [("min.insync.replicas", "2")];
        self.ask(broker, requests::create_topic(TOPIC, partitions, 3, &configs).with_timeout_ms(TIMEOUT_MS), 4)?;
        Ok(self.image().topic_by_name(TOPIC).is_some()
            && self.until("all partitions serve", PATIENCE_NS, |it| it.probe(&[]))?
            && self.until_whole()?)
    }

    /// Creates the topic, and chooses as many brokers as the voters can spare. `None` if it does not come to that.
    fn prepare(&mut self) -> Step<Option<Vec<i32>>> {
        let (all, image) = (self.shuffled(self.all()), self.image());
        if !self.create_probed_topic(all[0], all.len() as i32)? {
            return self.end().map(|()| None);
        }
        let spared = self.run.world.dice.random_range(1..=(all.len() - 1) / 2);
        let sick = all.into_iter().take(spared).collect::<Vec<_>>();
        let sick_voters = sick.iter().filter(|broker| image.voter(BrokerId(**broker)).is_some()).count();
        if 2 * sick_voters >= image.voters().len() { self.end().map(|()| None) } else { Ok(Some(sick)) }
    }

    pub(super) fn end(&mut self) -> Step {
        self.run.world.net.heal_all();
        self.until_whole()?;
        let broker = self.any();
        self.delete_own_topic(broker, TOPIC)
    }

    /// Both directions between a broker and each other one.
    pub(super) fn links_of(&self, broker: i32) -> Vec<(IpAddr, IpAddr)> {
        let ip = |broker| self.run.world.ip(self.machine(broker));
        let others = self.all().into_iter().filter(|other| *other != broker);
        others.flat_map(|other| [(ip(broker), ip(other)), (ip(other), ip(broker))]).collect()
    }

    fn infect(&mut self, broker: i32, sickness: Sickness) {
        self.log(format_args!("lets broker {broker} stay sick: {sickness:?}"));
        let controller = self.image().controller().map(|id| self.run.world.ip(self.machine(id.0)));
        let net = &self.run.world.net;
        for (from, to) in self.links_of(broker) {
            match sickness {
                Sickness::DropsLargePackets => net.drop_large(from, to),
                Sickness::ReachesOnlyTheController if [Some(from), Some(to)].contains(&controller) => {}
                Sickness::ReachesOnlyTheController => net.cut(from, to),
                Sickness::LosesPackets => net.lose(from, to, 50),
                Sickness::DelaysPackets => net.delay(from, to, 50 * MS),
            }
        }
    }

    /// Writes a record to each partition that has enough replicas on sound brokers, and reads it. Returns whether all
    /// of that has succeeded.
    fn probe(&mut self, sick: &[i32]) -> Step<bool> {
        let image = self.image();
        let Some(topic) = image.topic_by_name(TOPIC) else { return Ok(false) };
        let is_servable = |it: &Partition| {
            it.established().iter().filter(|broker| !sick.contains(&broker.0)).count() >= MIN_INSYNC_REPLICAS
        };
        let probes = topic.partitions.iter().filter(|(_, it)| is_servable(it)).map(|(&index, partition)| {
            let leader = partition.leader;
            self.console.begin(async move |console| {
                let batch = BatchBuilder::new(console.rt.wall_ms()).with(NewRecord::value(&[0; RECORD_BYTES])).build();
                let produce = rpc::produce(TOPIC, index, batch, -1);
                let answer = rpc::produced(console.ask(leader?.0, &produce, PRODUCE_VERSION).await.ok()?).ok()?;
                let fetch = requests::fetch(TOPIC, index, (answer.error_code == 0).then_some(answer.base_offset)?, 1);
                let fetched = console.ask(leader?.0, &fetch, 11).await.ok()?;
                fetched.responses.first()?.partitions.first()?.records.clone().filter(|records| !records.is_empty())
            })
        });
        let mut are_all_served = true;
        for probe in Vec::from_iter(probes) {
            are_all_served &= self.finish(probe)?.flatten().is_some();
        }
        Ok(are_all_served)
    }

    /// Whether the broker leads a partition, although the others are in sync and have no record of failures.
    fn leads_needlessly(&self, broker: i32) -> bool {
        let image = self.image();
        let controller = image.controller().and_then(|id| self.run.brokers[id.0 as usize - 1].running.metrics());
        let is_only_sick =
            |metrics: &metrics::Metrics| metrics.metadata.standings.load().iter().all(|it| it.broker.0 == broker);
        let mut partitions = image.topic_by_name(TOPIC).into_iter().flat_map(|topic| topic.partitions.values());
        controller.is_some_and(|metrics| is_only_sick(&metrics))
            && partitions.any(|it| it.leader == Some(BrokerId(broker)))
    }
}
