//! Tells operators what the loss of a site, a rack or a broker would stop, and finds the troubles of the layout.
//!
//! *Which core*: the admin thread.
//! *Not here*: the rules (`metadata::survival`), and crowded votes (`members`).

use std::sync::Arc;

use bytes::Bytes;
use config::broker::BrokerConfig;
use config::running::Running;
use config::topic::effective;
use extensions::trouble::{Kind, Trouble};
use metadata::image::{Domains, Image};
use metadata::survival::{self, Loss, Weakness};
use model::BrokerId;

use crate::Shared;
use crate::page::units::count;

pub(super) fn losses(image: &Image, config: &BrokerConfig) -> Vec<Loss> {
    survival::losses(image, |topic| effective(&topic.configs, config).min_insync_replicas)
}

/// All clients that wait share one answer.
pub(super) async fn answer_clients(shared: Arc<Shared>) {
    loop {
        let replies = shared.link.losses.all().await;
        let of = |image: Arc<Image>| {
            losses(&image, &Running::of(&shared.config, &image, shared.config.process.node_id).broker())
        };
        let json = serde_json::to_vec(&shared.image().map(of).unwrap_or_default()).expect("plain data can be written");
        let json = Bytes::from(json);
        replies.into_iter().for_each(|reply| _ = reply.send(json.clone()));
    }
}

pub(super) fn troubles(image: &Image, config: &BrokerConfig) -> Vec<Trouble> {
    let weaknesses = survival::weaknesses(image, |topic| effective(&topic.configs, config).min_insync_replicas);
    let crowded = weaknesses.into_iter().map(|Weakness { domain: (kind, name), partitions, example }| {
        let partitions = count(partitions, "partition");
        Kind::ReplicasCrowded.found(format!("The loss of {kind} “{name}” would stop {partitions}, such as {example}"))
    });
    crowded.chain(of_missing_racks(image)).chain(of_unused_sites(image)).collect()
}

fn of_missing_racks(image: &Image) -> Option<Trouble> {
    let without = Vec::from_iter(image.brokers().values().filter(|it| it.rack.is_none()).map(|it| it.id));
    let what = || format!("{} without a broker.rack: {}", count(without.len(), "broker"), BrokerId::list(&without));
    (1..image.brokers().len()).contains(&without.len()).then(|| Kind::RackMissing.found(what()))
}

fn of_unused_sites(image: &Image) -> Vec<Trouble> {
    let domains = Domains::of(image);
    let has_rack = |broker: &BrokerId| image.brokers()[broker].rack.is_some();
    let describe = |(site, brokers): (Option<&str>, Vec<BrokerId>)| match site {
        Some(name) => Some(Kind::SiteUnused.found(format!("No placement names the site “{name}”"))),
        None if brokers.iter().any(has_rack) => Some(Kind::SiteUnused.trouble(
            format!("The brokers {} are in no site, and get no replicas", BrokerId::list(&brokers)),
            "Begin their `broker.rack` with the site and a slash, and restart them.",
        )),
        None => None,
    };
    domains.unused_sites(image).into_iter().filter_map(describe).collect()
}
