//! What is wrong with the cluster, the worst first, and what to do about it: the troubles that the metadata shows, and
//! those that the brokers report. They are the top of the page.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use config::broker::BrokerConfig;
use config::deleting::Disagreement;
use config::running::{Running, Throttles};
use config::topic::{effective, is_importing};
use extensions::trouble::{Kind, Severity, Trouble};
use maud::{Html, html};
use metadata::image::{Broker, Image, Topic};
use model::BrokerId;

use super::View;
use super::query::Tab;
use super::rows::State;
use super::units::count;
use crate::report::{CATCHING_UP, READY};
use crate::{domains, members};

/// Number of troubles that are listed. One cause can be a trouble on every broker.
const TROUBLES_MAX: usize = 20;

pub(super) fn find(view: &View<'_>) -> Vec<Trouble> {
    let mut found = Vec::from_iter(of_controller(view));
    found.extend(view.image.brokers().values().filter_map(|broker| of_broker(view, broker)));
    let demoted = view.image.brokers().keys().filter(|id| view.image.is_demoted(**id));
    found.extend(demoted.map(|id| Kind::BrokerDemoted.found(format!("Broker {} is demoted", id.0))));
    found.extend(members::of_voters(view.image));
    let of_partitions = [
        (State::NoLeader, Kind::NoLeader, "without a leader"),
        (State::UnderMinIsr, Kind::UnderMinIsr, "with too few in-sync replicas"),
        (State::UnderReplicated, Kind::UnderReplicated, "with a replica that is not in sync"),
    ];
    for (state, kind, what) in of_partitions {
        let number = view.rows.counts[state as usize];
        found.extend((number > 0).then(|| kind.found(format!("{} {what}", count(number, "partition")))));
    }
    let config = Running::of(view.config, view.image, view.me).broker();
    found.extend(high_min_isr_trouble(view.image, &config));
    found.extend(of_single_replicas(view.image));
    found.extend(domains::troubles(view.image, &config));
    let is_paused = view.config.balancer_settings().is_paused(view.image);
    found.extend(is_paused.then(|| Kind::BalancerPaused.found("A move by hand has paused the balancer".into())));
    found.extend(of_deleted_topics(view.image));
    found.extend(of_copies(view.image));
    found.extend(of_throttles(view.image));
    found.extend(super::acls::troubles(view.image.acls()));
    found.extend(view.answers().flat_map(|(_, report)| report.troubles.iter().cloned()));
    let builds: BTreeSet<&str> = view.answers().map(|(_, report)| &*report.build).collect();
    if builds.len() > 1 {
        found.push(Kind::MixedBuilds.found("The brokers run different builds".into()));
    }
    found.extend(view.disagreements.iter().map(of_disagreement));
    // An earlier build declares no authorizer, although it has one.
    let is_of_this_build = |(broker, _): &(BrokerId, _)| builds.len() == 1 || *broker == view.me;
    let brokers = view.answers().filter(is_of_this_build).map(|(broker, _)| broker);
    found.extend(brokers.filter_map(|broker| of_authorizer(view.image, broker)));
    if view.config.security.authorizer_in(view.image).is_none() && view.image.acls().iter().next().is_some() {
        let what = "ACLs are stored, but no authorizer applies them".to_owned();
        found.push(Kind::AclsVoid.trouble(what, "Set authorizer.class.name, or every client may do everything."));
    }
    found.sort_by_key(Trouble::rank);
    found
}

fn of_authorizer(image: &Image, broker: BrokerId) -> Option<Trouble> {
    let what = match image.strictness_of(broker)? {
        Ordering::Less => format!("Broker {} has laxer settings for ACLs than others, and applies theirs", broker.0),
        Ordering::Equal => return None,
        Ordering::Greater => format!("Broker {} has stricter settings for ACLs, which others do not apply", broker.0),
    };
    let remedy = "Give all brokers the same authorizer.class.name and allow.everyone.if.no.acl.found.";
    Some(Kind::SettingsDiffer.trouble(what, remedy))
}

