//! Finds troubles of the metadata group for the status page: voters that fall short of their goal, and wrong entries in
//! `--peers`. Pure.

use config::cluster::ClusterConfig;
use extensions::trouble::{Kind, Trouble};
use metadata::controller::{CrowdedVotes, VoterGap, voter_gaps};
use metadata::image::Image;
use model::BrokerId;

use super::page::units::count;

pub(super) fn of_voters(image: &Image) -> impl Iterator<Item = Trouble> {
    voter_gaps(image).into_iter().map(|gap| match gap {
        VoterGap::Missing { voting, wanted } => {
            Kind::VotersMissing.found(format!("The metadata has {voting} of its {}", count(wanted, "voter")))
        }
        VoterGap::Displaced { site } => {
            Kind::VotersDisplaced.found(format!("A broker of another site stands in for a voter of “{site}”"))
        }
        VoterGap::Few { voters } => {
            Kind::VotersFew.found(format!("The metadata has only {}, and survives no failure", count(voters, "voter")))
        }
        VoterGap::Even { voters } => {
            Kind::VotersEven.found(format!("{voters} voters survive no more failures than {}", voters - 1))
        }
        VoterGap::Standby { site, votes, voters } => Kind::VotersInStandby
            .found(format!("“{site}” leads no topic, but has {votes} of {}", count(voters, "voter"))),
        VoterGap::Crowded(crowded) => of_crowded_votes(&crowded),
    })
}

fn of_crowded_votes(
    CrowdedVotes { domain: (kind, name), votes, voters, moves, is_automatic }: &CrowdedVotes,
) -> Trouble {
    let what = format!("The loss of {kind} “{name}” would stop the metadata: it has {votes} of {voters} voters");
    let command = |(from, to): &(BrokerId, BrokerId)| {
        format!("chronik broker add-voter {} && chronik broker remove-voter {}", to.0, from.0)
    };
    let remedy = match is_automatic {
        true => "The controller moves the votes as soon as the brokers are ready.".to_owned(),
        false => format!("Move the votes with `{}`.", Vec::from_iter(moves.iter().map(command)).join(" && ")),
    };
    Kind::VotersCrowded.trouble(what, &remedy)
}

/// A running broker knows its peers from the metadata, so nothing else shows this until its disk is replaced.
pub(super) fn of_peers(image: &Image, me: BrokerId, config: &ClusterConfig) -> Option<Trouble> {
    let is_other_member = |id: BrokerId| id != me && image.member_on(id).is_some();
    let is_outdated = config.service.is_none()
        && image.brokers().contains_key(&me)
        && image.brokers().keys().any(|id| is_other_member(*id))
        && !config.peers.iter().any(|peer| is_other_member(peer.id));
    is_outdated.then(|| {
        Kind::PeersOutdated.found(format!("The peers of broker {} include no other member of the cluster", me.0))
    })
}
