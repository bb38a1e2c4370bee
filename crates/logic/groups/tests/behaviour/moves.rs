//! Simulates an application whose members speak either protocol, and change it when they restart. Responses get lost,
//! writes fail, and the coordinator changes.
//!
//! The check is the members' own view: no two consume one partition at the same time, and in the end all are consumed.

mod client;

use std::collections::BTreeSet;

use groups::{Catalog, Error, GroupState, GroupType, Response, Settings, WriteError};

use super::broker::{Broker, Done, replayed};
use super::random::Random;
use client::{Client, Speaks};

const CLIENTS: usize = 5;

#[test]
fn a_partition_has_one_owner_at_any_time_and_one_in_the_end() {
    let seeds = std::env::var("GROUP_SEEDS").map_or(40, |seeds| seeds.parse().unwrap());
    let mut conversions = [0, 0];
    for seed in 0..seeds {
        let mut world = World::new(seed, Settings::default());
        assert_eq!(world.run(), Ok(()), "seed {seed}");
        conversions = [0, 1].map(|at| conversions[at] + world.conversions[at]);
    }
    assert!(conversions.iter().all(|count| *count >= seeds / 4), "running groups change protocol: {conversions:?}");
}

#[test]
fn assigning_before_the_revocation_is_found() {
    let mut settings = Settings::default();
    settings.injected.assign_before_revoke = true.into();
    let mut faults = (0..10).filter_map(|seed| World::new(seed, settings.clone()).run().err());
    assert!(faults.any(|fault| fault.contains("two owners")));
}

struct World {
    broker: Broker,
    random: Random,
    clients: Vec<Client>,
    /// The assignor of the classic members.
    classic: Speaks,
    /// Of ten members that start, how many speak KIP-848.
    share: u64,
    starts: u32,
    is_faulty: bool,
    /// The type of the group, while it has members.
    group_type: Option<GroupType>,
    /// How often a group with members became classic, and how often a KIP-848 group.
    conversions: [u64; 2],
}

impl World {
    fn new(seed: u64, settings: Settings) -> World {
        let mut world = World {
            broker: Broker::new(settings),
            random: Random::new(seed),
            clients: Vec::new(),
            classic: [Speaks::Eager, Speaks::Cooperative][seed as usize % 2],
            share: [0, 10, 5][seed as usize % 3],
            starts: 0,
            is_faulty: true,
            group_type: None,
            conversions: [0, 0],
        };
        world.grow("t");
        world.grow("u");
        world.clients = (0..CLIENTS).map(|number| world.start(number)).collect();
        world
    }

    fn run(&mut self) -> Result<(), String> {
        for step in 1..=1_500 {
            self.disturb();
            self.step()?;
            if step % 500 == 0 {
                self.broker.check_replay();
                self.share = *self.random.pick(&[0, 0, 3, 10]);
            }
        }
        (self.is_faulty, self.broker.replicates, self.broker.refusals) = (false, true, Default::default());
        while !self.broker.in_flight.is_empty() {
            self.broker.replicate();
        }
        let mut steps = 0..3_000;
        while !self.has_converged() {
            steps
                .next()
                .ok_or_else(|| format!("no convergence in {:?}: {:#?}", self.broker.state("g"), self.clients))?;
            self.step()?;
        }
        self.broker.check_replay();
        assert_eq!(self.broker.groups.rebalances().under_way(), 0);
        if self.group_type == Some(GroupType::Consumer) {
            let loaded = replayed(&self.broker, &self.broker.log);
            assert_eq!(self.broker.groups.memory().members, loaded.memory().members);
        }
        self.broker.advance_to(self.broker.now_ms + 200_000);
        assert_eq!((self.broker.groups.memory().members, self.broker.unanswered()), (0, vec![]));
        Ok(())
    }

    fn start(&mut self, number: usize) -> Client {
        self.starts += 1;
        let speaks = if self.random.below(10) < self.share { Speaks::Heartbeats } else { self.classic };
        Client::new(format!("c{number}.{}", self.starts), ["i", "j"].get(number).copied(), speaks)
    }

