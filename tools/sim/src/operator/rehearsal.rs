//! Two rehearsals of a disaster, both on the cluster's own store: a copy of the cluster, and the restore of a topic.
//!
//! *Invariants*: the copy must take nothing from the original, which the audits see. The restore must have the original's
//! uploads, and none of the copy's.

use std::collections::BTreeSet;
use std::net::IpAddr;

use extensions::RESTORE_TAG;
use extensions::restore::Source;
use kafka_client::requests;
use model::{BrokerId, PartitionId, kafka_id};
use records::batch::{BatchBuilder, NewRecord};
use storage::disk::Disk;
use tier::Name;

use super::{Operator, Step, failover};
use crate::check::Checker;
use crate::client::reconfigure::TOPIC_RESOURCE;
use crate::client::rpc::{self, PRODUCE_VERSION, TIMEOUT_MS};
use crate::process::{Broker, Running, WITH_STORE};
use crate::replicas;
use crate::world::{Crash, MS, MachineId, SECOND};

impl Operator<'_> {
    pub(super) fn rehearse(&mut self) -> Step {
        let Some(copy) = self.run_copy()? else { return Ok(()) };
        self.restore_topic(&copy)?;
        // No cluster is left that would remove the copy's objects.
        let (store, owners) = (&self.run.world.store, Vec::from_iter(copy.iter().map(|owner| format!("-{owner:x}-"))));
        for key in store.objects().into_keys().filter(|key| owners.iter().any(|owner| key.contains(owner))) {
            store.set_object(&key, None);
        }
        Ok(())
    }

    /// Recovers a copy of one broker as a cluster of its own, and writes to it. Returns the owners of its objects.
    fn run_copy(&mut self) -> Step<Option<BTreeSet<u64>>> {
        let (original, topic) = (self.any(), self.run.mix.records.name);
        let files = self.run.world.copy_disks(self.machine(original));
        let (machine, address, running) = self.add_outsider("copy", self.run.brokers[original as usize - 1].clone());
        self.run.world.replace_disk(machine, &files);
        let disk = self.run.world.disk(machine).clone();
        let lost = self.all().into_iter().filter(|broker| *broker != original).map(BrokerId).collect();
        let recovery = self.console.begin(async move |console| {
            let identity = replicas::identity(&disk)?;
            failover::recover(Disk::Sim(disk), identity, lost, console.rt.random_u64()).await.ok()
        });
        if self.finish(recovery)?.flatten().is_none() {
            return Ok(None);
        }
        self.run.world.start(machine, 2);
        self.until("the copy is ready", 10 * SECOND, |_| Ok(running.is_ready()))?;
        let configs = [("min.insync.replicas", "1"), ("segment.ms", "100")];
        self.ask(address, requests::set_configs((TOPIC_RESOURCE, topic), &configs), 1)?;
        for partition in (0..self.run.mix.records.partitions).cycle().take(20) {
            let batch = BatchBuilder::new(self.console.rt.wall_ms()).with(NewRecord::value(b"rehearsal")).build();
            self.ask(address, rpc::produce(topic, partition, batch, 1), PRODUCE_VERSION)?;
            self.pass(400 * MS)?;
        }
        self.run.world.crash(machine, Crash::Power);
        self.audit()?;
        Ok(running.image().map(|image| image.topics().map(|topic| tier::owner(&image, topic.id)).collect()))
    }

    fn restore_topic(&mut self, of_copy: &BTreeSet<u64>) -> Step {
        let settings = vec![WITH_STORE];
        let alone =
            Broker { number: 1, count: 1, settings, injected: self.run.brokers[0].injected, ..Broker::default() };
        let (machine, address, running) = self.add_outsider("restorer", alone);
        self.run.world.start(machine, 2);
        self.until("the new cluster has the store", 10 * SECOND, |_| {
            Ok(running.is_ready() && running.image().is_some_and(|image| image.may_use_store()))
        })?;
        let (name, before) = (self.run.mix.records.name, self.image());
        let Some(topic) = before.topic_by_name(name) else { return Ok(()) };
        let (id, owner) = (kafka_id::to_text(topic.tier_folder().0), tier::owner(&before, topic.id));
        let source = Source { id: &id, writer: Some(&format!("{owner:x}")), allows_missing: true }.to_text();
        let request = requests::create_topic_from(name, 1, RESTORE_TAG, source).with_timeout_ms(TIMEOUT_MS);
        let answer = self.ask(address, request, 7)?;
        self.pass(100 * MS)?;
        self.run.world.crash(machine, Crash::Power);
        let (restored, after) = (running.image(), self.image());
        for (id, tier) in before.tiers_of(topic.id) {
            let found =
                restored.as_ref().and_then(|it| it.tier(PartitionId { topic_id: it.topic_by_name(name)?.id, ..id }));
            let found = found.and_then(|tier| Name::of(tier));
            let is_kept = after.tier(id).is_some_and(|now| now.start_offset < tier.end_offset);
            let needed = Name::of(tier).filter(|it| is_kept && it.attempt.owner == owner).map(|it| it.end_offset);
            if found.is_some_and(|it| of_copy.contains(&it.attempt.owner)) || found.map(|it| it.end_offset) < needed {
                let why = answer.and_then(|it| it.topics[0].error_message.clone());
                let what =
                    format_args!("{name}-{} ends at {needed:?}, but is restored from {found:?}: {why:?}", id.partition);
                return Err(Checker::TierEqual.breach(what).into());
            }
        }
        Ok(())
    }

    /// Adds a broker that reaches only the store and the console. Also returns its number for the console.
    fn add_outsider(&mut self, name: &str, like: Broker) -> (MachineId, i32, Running) {
        let (world, running) = (&mut self.run.world, Running::default());
        let machine =
            world.add_machine(name, Broker { running: running.clone(), started_ns: Default::default(), ..like }.boot());
        self.run.machines.iter().for_each(|other| world.net.cut(world.ip(machine), world.ip(*other)));
        let IpAddr::V4(address) = world.ip(machine) else { unreachable!("a world has only IPv4") };
        (machine, address.octets()[3].into(), running)
    }
}