/// Returns a notice if `min.insync.replicas` is so high that writes to some topic need all of its replicas. A value of
/// 2 is never reported, because it is the default, and the lowest value that keeps each record on two brokers. A topic
/// with a single replica is not reported either, because no value would let it lose a replica.
fn high_min_isr_trouble(image: &Image, config: &BrokerConfig) -> Option<Trouble> {
    let needs_all = |topic: &Topic| {
        let minimum = effective(&topic.configs, config).min_insync_replicas;
        minimum > 2 && topic.partitions.values().any(|it| (2..=minimum).contains(&it.established().len()))
    };
    let names = Vec::from_iter(image.listed_topics().filter(|topic| needs_all(topic)).map(|topic| &topic.name));
    let example = names.iter().min_by_key(|name| name.starts_with("__"))?;
    let topics = count(names.len(), "topic");
    Some(
        Kind::MinIsrHigh
            .found(format!("Writes need every replica of {topics}, such as {example}, because of min.insync.replicas")),
    )
}

fn of_single_replicas(image: &Image) -> Option<Trouble> {
    image.replication_defaults().filter(|defaults| defaults.replication_factor > 1)?;
    let has_single = |topic: &Topic| topic.partitions.values().any(|partition| partition.replicas.len() == 1);
    let names = Vec::from_iter(image.listed_topics().filter(|topic| has_single(topic)).map(|topic| &topic.name));
    let (example, topics) = (names.iter().min_by_key(|name| name.starts_with("__"))?, count(names.len(), "topic"));
    Some(Kind::SingleReplicas.found(format!("Only one broker has the records of {topics}, such as {example}")))
}

fn of_deleted_topics(image: &Image) -> Option<Trouble> {
    let offline = image.hidden_topics().find(|topic| topic.partitions.values().any(|it| it.leader.is_none()))?;
    let what = format!("The deleted topic {} has a partition without a leader", offline.name);
    Some(Kind::DeletedOffline.found(what))
}

fn of_copies(image: &Image) -> Option<Trouble> {
    let mut copies = image.listed_topics().filter(|topic| is_importing(&topic.configs));
    let (first, topics) = (&copies.next()?.name, count(1 + copies.count(), "topic"));
    Some(Kind::CopyRunning.found(format!("The cluster is taking over {topics} from Kafka, such as {first}")))
}

/// Asynchronous replicas are throttled all the time, so they are a reason to keep a throttle.
fn of_throttles(image: &Image) -> Option<Trouble> {
    let rate = image.brokers().keys().filter_map(|id| Throttles::between(image, *id, *id).lowest()).min()?;
    let mut partitions = image.listed_topics().flat_map(|topic| topic.partitions.values());
    let what = format!("Moves are throttled to {}/s, but nothing is moving", super::units::bytes(rate as f64));
    partitions.all(|it| !it.is_moving() && it.asynchronous.is_empty()).then(|| Kind::ThrottleIdle.found(what))
}

fn of_disagreement(Disagreement { name, in_force, overruled }: &Disagreement) -> Trouble {
    let others = Vec::from_iter(overruled.iter().map(|(broker, value)| format!("broker {} has {value}", broker.0)));
    let what = format!("Brokers differ in {name}: all use {in_force}, which keeps most, but {}", others.join(", "));
    Kind::SettingsDiffer.found(what)
}

pub(super) fn of_controller(view: &View<'_>) -> Option<Trouble> {
    if view.image.voters().is_empty() {
        let remedy = "It opens its data, or waits until a majority of its `peers` run. Its log says which.";
        return Some(Kind::NoController.trouble("This broker has not joined its cluster yet".into(), remedy));
    }
    view.image
        .controller()
        .is_none()
        .then(|| Kind::NoController.found(format!("Broker {} knows no controller", view.me.0)))
}

