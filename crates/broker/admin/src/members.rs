//! Finds troubles of the metadata group for the status page: voters that fall short of their goal, and wrong entries in
//! `--peers`. Pure.

use config::cluster::ClusterConfig;
use extensions::trouble::{Kind, Trouble};
use metadata::controller::{VoterGap, voter_gaps};
use metadata::image::Image;
use model::BrokerId;

use super::page::units::count;

pub(super) fn of_voters(image: &Image) -> impl Iterator<Item = Trouble> {
    voter_gaps(image).into_iter().map(|gap| match gap {
        VoterGap::Missing { voting, wanted } => Kind::VotersMissing.trouble(
            format!("The metadata has {voting} of its {}", count(wanted, "voter")),
            "The others vote once they run and have caught up. Start them, or take lost ones out with `chronik broker remove`.",
        ),
        VoterGap::Displaced { site } => Kind::VotersDisplaced.trouble(
            format!("A broker of another site stands in for a voter of “{site}”"),
            "Add a broker there, and the vote returns. Or choose the voters with `chronik broker add-voter` and `chronik broker remove-voter`.",
        ),
        VoterGap::Few { voters } => Kind::VotersFew.trouble(
            format!("The metadata has only {}, and survives no failure", count(voters, "voter")),
            "Give three brokers a vote with `chronik broker add-voter`.",
        ),
        VoterGap::Even { voters } => Kind::VotersEven.trouble(
            format!("{voters} voters survive no more failures than {}", voters - 1),
            "Use `chronik broker add-voter` or `chronik broker remove-voter`.",
        ),
        VoterGap::Standby { site, votes, voters } => Kind::VotersInStandby.trouble(
            format!("“{site}” leads no topic, but has {votes} of {}", count(voters, "voter")),
            "Without that site there is no controller. Move the votes with `chronik site switch`, or \
             `chronik broker add-voter` and `chronik broker remove-voter`.",
        ),
    })
}

/// A running broker knows its peers from the metadata, so nothing else shows this until its disk is replaced.
pub(super) fn of_peers(image: &Image, me: BrokerId, config: &ClusterConfig) -> Option<Trouble> {
    let is_other_member = |id: BrokerId| id != me && image.member_on(id).is_some();
    let is_outdated = config.service.is_none()
        && image.brokers().contains_key(&me)
        && image.brokers().keys().any(|id| is_other_member(*id))
        && !config.peers.iter().any(|peer| is_other_member(peer.id));
    is_outdated.then(|| {
        Kind::PeersOutdated.trouble(
            format!("The peers of broker {} include no other member of the cluster", me.0),
            "It could not join again with an empty disk. Correct its `peers`; the next start uses them.",
        )
    })
}
