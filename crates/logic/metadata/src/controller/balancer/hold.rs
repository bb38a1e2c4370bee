//! Keeps the balancer from undoing an operator's work: after an assignment by hand it only advises, until a new broker
//! registers or the operator sets its mode again.
//!
//! *Why* the whole cluster is held, not the assigned partitions: an operator who moves partitions off a broker does not
//! want the balancer to fill that broker with others.

use model::level;

use super::MODE;
use crate::change::{Action, Change, HoldBalancer};
use crate::controller::{ConfigAlteration, ConfigTarget};
use crate::image::Image;
use crate::request::{Reply, Request};

/// The change that must accompany the decision about a client's request, if any.
pub fn hold_balancer(image: &Image, request: &Request, reply: &Reply) -> Option<Change> {
    let is_held = match (request, reply) {
        (Request::ReassignPartitions(_), Reply::ReassignPartitions(results)) => {
            results.iter().any(Result::is_ok).then_some(true)
        }
        (Request::CreateTopics(create), Reply::CreateTopics(results)) if !create.validate_only => {
            let mut assigned = create.topics.iter().filter(|topic| !topic.assignments.is_empty());
            assigned.any(|topic| has_succeeded(results, &topic.name)).then_some(true)
        }
        (Request::CreatePartitions(create), Reply::CreatePartitions(results)) if !create.validate_only => {
            let mut assigned = create.topics.iter().filter(|topic| topic.assignments.is_some());
            assigned.any(|topic| has_succeeded(results, &topic.name)).then_some(true)
        }
        (Request::AlterConfigs(alter), Reply::AlterConfigs(results)) if !alter.validate_only => {
            let sets_mode = |it: &ConfigAlteration| it.operations.iter().any(|operation| operation.name == MODE);
            let is_set = alter.resources.iter().any(|it| it.target == ConfigTarget::AllBrokers && sets_mode(it));
            (is_set && has_succeeded(results, &ConfigTarget::AllBrokers)).then_some(false)
        }
        _ => None,
    }?;
    let is_new = image.level() >= level::BALANCE && is_held != image.is_assigned_by_hand();
    is_new.then(|| Change::new(Action::HoldBalancer(HoldBalancer { is_held })))
}

fn has_succeeded<K: PartialEq, T, E>(results: &[(K, Result<T, E>)], key: &K) -> bool {
    results.iter().any(|(of, result)| result.is_ok() && of == key)
}