/// `chronik broker wait` recognises these sentences by their first two words.
fn of_broker(view: &View<'_>, broker: &Broker) -> Option<Trouble> {
    let host = broker.endpoints.first().map_or(String::new(), |endpoint| format!(" ({})", endpoint.host));
    let (kind, what, remedy) = match view.reports.get(&broker.id)? {
        Ok(report) if report.state == READY && broker.is_live() => return None,
        // `of_controller` has said it.
        Ok(_) if broker.id == view.me && view.image.controller().is_none() => return None,
        Ok(report) if report.state == READY => {
            (Kind::BrokerDown, "is fenced".into(), "Its heartbeats do not reach the controller. See its log.")
        }
        Ok(report) if report.state.starts_with("no ") => {
            (Kind::BrokerDown, "knows no controller".into(), "Check its network.")
        }
        Ok(report) if report.state == CATCHING_UP && broker.is_live() => {
            (Kind::BrokerCatchingUp, "is catching up".into(), Kind::BrokerCatchingUp.remedy())
        }
        Ok(report) => (Kind::BrokerDown, format!("is {}", report.state), "Wait until it is ready."),
        Err(_) if broker.leaving.is_some() => (
            Kind::BrokerDown,
            "was stopped".into(),
            "Start it again; if it does not come back, see `journalctl -u chronik` on its machine.",
        ),
        Err(_) if broker.fenced => (Kind::BrokerDown, "is down or cut off".into(), Kind::BrokerDown.remedy()),
        Err(_) => (Kind::BrokerSilent, "does not answer".into(), Kind::BrokerSilent.remedy()),
    };
    let up_at_ms = view.up_at_ms.get(&broker.id).filter(|_| !broker.is_live() && view.report(broker.id).is_none());
    let since = up_at_ms.map_or(String::new(), |at_ms| format!("; it was last up {} ago", view.time_since(*at_ms)));
    // `chronik broker wait` finds its broker by the first two words.
    Some(kind.trouble(format!("Broker {}{host} {what}{since}", broker.id.0), remedy))
}

/// For the title, which the browser's tab shows.
pub(super) fn headline(troubles: &[Trouble]) -> String {
    match troubles.iter().filter(|trouble| trouble.fails_health()).count() {
        0 => "Healthy".to_owned(),
        number => format!("⚠ {}", count(number, "problem")),
    }
}

/// The verdict is that of `chronik health`. The list under it is unfolded only on the overview.
pub(super) fn section(view: &View<'_>, troubles: &[Trouble]) -> Html {
    let (image, problems) = (view.image, troubles.iter().filter(|it| it.fails_health()).count());
    let worst = troubles.first().filter(|it| it.fails_health());
    let counts = [(problems, "problem"), (troubles.len() - problems, "note")];
    let counts = Vec::from_iter(counts.iter().filter(|it| it.0 > 0).map(|(number, noun)| count(number, noun)));
    let tone = |trouble: &Trouble| if trouble.severity == Severity::Critical { "critical" } else { "warning" };
    html! {
        details #troubles open[view.query.tab == Tab::Overview] {
            summary .trouble.(worst.map_or("healthy", tone)) {
                @if let Some(worst) = worst {
                    strong { "In trouble" }
                    span .preview { (worst.what) }
                } @else {
                    strong { "Healthy" }
                    span { (count(image.brokers().len(), "broker")) ", " (count(image.topic_count(), "topic")) ", " (count(image.partition_count(), "partition")) }
                }
                @if !counts.is_empty() { span .more { (counts.join(", ")) } }
            }
            @for trouble in troubles.iter().take(TROUBLES_MAX) {
                @let (class, rank) = if trouble.fails_health() { (tone(trouble), tone(trouble)) } else { ("notice", "note") };
                p .(class) {
                    em { (rank) }
                    strong { (trouble.what) }
                    span { @for (place, part) in trouble.remedy.split('`').enumerate() { @if place % 2 == 1 { code { (part) } } @else { (part) } } }
                }
            }
            @if troubles.len() > TROUBLES_MAX { p { span { "and " (troubles.len() - TROUBLES_MAX) " more" } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::image_with_min_isr;

    #[test]
    fn a_minimum_that_needs_every_replica_is_noted() {
        let is_noted = |minimum| {
            high_min_isr_trouble(&image_with_min_isr(&[1, 2, 3], minimum), &BrokerConfig::default()).is_some()
        };
        assert_eq!([2, 3, 4].map(is_noted), [false, true, true]);
    }
}
