//! Network faults.

use std::net::SocketAddr;

use rand::RngExt;
use rand::seq::SliceRandom;

use super::{MS, Mend, Nemesis, SECOND};
use crate::mix::EAST_BROKERS;
use crate::process::PEER_PORT;
use crate::world::{MachineId, World};

/// Duration of a long cut. It is enough to break connections between brokers, because a broker closes a connection
/// after 3 s of silence.
const LONG_CUT_NS: std::ops::RangeInclusive<u64> = 3 * SECOND..=20 * SECOND;

impl Nemesis {
    /// Picks two random machines. Returns `None` if the same machine was picked twice.
    fn pair(&self, world: &mut World) -> Option<(MachineId, MachineId)> {
        let one = world.dice.random_range(0..self.all.len());
        let other = world.dice.random_range(0..self.all.len());
        (one != other).then(|| (self.all[one], self.all[other]))
    }

    fn cut_until(&mut self, world: &mut World, from: MachineId, to: MachineId, until_ns: u64) {
        world.net.cut(world.ip(from), world.ip(to));
        self.mends.push((until_ns, Mend::Heal(from, to)));
    }

    pub(super) fn cut(&mut self, world: &mut World, both_ways: bool) {
        let Some((from, to)) = self.pair(world) else { return };
        let until_ns = world.now_ns() + world.dice.random_range(MS..=3000 * MS);
        for (from, to) in [(from, to), (to, from)].into_iter().take(1 + usize::from(both_ways)) {
            world.log("nemesis", format_args!("cuts {} to {}", world.name(from), world.name(to)));
            self.cut_until(world, from, to, until_ns);
        }
    }

    /// Disconnects a machine from all others, or only from the other brokers and not from the clients.
    pub(super) fn isolate(&mut self, world: &mut World, victim: MachineId) {
        let until_ns = world.now_ns() + world.dice.random_range(MS..=6000 * MS);
        let from_all = world.chance(2);
        let count = if from_all { self.all.len() } else { self.victims.len() };
        world.log("nemesis", format_args!("isolates {} from {count} machines", world.name(victim)));
        for index in 0..count {
            let other = self.all[index];
            if other != victim {
                for (from, to) in [(victim, other), (other, victim)] {
                    self.cut_until(world, from, to, until_ns);
                }
            }
        }
    }

    pub(super) fn delay(&mut self, world: &mut World) {
        let Some((from, to)) = self.pair(world) else { return };
        let until_ns = world.now_ns() + world.dice.random_range(MS..=5000 * MS);
        let most_ms = world.dice.random_range(1..=1000);
        world.log("nemesis", format_args!("delays {} to {} by {most_ms} ms", world.name(from), world.name(to)));
        world.net.delay(world.ip(from), world.ip(to), most_ms * MS);
        self.mends.push((until_ns, Mend::Heal(from, to)));
    }

    pub(super) fn reset(&self, world: &mut World) {
        let Some((one, other)) = self.pair(world) else { return };
        let count = world.net.reset_between(world.ip(one), world.ip(other));
        world.log(
            "nemesis",
            format_args!("resets {count} connections of {} and {}", world.name(one), world.name(other)),
        );
    }

    /// Cuts the connection between two brokers, in one direction or both.
    pub(super) fn cut_for_long(&mut self, world: &mut World, from: MachineId) {
        let others = self.victims.iter().copied().filter(|other| *other != from);
        let others: Vec<MachineId> = others.collect();
        if others.is_empty() {
            return;
        }
        let to = others[world.dice.random_range(0..others.len())];
        let back = world.chance(2).then_some((to, from));
        self.cut_all(world, [(from, to)].into_iter().chain(back));
    }

    /// Disconnects a broker from all others, in one direction or both.
    pub(super) fn isolate_for_long(&mut self, world: &mut World, victim: MachineId) {
        let (is_deaf, is_mute) = [(true, true), (true, false), (false, true)][world.dice.random_range(0..3)];
        let others = self.victims.iter().copied().filter(|other| *other != victim);
        let directions = others.flat_map(|other| [(is_deaf, (other, victim)), (is_mute, (victim, other))]);
        let cut: Vec<_> = directions.filter(|(is_cut, _)| *is_cut).map(|(_, direction)| direction).collect();
        self.cut_all(world, cut);
    }

