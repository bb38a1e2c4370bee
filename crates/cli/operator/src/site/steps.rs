//! The steps that `chronik site switch` and `chronik site fail-over` share.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::Client;

use crate::broker::voters;
use crate::survey::{Broker, Survey};
use crate::{Failure, note};

/// What is said after the name of a partition that neither command can help.
pub(crate) const LEADERLESS: &str = "has no leader: no live replica may lead it (see docs/operate/sites.md)";

/// Fails unless the site has a broker. The error names the sites that exist.
pub(crate) fn check_exists(survey: &Survey, site: &str) -> Result<(), Failure> {
    let sites: BTreeSet<&str> = survey.brokers.iter().filter_map(|broker| survey.site(broker.id)).collect();
    match Vec::from_iter(sites) {
        sites if sites.contains(&site) => Ok(()),
        sites if sites.is_empty() => {
            Err(Failure::Final("no broker has a broker.rack, so there are no sites".to_owned()))
        }
        sites => Err(Failure::Final(format!("no broker is in the site {site}; the sites are {}", sites.join(", ")))),
    }
}

/// Makes brokers of `site` the only voters, and returns the voters. Voters in three or more sites stay: they survive
/// the loss of any one.
pub(crate) fn move_voters(client: &mut Client, site: &str) -> Result<Vec<i32>, Failure> {
    let (survey, before) = client.persist(|client| Ok((Survey::take(client)?, voters::current(client)?)))?;
    let mut by_site = BTreeMap::<Option<&str>, usize>::new();
    before.iter().for_each(|voter| *by_site.entry(survey.site(*voter)).or_default() += 1);
    let live = survey.brokers.iter().filter(|broker| !broker.fenced && survey.site(broker.id) == Some(site));
    let wanted = in_most_racks(live.collect(), &before, by_site.values().copied().fold(3, usize::max));
    if by_site.len() > 2 {
        return Ok(before);
    } else if wanted.len() < 3 {
        note(format_args!(
            "the voters stay as they are: {site} has fewer than 3 live brokers (see `chronik broker add-voter`)"
        ));
        return Ok(before);
    }
    let leaving = before.iter().filter(|voter| survey.site(**voter) != Some(site));
    for (node, votes) in wanted.iter().map(|node| (*node, true)).chain(leaving.map(|node| (*node, false))) {
        client.persist(|client| voters::set_vote(client, node, votes))?;
    }
    client.persist(voters::current)
}

/// Chooses up to `count` brokers: first those that vote already, and then each from a rack with the fewest.
fn in_most_racks(mut brokers: Vec<&Broker>, voters: &[i32], count: usize) -> Vec<i32> {
    let mut chosen: Vec<&Broker> = Vec::new();
    while chosen.len() < count {
        let rank =
            |it: &Broker| (!voters.contains(&it.id), chosen.iter().filter(|other| other.rack == it.rack).count());
        let Some(best) = (0..brokers.len()).min_by_key(|place| rank(brokers[*place])) else { break };
        chosen.push(brokers.remove(best));
    }
    chosen.into_iter().map(|broker| broker.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_votes_go_to_different_racks() {
        let broker =
            |(id, rack): (i32, &str)| Broker { id, address: String::new(), rack: Some(rack.into()), fenced: false };
        let brokers = Vec::from_iter((4..).zip(["a", "a", "a", "b", "c"]).map(broker));
        assert_eq!(in_most_racks(brokers.iter().collect(), &[1, 2, 5], 3), [5, 7, 8]);
    }
}