    fn grow(&mut self, topic: &str) {
        let partitions = self.broker.topics.topic(topic).map_or(3, |(_, partitions)| partitions + 1);
        self.broker.topics.set(self.broker.id_of(topic), partitions);
    }

    fn disturb(&mut self) {
        let (broker, number) = (&mut self.broker, self.random.below(CLIENTS as u64) as usize);
        match self.random.below(1_000) {
            0..2 => broker.fail_over(),
            2..5 => broker.fail_over_without_unreplicated(),
            5..12 => broker.refusals.push_back(WriteError::NotEnoughReplicas),
            12..40 if !broker.in_flight.is_empty() => broker.time_out(),
            40..70 => broker.replicates = !broker.replicates,
            70..74 => {
                let topic = *self.random.pick(&["t", "u", "u-new"]);
                self.grow(topic);
            }
            74..84 => self.clients[number].subscribe(self.random.below(4)),
            84..88 => self.clients[number].paused_until = broker.now_ms + self.random.below(15_000),
            88..92 => self.clients[number] = self.start(number),
            92..110 => {
                self.clients[number].leave(broker);
                self.clients[number] = self.start(number);
            }
            _ => {}
        }
    }

    fn step(&mut self) -> Result<(), String> {
        // A write must not overtake those in flight.
        while !self.broker.in_flight.is_empty() && (self.broker.replicates || self.random.one_in(2)) {
            self.broker.replicate();
        }
        self.broker.advance_to(self.broker.now_ms + self.random.below(200));
        self.deliver();
        let number = self.random.below(CLIENTS as u64) as usize;
        self.clients[number].act(&mut self.broker, &mut self.random);
        self.deliver();
        let listed = self.broker.listed("g").filter(|group| group.state != GroupState::Empty);
        let before = std::mem::replace(&mut self.group_type, listed.map(|group| group.group_type));
        if let Some((_, after)) = before.zip(self.group_type).filter(|(before, after)| before != after) {
            self.conversions[usize::from(after == GroupType::Consumer)] += 1;
        }
        let mut owned = BTreeSet::new();
        match self.clients.iter().flat_map(|client| &client.owned).find(|place| !owned.insert(**place)) {
            Some(place) => Err(format!("{place:?} has two owners at {} ms: {:#?}", self.broker.now_ms, self.clients)),
            None => Ok(()),
        }
    }

    fn deliver(&mut self) {
        for done in std::mem::take(&mut self.broker.done) {
            let (ticket, response) = match done {
                Done::Answered(ticket, response) => (ticket, Some(response)),
                Done::NeverSent(ticket) => (ticket, None),
                _ => continue,
            };
            if let Some(Response::CommitOffsets(topics)) = &response {
                let result = topics[0].partitions[0].result;
                let is_allowed = self.broker.settings.injected.assign_before_revoke.is_on()
                    || result != Err(Error::StaleMemberEpoch);
                assert!(is_allowed, "a member may commit for a partition that it consumes");
            }
            let response = response.filter(|_| !(self.is_faulty && self.random.one_in(25)));
            if let Some(client) = self.clients.iter_mut().find(|client| client.waits_for(ticket)) {
                client.learn(response);
            }
        }
        self.clients.iter_mut().for_each(|client| client.check_session(self.broker.now_ms));
    }

    fn has_converged(&self) -> bool {
        let topics = &self.broker.topics;
        let wanted = topics.names().filter(|name| self.clients.iter().any(|client| client.wants(name)));
        let wanted = wanted.filter_map(|name| topics.topic(name));
        let wanted: BTreeSet<_> = wanted.flat_map(|(id, count)| (0..count).map(move |index| (id, index))).collect();
        let owned: BTreeSet<_> = self.clients.iter().flat_map(|client| client.owned.iter().copied()).collect();
        let is_mixed = self.clients.iter().any(|client| client.speaks == Speaks::Heartbeats);
        owned == wanted
            && self.group_type == Some(if is_mixed { GroupType::Consumer } else { GroupType::Classic })
            && self.broker.state("g") == Some(GroupState::Stable)
            && self.broker.groups.statuses(None, 1)[0].members.len() == CLIENTS
    }
}