    /// Puts the brokers in a random order, and disconnects all that are not neighbours in it.
    pub(super) fn chain(&mut self, world: &mut World) {
        let mut line: Vec<MachineId> = self.victims.clone();
        line.shuffle(&mut world.dice);
        let mut apart = Vec::new();
        for (place, one) in line.iter().enumerate() {
            apart.extend(line.iter().skip(place + 2).flat_map(|other| [(*one, *other), (*other, *one)]));
        }
        self.cut_all(world, apart);
    }

    /// All directions from a broker to one in the other site.
    pub(super) fn between_sites(&self) -> Vec<(MachineId, MachineId)> {
        let (east, west) = self.victims.split_at(EAST_BROKERS.min(self.victims.len()));
        east.iter().flat_map(|one| west.iter().flat_map(|other| [(*one, *other), (*other, *one)])).collect()
    }

    pub(super) fn separate_sites(&self, world: &World) {
        for (from, to) in self.between_sites() {
            world.net.set_distance(world.ip(from), world.ip(to), self.mix.distance_ms * MS);
        }
    }

    pub(super) fn hide_names(&mut self, world: &mut World) {
        for asker in &self.victims {
            let mut targets = self.peer_listeners(world);
            targets.retain(|_| world.chance(2));
            world.log("nemesis", format_args!("DNS tells {} of {targets:?}", world.name(*asker)));
            world.net.set_service(world.ip(*asker), targets);
        }
        self.mends.push((world.now_ns() + world.dice.random_range(MS..=4 * SECOND), Mend::ShowNames));
    }

    pub(super) fn show_names(&self, world: &World) {
        world.log("nemesis", format_args!("DNS names all brokers"));
        self.victims.iter().for_each(|asker| world.net.set_service(world.ip(*asker), self.peer_listeners(world)));
    }

    fn peer_listeners(&self, world: &World) -> Vec<SocketAddr> {
        self.victims.iter().map(|broker| SocketAddr::new(world.ip(*broker), PEER_PORT)).collect()
    }

    pub(super) fn cut_all(&mut self, world: &mut World, directions: impl IntoIterator<Item = (MachineId, MachineId)>) {
        let until_ns = world.now_ns() + world.dice.random_range(LONG_CUT_NS);
        for (from, to) in directions {
            let (from_name, to_name) = (world.name(from), world.name(to));
            world.log("nemesis", format_args!("cuts {from_name} to {to_name} until {} ms", until_ns / MS));
            self.cut_until(world, from, to, until_ns);
        }
    }

    pub(super) fn drop_large(&mut self, world: &mut World, victim: MachineId) {
        let until_ns = world.now_ns() + world.dice.random_range(LONG_CUT_NS);
        world.log("nemesis", format_args!("drops large packets of {} until {} ms", world.name(victim), until_ns / MS));
        let others = self.victims.iter().copied().filter(|other| *other != victim);
        for (from, to) in others.flat_map(|other| [(victim, other), (other, victim)]) {
            world.net.drop_large(world.ip(from), world.ip(to));
            self.mends.push((until_ns, Mend::Heal(from, to)));
        }
    }

    pub(super) fn lose(&mut self, world: &mut World) {
        let Some((from, to)) = self.pair(world) else { return };
        let until_ns = world.now_ns() + world.dice.random_range(MS..=8000 * MS);
        let one_in = world.dice.random_range(2..=50);
        let what = format!("one packet in {one_in} from {} to {}", world.name(from), world.name(to));
        world.log("nemesis", format_args!("loses {what}"));
        world.net.lose(world.ip(from), world.ip(to), one_in);
        self.mends.push((until_ns, Mend::Heal(from, to)));
    }
}
