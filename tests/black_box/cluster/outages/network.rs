//! Brokers that cannot reach each other, or that lose packets.
//!
//! In every other round, the only load is one record a second for each partition.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::{NODES, Outages, PAUSES, pass};
use crate::support::broker::Options;
use crate::support::cluster::Cluster;
use crate::support::network::Network;
use crate::support::{number_from_environment, random_from_environment};

const CUT: Duration = Duration::from_secs(20);
const LOSS: Duration = Duration::from_secs(60);
const LOSS_PERCENT: u8 = 15;
/// The limit that replaces `WAIT_MAX` while packets are lost. It is longer, because a connection that loses all packets
/// for some seconds is closed and must be opened again.
const WAIT_WITH_LOSS_MAX: Duration = Duration::from_secs(10);

/// The longest time that a partition may go without acknowledgements.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// Replaces `WAIT_MAX` when a new controller must be elected first.
const WAIT_WITHOUT_CONTROLLER_MAX: Duration = Duration::from_secs(6);
/// Maximum increase in the brokers' number of open sockets during the test.
const SOCKETS_SPARE: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Cut {
    /// Disconnects a leader (preferably not the controller) from both other brokers.
    Leader,
    /// Disconnects the controller from both other brokers.
    Controller,
    /// Drops packets in one direction only: all that one broker sends, all that it receives, or all that it sends to
    /// one of the others.
    OneDirection,
    /// One broker reaches both others, which do not reach each other.
    Chain,
}

#[test]
#[ignore = "measures for minutes: cargo xtask outages"]
fn clients_go_on_within_seconds_while_brokers_do_not_reach_each_other() {
    let rounds = number_from_environment("CHRONIK_OUTAGE_ROUNDS").unwrap_or(1);
    let network = Network::new(3);
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut outages = Outages::start(Cluster::on(&network, &Options::default()));
    let sockets = outages.sockets();
    for round in 0..rounds {
        outages.pump.set_pause(PAUSES[round as usize % PAUSES.len()]);
        for cut in [Cut::Leader, Cut::Controller, Cut::OneDirection, Cut::Chain] {
            let controller = outages.cluster.controller(&NODES);
            let links = links(cut, controller, &outages, &mut random);
            let cut_from = links.iter().filter(|(from, _)| *from == controller).count();
            let cut_to = links.iter().filter(|(_, to)| *to == controller).count();
            let is_cut_off = cut_from.max(cut_to) == NODES.len() - 1;
            let wait_max = if is_cut_off { WAIT_WITHOUT_CONTROLLER_MAX } else { WAIT_MAX };
            outages.suffer(&format!("{cut:?} {links:?}, controller {controller}"), wait_max, || {
                links.iter().for_each(|(from, to)| network.cut(*from, *to));
                let core_wait = pass(CUT);
                network.heal();
                core_wait
            });
        }
    }
    let sockets_after = outages.sockets();
    outages.expect(sockets_after <= sockets + SOCKETS_SPARE, format!("{sockets} sockets became {sockets_after}"));
    outages.finish();
}

#[test]
#[ignore = "measures for minutes: cargo xtask outages"]
fn lost_packets_delay_acknowledgements_and_cause_no_election() {
    let network = Network::new(3);
    let mut outages = Outages::start(Cluster::on(&network, &Options::default()));
    let elections = outages.elections();
    outages.suffer(&format!("{LOSS_PERCENT} % of all packets lost"), WAIT_WITH_LOSS_MAX, || {
        network.lose(LOSS_PERCENT);
        let core_wait = pass(LOSS);
        network.heal();
        core_wait
    });
    let elections_after = outages.elections();
    outages.expect(elections_after == elections, format!("{elections} elections became {elections_after}"));
    outages.finish();
}

/// The connections that are cut, as (from, to).
fn links(cut: Cut, controller: i32, outages: &Outages, random: &mut SmallRng) -> Vec<(i32, i32)> {
    let mut nodes = NODES;
    nodes.shuffle(random);
    let victim = match cut {
        Cut::Leader => outages.any_leader(controller),
        Cut::Controller => controller,
        Cut::OneDirection | Cut::Chain => nodes[0],
    };
    let others: Vec<i32> = nodes.into_iter().filter(|node| *node != victim).collect();
    let from_victim: Vec<(i32, i32)> = others.iter().map(|other| (victim, *other)).collect();
    let to_victim: Vec<(i32, i32)> = others.iter().map(|other| (*other, victim)).collect();
    match cut {
        Cut::Leader | Cut::Controller => [from_victim, to_victim].concat(),
        Cut::OneDirection => match random.random_range(0..3) {
            0 => from_victim,
            1 => to_victim,
            _ => from_victim[..1].to_vec(),
        },
        Cut::Chain => vec![from_victim[0], to_victim[0]],
    }
}
