//! Keeps the balancer from undoing an operator's work. After a move by hand it only advises, until a new broker registers
//! or the operator sets its mode again. A topic that was created with explicit replicas is *pinned* instead.
//!
//! *Why* a move holds the whole cluster: an operator who moves partitions off a broker does not want the balancer to fill
//! that broker with others.
//! *Why* a pin holds one topic, and outlasts new brokers: monitors place their own topic, and restore it at each round.

use model::level;

use super::{MODE, Mode};
use crate::change::{Action, Change, HoldBalancer};
use crate::controller::{ConfigTarget, Decision};
use crate::image::Image;
use crate::request::{Reply, Request};

/// The change that must accompany the decision about a client's request, if any.
pub fn hold_balancer(image: &Image, request: &Request, decision: &Decision<Reply>) -> Option<Change> {
    let is_held = image.is_assigned_by_hand();
    let hold = match mode_set_by(request, &decision.outcome) {
        _ if image.level() < level::BALANCE => return None,
        Some(_) if is_held => HoldBalancer { is_held: false, unpins: false },
        Some(Some(Mode::On)) if image.topics().any(|it| it.is_pinned) => HoldBalancer { is_held: false, unpins: true },
        None if !is_held && assigns_by_hand(image, request, decision) => HoldBalancer { is_held: true, unpins: false },
        Some(_) | None => return None,
    };
    Some(Change::new(Action::HoldBalancer(hold)))
}

/// The mode that the request has set for all brokers; `Some(None)` if it has restored the default.
fn mode_set_by(request: &Request, reply: &Reply) -> Option<Option<Mode>> {
    let (Request::AlterConfigs(alter), Reply::AlterConfigs(results)) = (request, reply) else { return None };
    let of_all = alter.resources.iter().find(|it| it.target == ConfigTarget::AllBrokers)?;
    let operation = of_all.operations.iter().find(|operation| operation.name == MODE)?;
    let mode = operation.value.as_deref().and_then(|name| Mode::named(name.trim()));
    (!alter.validate_only && has_succeeded(results, &ConfigTarget::AllBrokers)).then_some(mode)
}

/// Whether the request changes replicas that no pin protects.
fn assigns_by_hand(image: &Image, request: &Request, decision: &Decision<Reply>) -> bool {
    let lacks_pins = image.level() < level::CHOICES;
    match (request, &decision.outcome) {
        (Request::ReassignPartitions(_), _) => decision.changes.iter().any(|change| {
            let Some(Action::ChangePartitions(changed)) = &change.action else { return false };
            changed.partitions.iter().any(|it| image.topic(it.topic_id.into()).is_some_and(|topic| !topic.is_pinned))
        }),
        (Request::CreateTopics(create), Reply::CreateTopics(results)) if lacks_pins && !create.validate_only => {
            create.topics.iter().any(|topic| !topic.assignments.is_empty() && has_succeeded(results, &topic.name))
        }
        (Request::CreatePartitions(create), Reply::CreatePartitions(results))
            if lacks_pins && !create.validate_only =>
        {
            create.topics.iter().any(|topic| topic.assignments.is_some() && has_succeeded(results, &topic.name))
        }
        _ => false,
    }
}

fn has_succeeded<K: PartialEq, T, E>(results: &[(K, Result<T, E>)], key: &K) -> bool {
    results.iter().any(|(of, result)| result.is_ok() && of == key)
}
