//! `chronik group list`: every group with its members and its lag.

use kafka_client::cluster::Cluster;
use operator::table::or_dash;
use operator::{Common, Outcome, note};
use serde::Serialize;
use serde_json::json;

use super::description::{Description, Summary};
use super::{lag, list_groups};
use crate::terminal::{show, table};

#[derive(Serialize)]
struct Listed {
    name: String,
    state: String,
    protocol: String,
    coordinator: i32,
    members: Option<usize>,
    #[serde(flatten)]
    summary: Summary,
}

pub(super) fn run(common: &Common) -> Outcome {
    let cluster = &mut common.cluster()?;
    let mut groups = cluster.ask_brokers(|coordinator, broker| {
        let groups = list_groups(broker)?;
        let watched = lag::ask_observed_lag(broker, None);
        let groups = groups.into_iter().map(|it| {
            let watched = watched.get(it.group_id.as_str());
            Listed {
                name: it.group_id.to_string(),
                state: it.group_state.to_string(),
                protocol: if it.group_type.is_empty() { "classic".to_owned() } else { it.group_type.to_lowercase() },
                coordinator,
                members: watched.map(|it| it.members),
                summary: Summary::new(watched.map(|it| it.total).unwrap_or_default(), watched),
            }
        });
        Ok(groups.collect())
    })?;
    groups.sort_by(|one, other| one.name.cmp(&other.name));
    measure_unwatched(cluster, &mut groups);
    let rows = groups.iter().map(|it| {
        let [members, stalled] = [it.members, it.summary.stalled_partitions].map(or_dash);
        let [lag, behind] = [it.summary.records(), it.summary.behind()].map(or_dash);
        [
            it.name.clone(),
            it.state.clone(),
            it.protocol.clone(),
            it.coordinator.to_string(),
            members,
            lag,
            behind,
            stalled,
        ]
    });
    let head = ["GROUP", "STATE", "PROTOCOL", "COORDINATOR", "MEMBERS", "LAG", "BEHIND", "STALLED"];
    show(common, json!({"groups": groups}), table(head, rows))
}

/// A group that cannot be described is still listed.
fn measure_unwatched(cluster: &mut Cluster, groups: &mut [Listed]) {
    let mut searches_left = lag::AGE_FETCHES_MAX;
    let mut failure = None;
    for group in
        groups.iter_mut().filter(|it| it.members.is_none() && ["classic", "consumer", "share"].contains(&&*it.protocol))
    {
        let begun = std::time::Instant::now();
        match Description::with(cluster, &group.name, None, &mut searches_left) {
            Ok(it) => (group.members, group.summary) = (Some(it.membership.members.len()), it.summary),
            Err(why) => failure = Some(why),
        }
        cluster.forget_coordinators();
        // A silent broker would cost a timeout for each group.
        if begun.elapsed() > cluster.any.timeout() / 2 {
            failure.get_or_insert_with(|| "a broker answers too slowly".to_owned().into());
            break;
        }
    }
    if let Some(failure) = failure {
        note(format_args!("the lag of some groups is unknown: {failure}"));
    }
}
