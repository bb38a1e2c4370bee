//! Keeps the balancer from undoing an operator's work. After a move by hand it only advises, until a new broker registers
//! or the operator sets its mode again. A topic that was created with explicit replicas is *pinned* instead.
//!
//! *Why* a move holds the whole cluster: otherwise the balancer would refill a broker that the operator has just emptied.
//! *Why* a pin holds one topic, and outlasts new brokers: monitors place their own topic, and restore it at each round.

use model::Id;

use super::MODE;
use crate::change::{Action, Change, HoldBalancer};
use crate::controller::{ConfigTarget, ConfigVerb, Decision};
use crate::image::Image;
use crate::request::{Reply, Request};

/// Deleting this config of a topic releases its pin. It is never stored or shown, because tools would copy it to Kafka.
pub const PINNED: &str = "balance.pinned";

/// The change that must accompany the decision about a client's request, if any.
pub fn hold_balancer(image: &Image, request: &Request, decision: &Decision<Reply>) -> Option<Change> {
    let was_held = image.is_assigned_by_hand();
    let mut hold =
        HoldBalancer { is_held: was_held || assigns_by_hand(image, request, decision), unpinned: Vec::new() };
    if let (Request::AlterConfigs(alter), Reply::AlterConfigs(results)) = (request, &decision.outcome) {
        for resource in alter.resources.iter().filter(|_| !alter.validate_only) {
            let named = |name| {
                resource
                    .operations
                    .iter()
                    .find(|it| it.name == name)
                    .filter(|_| has_succeeded(results, &resource.target))
            };
            match &resource.target {
                ConfigTarget::AllBrokers if named(MODE).is_some() => hold.is_held = false,
                ConfigTarget::Topic(name) if named(PINNED).is_some_and(|it| it.verb == ConfigVerb::Delete) => {
                    hold.unpinned.extend(image.topic_by_name(name).filter(|it| it.is_pinned).map(|it| Id::from(it.id)));
                }
                _ => {}
            }
        }
    }
    let is_new = hold.is_held != was_held || !hold.unpinned.is_empty();
    is_new.then(|| Change::new(Action::HoldBalancer(hold)))
}

/// Whether the request moves replicas that no pin protects.
fn assigns_by_hand(image: &Image, request: &Request, decision: &Decision<Reply>) -> bool {
    let moves_unpinned = |change: &Change| {
        let Some(Action::ChangePartitions(changed)) = &change.action else { return false };
        changed.partitions.iter().any(|it| image.topic(it.topic_id.into()).is_some_and(|topic| !topic.is_pinned))
    };
    matches!(request, Request::ReassignPartitions(_)) && decision.changes.iter().any(moves_unpinned)
}

fn has_succeeded<K: PartialEq, T, E>(results: &[(K, Result<T, E>)], key: &K) -> bool {
    results.iter().any(|(of, result)| result.is_ok() && of == key)
}
